package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

func (a *App) outboxDead() *cobra.Command {
	f := outbox.Filter{States: []string{"dead"}}
	causes := false
	c := &cobra.Command{
		Use:   "dead",
		Short: "List the dead letters: records that the broker does not take, and why",
		Long: `List the records that were set aside since each time that one was sent alone the broker hung up, or left it unconfirmed.
Consumers have a mark in the place of an event. Nothing happens to them until somebody decides:

  postrider outbox requeue ID   has one sent again, once the cause is mended
  postrider outbox drop ID      gives it up; it stays listed with outbox ls --state dropped`,
		Example: "  postrider outbox dead\n  postrider outbox dead --causes\n  postrider outbox dead --tenant '' -o json",
		Args:    a.noArgs,
	}
	c.Flags().StringVar(&f.Run, "run", "", "only records of this `RUN`")
	c.Flags().BoolVar(&causes, "causes", false, "count them by cause")
	c.Flags().IntVar(&f.Limit, "limit", 100, fmt.Sprintf("at most `N` records, up to %d", maxListed))
	c.Flags().Int64Var(&f.After, "after", 0, "only records after the one with this `ID`")
	must(c.RegisterFlagCompletionFunc("run", a.completeRun(0)))
	c.RunE = func(c *cobra.Command, _ []string) error {
		switch {
		case f.Limit < 1 || f.Limit > maxListed:
			return Usagef("--limit: %d is not 1 to %d", f.Limit, maxListed)
		case f.After < 0:
			return Usagef("--after: %d is negative", f.After)
		}
		f.Tenant = a.tenant
		return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error {
			if causes {
				return a.listCauses(ctx, store, f)
			}
			return a.listRecords(ctx, store, f)
		})
	}
	return c
}

// listCauses counts dead letters by their last error.
func (a *App) listCauses(ctx context.Context, store *sqlite.Store, f outbox.Filter) error {
	causes, err := outbox.New(store, "").Causes(ctx, f.Tenant, f.Run)
	if err != nil {
		return err
	}
	out := list{app: a}
	var rows [][]string
	for _, s := range causes {
		if a.output == "table" {
			rows = append(rows, []string{number(s.Records), stamp(s.FirstUS), stamp(s.LastUS), cut(s.Cause, 200)})
		} else if err := out.add(object("records", s.Records, "first_at", stampOrNull(s.FirstUS), "last_at", stampOrNull(s.LastUS), "cause", s.Cause)); err != nil {
			return err
		}
	}
	if a.output == "table" {
		return a.table([]string{"RECORDS", "FIRST", "LAST", "CAUSE"}, rows)
	}
	return out.end()
}

func (a *App) outboxRequeue() *cobra.Command {
	return a.operation("requeue", "Have dead letters sent again", `Have dead letters sent again, each alone, after all that is pending: under the key that it always had, so that consumers
put it in its place and nobody counts it twice. One stays a dead letter until the broker has confirmed it. The node may be
running.

With ids, all of them are requeued or none; with --run or --all, those that can be, and the others are named. What a rewind
took back cannot be, nor what has expired.`,
		"  postrider outbox requeue 17 18\n  postrider outbox requeue --run run-1 --reason 'limit raised'\n  postrider outbox requeue --all --tenant ''",
		admin.RequeueRecords, a.completeRecord)
}

func (a *App) outboxDrop() *cobra.Command {
	return a.operation("drop", "Give records up for good", `Give up dead letters, or the record at which a run's records are held, which then go on. Consumers keep the mark of an
event. Nothing is deleted before its time: they stay listed with postrider outbox ls --state dropped. The node may be
running.

By its id, and never by --run or --all, also a command whose receiver has not said what became of it: it is not sent again,
and may or may not have arrived.`,
		"  postrider outbox drop 17 --reason 'no longer needed'\n  postrider outbox drop --run run-1\n  postrider outbox drop --all",
		admin.DropRecords, a.completeRecord)
}

// completeRecord offers the ids of dead letters.
func (a *App) completeRecord(c *cobra.Command, given []string, begun string) ([]string, cobra.ShellCompDirective) {
	return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) (offers []string, err error) {
		records, _, err := outbox.New(store, "").List(ctx, outbox.Filter{Tenant: a.tenant, States: []string{"dead"}, Limit: completionMost})
		for _, r := range records {
			if n := number(r.ID); strings.HasPrefix(n, begun) && !slices.Contains(given, n) {
				offers = append(offers, n+"\t"+clean(r.Run+" "+r.Type))
			}
		}
		return offers, err
	})
}
