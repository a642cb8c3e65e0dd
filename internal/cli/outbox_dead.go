package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

func (a *app) outboxDead() *cobra.Command {
	f := outbox.Filter{States: []string{"dead"}}
	causes := false
	c := &cobra.Command{
		Use:   "dead",
		Short: "List dead-lettered records and why they failed",
		Long: `List the dead letters in the outbox. A record becomes a dead letter when it is repeatedly sent on its own and the broker
disconnects or does not acknowledge it each time. In place of a dead event, consumers receive a mark (a placeholder).
A dead letter stays until you requeue or drop it:

  postrider outbox requeue ID   resend the record, after you have fixed the cause
  postrider outbox drop ID      discard the record; outbox ls --state dropped still lists it`,
		Example: "  postrider outbox dead\n  postrider outbox dead --causes\n  postrider outbox dead --tenant '' -o json",
		Args:    a.noArgs,
	}
	c.Flags().StringVar(&f.Run, "run", "", "list only records of this `RUN`")
	c.Flags().BoolVar(&causes, "causes", false, "count dead letters by cause instead of listing them")
	c.Flags().IntVar(&f.Limit, "limit", 100, fmt.Sprintf("maximum `NUMBER` of records to list, up to %d", maxListed))
	c.Flags().Int64Var(&f.After, "after", 0, "start the list after the record with this `ID`")
	config.AllowVariables(c.Flags(), "run", "after", "causes", "limit")
	completeFlag(c, "run", a.completeRun(0))
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := checkPage(f.Limit, f.After); err != nil {
			return err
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

	head := []string{"RECORDS", "FIRST", "LAST", "CAUSE"}
	return printList(a, causes, ops.DeadCause, head, func(s *outbox.Cause) []string {
		return []string{number(s.Records), ops.Timestamp(s.FirstUS), ops.Timestamp(s.LastUS), record.Shorten(s.Cause, 200)}
	})
}
