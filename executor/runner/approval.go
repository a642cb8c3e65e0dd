package runner

import (
	"context"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/retry"
)

// knownToNeedApproval is needsApproval as far as it can be decided without asking a server for its tools. The other
// calls are held when they are about to start.
func (r *Runner) knownToNeedApproval(name string) bool {
	return glob.Match(r.o.Approve, name) ||
		len(r.o.Approve) > 0 && r.hasKey(name) && len(r.mistypedPatterns(name, nil)) > 0
}

// needsApproval reports whether the calls of a tool need approval. A pattern with the wrong case or with quotes applies
// too, because an unapproved action cannot be taken back.
func (r *Runner) needsApproval(ctx context.Context, name string) bool {
	if r.knownToNeedApproval(name) {
		return true
	}

	// The server's list may have changed, which also concerns holdOf.
	_, key := r.find(name)
	concernsServer := func(pattern string) bool { return glob.Applies(pattern, key) }
	if key != name && slices.ContainsFunc(r.o.Approve, concernsServer) {
		r.updateListing(ctx, key)
	}

	listed, _ := r.listing(key)
	mistyped := r.mistypedPatterns(name, listed)
	for _, pattern := range mistyped {
		if r.throttle.Allow("pattern " + pattern) {
			r.log.Warn("approval pattern matches only without its quotes or case; it applies anyway",
				"pattern", pattern, "tool", name)
		}
	}
	return len(mistyped) > 0
}

// mistypedPatterns returns the approval patterns that resemble name, and match no configured or listed tool as written.
func (r *Runner) mistypedPatterns(name string, listed []string) []string {
	if len(r.o.Approve) == 0 {
		return nil
	}
	return glob.Mistyped(r.o.Approve, slices.Concat(listed, r.keys()), name)
}

// lister is a server that can list its tools.
type lister interface {
	ListTools(context.Context) ([]agent.ToolInfo, error)
}

// listing returns the tools that the server with a key has last listed, or nil, and whether it can be asked for them.
func (r *Runner) listing(key string) (names []string, canList bool) {
	if !strings.HasSuffix(key, ".*") {
		return nil, false
	}
	if r.tools[key] == nil && r.apps != nil {
		return r.apps.DescribeListing(key), r.apps.CanList(key)
	}

	stored, _ := r.listings.Load(key)
	names, _ = stored.([]string)
	_, canList = r.tools[key].(lister)
	return names, canList
}

// updateListing asks a server for its tools. After a failure, the last list stands.
func (r *Runner) updateListing(running context.Context, key string) {
	if _, canList := r.listing(key); !canList {
		return
	}

	ctx, cancel := context.WithTimeout(running, minReadyTimeout)
	defer cancel()
	if err := r.listTools(ctx, key); err != nil && running.Err() == nil && r.throttle.Allow("list "+key) {
		r.log.Warn("cannot compare the approval patterns with a server's tools", "tool", key, "err", err)
	}
}

func (r *Runner) listTools(ctx context.Context, key string) (err error) {
	defer retry.Recover(&err)

	server, ok := r.tools[key].(lister)
	if !ok {
		return r.apps.UpdateListing(ctx, key)
	}
	list, err := server.ListTools(ctx)
	if err != nil {
		return err
	}

	names := make([]string, len(list))
	for i, info := range list {
		names[i] = info.Name
	}
	r.listings.Store(key, names)
	return nil
}
