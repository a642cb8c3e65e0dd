package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

// tailFlags holds the options of runs tail.
type tailFlags struct {
	Run       string
	Last      int
	UntilDone bool
	Data      bool
}

const (
	tailPoll         = 200 * time.Millisecond // interval between polls for commits by other processes
	tailPageWithData = 16                     // events per query with --data; each may include a state of 16 MiB
)

func (a *app) runsTail() *cobra.Command {
	var o tailFlags
	c := &cobra.Command{
		Use:   "tail RUN",
		Short: "Follow a run's activity as it happens",
		Long: `Print a run's recent activity, then print each new entry when it is committed, until interrupted. The kinds are:

  step     a step was committed
  rewind   a new live branch was opened at STEP
  dead     an input was dead-lettered
  status   the run is waiting for a timer or a retry, is paused, done or failed, or its agent is not hosted

The result of a tool call appears as the input of a step. Unfinished calls do not appear; postrider calls ls --run RUN
lists them.

The node does not have to be running. With -o jsonl, each line is a JSON object with a "kind" field. -o json prints the
same, because the stream has no end. With --until-done, the exit code is 0 whether the run is done or failed.`,
		Example: "  postrider runs tail run-1\n" +
			"  postrider runs tail run-1 --last 0 --data\n" +
			"  postrider runs tail run-1 --until-done -o jsonl | jq 'select(.kind == \"step\")'",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRun(0),
	}
	c.Flags().IntVar(&o.Last, "last", 10, "`NUMBER` of past steps and rewinds to print first; 0 prints only new activity")
	c.Flags().BoolVar(&o.Data, "data", false, "also print each input's data and the state after each step")
	c.Flags().BoolVar(&o.UntilDone, "until-done", false, "exit when the run is done or failed")
	config.AllowVariables(c.Flags(), "last", "until-done")
	c.RunE = func(c *cobra.Command, given []string) error {
		if o.Last < 0 {
			return cmdkit.Usagef("--last: %d is negative", o.Last)
		}
		o.Run = given[0]
		return untilSignal(c.Context(), a, a.tail, o)
	}
	return c
}

// tail polls with short snapshots, because a long-lived reader makes the WAL grow.
func (a *app) tail(ctx context.Context, o tailFlags) error {
	store, err := node.OpenStore(ctx, a.db, node.StoreOptions{ReadOnly: true, Logger: a.Log})
	if err != nil {
		return err
	}
	err = a.follow(ctx, store, o)
	if ctx.Err() != nil {
		err = nil
	}
	if gone := store.Check(); err != nil && gone != nil { // a removed or replaced database is the root cause of err
		err = cmdkit.WithHint(gone, "select the database with --db FILE")
	}
	return errors.Join(err, store.Close())
}

func (a *app) follow(ctx context.Context, store *sqlite.Store, o tailFlags) error {
	limit := page
	if o.Data {
		limit = tailPageWithData
	}
	var at query.TailCursor
	read := func() (t query.Tailed, err error) {
		ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
		defer cancel()
		return query.Tail(ctx, store, a.tenant, o.Run, &at, limit, o.Data)
	}

	at, err := query.TailFrom(ctx, store, a.tenant, o.Run, o.Last)
	if err != nil {
		return noRun(err)
	}
	if a.output == "table" {
		if _, err := fmt.Fprintf(a.Stdout, tailRow, "TIME", "KIND", "STEP", "LSN", "BRANCH", "NEXT", "DETAIL"); err != nil {
			return err
		}
	}

	statuses := ops.StatusFilter{Skip: o.Last == 0}
	poll := time.NewTicker(tailPoll)
	defer poll.Stop()
	for {
		t, err := read()
		if err != nil {
			return noRun(err)
		}

		for i := range t.Events {
			if err := a.printEvent(&t.Events[i], o.Data); err != nil {
				return err
			}
		}
		if t.More {
			continue
		}

		if statuses.Report(&t) {
			if err := a.printStatus(ctx, store, &t); err != nil {
				return err
			}
		}
		if o.UntilDone && (t.Status == "done" || t.Status == "failed") {
			return nil
		}

		if err := store.Check(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-poll.C:
		}
	}
}

const tailRow = "%-27s  %-6s  %-5s  %-5s  %-26s  %-8s  %s\n"

func (a *app) tailRow(us int64, kind string, step, lsn int64, branch, next, detail string) error {
	row := []any{ops.Timestamp(us), kind, number(step), number(lsn), branch, next, detail}
	if branch == "" {
		row[2], row[3], row[4] = "-", "-", "-"
	}
	for i, cell := range row {
		if row[i] = cmdkit.Escape(cell.(string)); cell == "" {
			row[i] = "-"
		}
	}
	_, err := fmt.Fprintf(a.Stdout, tailRow, row...)
	return err
}

func (a *app) printEvent(e *query.Event, withData bool) error {
	input := strings.TrimSpace(e.InputType + " " + e.Input)
	if a.output == "table" {
		detail := input
		switch e.Kind {
		case "rewind":
			detail = e.Reason + ", from " + e.Parent
		case "dead":
			detail += ": " + record.Shorten(ops.Cause(e.Reason), 500)
		}
		if withData && e.Data != nil {
			detail += " " + record.Shorten(string(e.Data), 200)
		}
		if withData && e.State != nil {
			detail += " -> " + record.Shorten(string(e.State), 200)
		}
		return a.tailRow(e.AtUS, e.Kind, e.Step, e.LSN, e.Branch, e.Next, detail)
	}
	return a.printLine(ops.Event(e, withData))
}

func (a *app) printStatus(ctx context.Context, store *sqlite.Store, t *query.Tailed) error {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	if err := ops.AddQueue(ctx, store, t); err != nil {
		return err
	}

	if a.output != "table" {
		return a.printLine(ops.Status(t))
	}
	detail := record.Shorten(ops.Cause(t.LastError), 500)
	switch {
	case t.Status == "unhosted":
		detail = "agent " + t.Agent + " is not hosted on this node"
	case t.Status == "paused":
		detail += " (" + ops.DescribeQueue(t.Pending, t.OldestDueUS) + ")"
	case t.WakeUS != 0 && detail == "":
		detail = "until " + ops.Timestamp(t.WakeUS)
	case t.WakeUS != 0:
		detail = fmt.Sprintf("until %s, after attempt %d: %s", ops.Timestamp(t.WakeUS), t.Attempts, detail)
	}
	return a.tailRow(t.UpdatedUS, "status", t.Step, t.LSN, t.Branch, t.Status, detail)
}
