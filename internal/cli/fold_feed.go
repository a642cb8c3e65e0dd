package cli

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// errLimitReached ends the feed after --limit changes.
var errLimitReached = errors.New("limit reached")

// printFeed runs fold events with --follow or --after.
func (a *app) printFeed(c *cobra.Command, o eventsFlags) error {
	run := func(ctx context.Context, o eventsFlags) error {
		c.SetContext(ctx)
		return a.withFold(c, untimed, func(ctx context.Context, f *fold.Fold) error {
			return withFeedHint(a.printChanges(ctx, f, o))
		})
	}
	if !o.Follow { // a signal must not make incomplete output look complete
		return run(c.Context(), o)
	}
	return untilSignal(c.Context(), a, run, o)
}

func (a *app) printChanges(ctx context.Context, f *fold.Fold, o eventsFlags) (err error) {
	after := fold.Cursor(strings.TrimSpace(o.After))
	if strings.EqualFold(string(after), "now") {
		after, err = f.LastCursor(ctx)
	} else {
		_, err = f.Changes(ctx, after, 1) // a refused cursor must not print a header
	}
	if err != nil {
		return err
	}

	format, read := a.output, f.CatchUp
	if o.Follow {
		var stop func()
		ctx, stop = a.untilOutputCloses(ctx)
		defer stop()
		if read = f.Follow; format == "json" {
			format = "jsonl"
		}
	}

	out, printed := newListing(a, format, changeLayout()), 0
	err = read(ctx, after, func(changes []fold.Change) error {
		changes = slices.DeleteFunc(changes, func(c fold.Change) bool { return !o.Filter.Matches(&c) })
		if o.Limit > 0 {
			changes = changes[:min(len(changes), o.Limit-printed)]
		}
		if len(changes) == 0 {
			return nil
		}

		err := out.print(changes)
		if printed += len(changes); err == nil && printed == o.Limit {
			return errLimitReached
		}
		return err
	})

	if err != nil && !errors.Is(err, errLimitReached) && ctx.Err() == nil {
		return err
	}
	return errors.Join(out.print(nil), out.end())
}

// untilOutputCloses returns a context that ends when the reader of stdout has gone. Without it, a follower of an idle fold would
// outlive its reader until the next change.
func (a *app) untilOutputCloses(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	if file, ok := a.Stdout.(*os.File); ok {
		watcher.Go(func() {
			fds := []unix.PollFd{{Fd: int32(file.Fd())}}
			for retry.Sleep(ctx, tailPoll) {
				if _, err := unix.Poll(fds, 0); err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
					cancel()
				}
			}
		})
	}
	return ctx, func() { cancel(); watcher.Wait() }
}

// withFeedHint tells the user how to go on after the feed has refused a cursor or a file.
func withFeedHint(err error) error {
	switch {
	case errors.Is(err, fold.ErrInvalidCursor):
		return cmdkit.WithHint(&cmdkit.UsageError{Err: err},
			"give --after the cursor of a change that fold events printed, '' for the start of the feed, or now; "+
				"to select by time, use --since")
	case errors.Is(err, fold.ErrForeignCursor):
		return cmdkit.WithHint(err,
			"select the cursor's database with --db FILE, "+
				"or discard what you derived from the feed and start again with --after ''")
	case errors.Is(err, fold.ErrCursorExpired):
		return cmdkit.WithHint(err,
			"discard what you derived from the feed and start again with --after '', "+
				"which gives the events that remain; a longer --keep-for of the fold allows longer pauses")
	case errors.Is(err, sqlite.ErrOlder):
		return cmdkit.WithHint(err,
			"start postrider fold on this database once, which upgrades it; "+
				"until then, fold events works without --follow and --after")
	case errors.Is(err, sqlite.ErrGone):
		return cmdkit.WithHint(err, "select the database with --db FILE")
	}
	return err
}

func changeLayout() layout[fold.Change] {
	event := eventLayout()
	return layout[fold.Change]{
		tableHead: []string{"OP", "CURSOR", "TIME", "TENANT", "NODE", "RUN", "BRANCH", "LSN", "TYPE", "SUBJECT", "DATA"},
		tableRow: func(c *fold.Change) []string {
			cells := []string{"", c.Tenant, c.Node, c.Run, number(c.LSN) + "-" + number(c.ToLSN), "", "", ""}
			if c.Op == fold.Append {
				cells = event.tableRow(&c.Event)
			}
			return slices.Concat([]string{string(c.Op), string(c.Cursor)}, cells[:4], []string{c.Branch}, cells[4:])
		},
		csvHead: slices.Concat([]string{"op", "cursor"}, event.csvHead, []string{"from_lsn", "to_lsn"}),
		csvRow: func(c *fold.Change) []string {
			start := []string{string(c.Op), csvText(string(c.Cursor))}
			if c.Op == fold.Append {
				return slices.Concat(start, event.csvRow(&c.Event), []string{"", ""})
			}
			branch := csvBranch(&c.Event)
			return slices.Concat(start, branch, make([]string, len(event.csvHead)-len(branch)), []string{number(c.LSN), number(c.ToLSN)})
		},
		json: (*fold.Change).AppendJSON,
	}
}
