package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/internal/sqlite"
	"postrider/outbox"
)

func (a *app) outboxDead() *cobra.Command {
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
			return usagef("--limit: %d is not 1 to %d", f.Limit, maxListed)
		case f.After < 0:
			return usagef("--after: %d is negative", f.After)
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
func (a *app) listCauses(ctx context.Context, store *sqlite.Store, f outbox.Filter) error {
	causes, err := outbox.New(store, "").Causes(ctx, f.Tenant, f.Run)
	if err != nil {
		return err
	}
	out := list{app: a}
	var rows [][]string
	for _, s := range causes {
		if a.output == "table" {
			rows = append(rows, []string{number(s.Records), timestamp(s.FirstUS), timestamp(s.LastUS), truncate(s.Cause, 200)})
		} else if err := out.add(object("records", s.Records, "first_at", timestampOrNull(s.FirstUS), "last_at", timestampOrNull(s.LastUS), "cause", s.Cause)); err != nil {
			return err
		}
	}
	if a.output == "table" {
		return a.table([]string{"RECORDS", "FIRST", "LAST", "CAUSE"}, rows)
	}
	return out.end()
}
