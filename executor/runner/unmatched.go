package runner

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/executor/internal/calls"
	"postrider/internal/glob"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// An approval pattern that matches no tool is probably misspelled, and any tool may be the intended one. So calls are held
// for approval when they are about to start, and are released once the pattern matches or is gone.

// listingGrace is how long calls stay pending after the start, if a pattern depends on a server's first list of tools.
const listingGrace = 10 * time.Second

var matchBackoff = retry.Backoff{Min: 500 * time.Millisecond, Max: 5 * time.Second}

// unmatched is an approval pattern that matches no known tool.
type unmatched struct {
	pattern  string
	server   string // the server that the pattern is for; "": none
	unlisted string // a server that may have a matching tool, but has not listed its tools; "": none
	early    bool   // that server has not had the time
}

func (u unmatched) holds(tool string) bool {
	return u.server == "" || strings.HasPrefix(tool, u.server+".")
}

func (u unmatched) String() string {
	held, remedy := "all calls but those of devices", "correct or remove the pattern, and restart the node"
	if u.server != "" {
		held = "all calls of the server " + u.server
	}
	if u.unlisted != "" {
		remedy = "make the server " + u.unlisted + " list its tools, or " + remedy
	}
	return fmt.Sprintf("--approve %s matches no tool, so %s await approval; %s", u.pattern, held, remedy)
}

// unmatchedPatterns judges the patterns by the last lists of the servers.
func (r *Runner) unmatchedPatterns() (all []unmatched) {
	if len(r.o.Approve) == 0 {
		return nil
	}

	keys := r.keys()
	names, unlisted := r.o.AgentTools(), []string(nil)
	for _, key := range keys {
		listed, canList := r.listing(key)
		switch {
		case listed != nil:
			names = append(names, listed...)
		case canList:
			unlisted = append(unlisted, key)
		default:
			names = append(names, key)
		}
	}

	for _, pattern := range r.o.Approve {
		matchesKey := slices.ContainsFunc(keys, func(key string) bool { return glob.Match([]string{pattern}, key) })
		if matchesKey || glob.Applies(pattern, names...) {
			continue
		}

		u := unmatched{pattern: pattern, server: glob.ServerOf(pattern, keys)}
		if i := slices.IndexFunc(unlisted, func(key string) bool { return glob.Applies(pattern, key) }); i >= 0 {
			u.unlisted = strings.TrimSuffix(unlisted[i], ".*")
			u.early = !r.serversAsked.Load()
		}
		all = append(all, u)
	}
	return all
}

// holdOf reports whether an unmatched pattern holds the calls of a tool, and whether that is not yet certain.
func (r *Runner) holdOf(tool string) (held, early bool) {
	for _, u := range r.unmatchedPatterns() {
		if u.holds(tool) && !u.early {
			return true, false
		}
		early = early || u.holds(tool)
	}
	return early, early
}

// watchPatterns releases the held calls that no pattern holds any more, until ctx ends.
func (r *Runner) watchPatterns(ctx context.Context) {
	defer time.AfterFunc(listingGrace, func() { r.serversAsked.Store(true) }).Stop()

	for rounds := 0; ctx.Err() == nil; rounds++ {
		r.askServers(ctx)
		r.serversAsked.Store(true)

		patterns := r.unmatchedPatterns()
		err := r.releaseCalls(ctx, patterns)
		if err != nil && ctx.Err() == nil && r.throttle.Allow("release") {
			r.log.Error("cannot release the calls that an approval pattern has held; will retry", "err", err)
		}

		if err == nil && len(patterns) == 0 {
			r.held.Wait(ctx)
			rounds = 0
		}
		retry.Sleep(ctx, matchBackoff.Limit(rounds))
	}
}

// askServers gets the lists of the servers that may have a tool for an unmatched pattern.
func (r *Runner) askServers(ctx context.Context) {
	patterns := r.unmatchedPatterns()
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, key := range r.keys() {
		if slices.ContainsFunc(patterns, func(u unmatched) bool { return glob.Applies(u.pattern, key) }) {
			asking.Go(func() { r.updateListing(ctx, key) })
		}
	}
}

// releaseCalls ends the hold of the calls to which none of the patterns applies. A call whose tool needs approval keeps
// waiting.
func (r *Runner) releaseCalls(ctx context.Context, patterns []unmatched) error {
	held, err := calls.ListHeld(ctx, r.store)
	if err != nil {
		return err
	}
	held = slices.DeleteFunc(held, func(c calls.Held) bool {
		return slices.ContainsFunc(patterns, func(u unmatched) bool { return u.holds(c.Tool) })
	})
	if len(held) == 0 {
		return nil
	}

	defer r.Wake()
	defer r.o.Notify()
	return r.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		return calls.Release(ctx, tx, held, r.knownToNeedApproval)
	})
}
