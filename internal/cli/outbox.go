package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/cli/doctor"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

func (a *app) outboxCommand() *cobra.Command {
	return a.group(&cobra.Command{
		Use:     "outbox",
		Short:   "List, count, requeue and drop outgoing records",
		Example: "  postrider outbox ls\n  postrider outbox stats -o json\n  postrider outbox dead\n  postrider outbox requeue 17\n  postrider outbox drop --run run-1",
	}, a.outboxLs(), a.outboxDead(), a.outboxRequeue(), a.outboxDrop(), a.outboxRelease(),
		a.outboxStats(), a.outboxFolds(), a.outboxForget())
}

// maxListed is the maximum --limit. A list is read in one snapshot and held in memory.
const maxListed = 10_000

func (a *app) outboxLs() *cobra.Command {
	f := outbox.Filter{Limit: 100}
	c := &cobra.Command{
		Use:   "ls",
		Short: "List records in commit order",
		Long: `List records in commit order. By default, every state except shipped is listed.

  pending       waits for its batch, or for the broker's acknowledgement
  withheld      will not be shipped, because a rewind abandoned its step
  dead          a dead letter; see postrider outbox dead
  dropped       dropped by an operator
  expired       expired before it could be sent
  superseded    a retained message that was skipped, because the broker had acknowledged a later one on its topic
  unreceipted   a command with no receipt within the node's --receipt-timeout (default 24h); resent periodically
  shipped       acknowledged by the broker

The records of a branch wait behind its first pending record. If that record is delayed, its row shows how often it was
sent without an acknowledgement (DELIVERIES), how many of those failures the record itself caused (ATTEMPTS), the time
of the next retry and the last error.`,
		Example: "  postrider outbox ls\n" +
			"  postrider outbox ls --run run-1 --state all\n" +
			"  postrider outbox ls --tenant '' --state dead --state expired --kind message -o jsonl",
		Args: a.noArgs,
	}
	c.Flags().StringArrayVar(&f.States, "state", nil, "list only records in this `STATE`, or all; may be repeated (default: all except shipped)")
	c.Flags().StringVar(&f.Run, "run", "", "list only records of this `RUN`")
	c.Flags().StringVar(&f.Kind, "kind", "", "list only records of this `KIND`: event, command or message")
	c.Flags().StringVar(&f.Type, "type", "", "list only records of this `TYPE`")
	c.Flags().IntVar(&f.Limit, "limit", f.Limit, fmt.Sprintf("maximum `NUMBER` of records to list, up to %d", maxListed))
	c.Flags().Int64Var(&f.After, "after", 0, "start the list after the record with this `ID`")
	config.AllowVariables(c.Flags(), "state", "run", "kind", "after", "limit")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if f.Kind != "" && !slices.Contains(ops.RecordKinds, f.Kind) {
			return cmdkit.Usagef("--kind: %q is not event, command or message", f.Kind)
		}
		if err := checkPage(f.Limit, f.After); err != nil {
			return err
		}
		if f.States, err = ops.RecordStates(f.States); err != nil {
			return cmdkit.Usagef("--state: %w", err)
		}
		f.Tenant = a.tenant
		return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error { return a.listRecords(ctx, store, f) })
	}
	return c
}

func (a *app) listRecords(ctx context.Context, store *sqlite.Store, f outbox.Filter) error {
	records, more, err := ops.ReadRecords(ctx, store, f)
	if sqlite.IsDamage(err) {
		return explainDamage(ctx, outbox.New(store, ""), err)
	}
	if err != nil {
		return noRun(err)
	}

	head := []string{"ID", "TENANT", "RUN", "BRANCH", "LSN", "KIND", "TYPE", "DESTINATION", "STATE", "RECORDED", "DATA BYTES"}
	if slices.ContainsFunc(records, func(r outbox.Listed) bool { return r.LastError != "" || r.Deliveries > 0 }) {
		head = append(head, "DELIVERIES", "ATTEMPTS", "NEXT TRY", "LAST ERROR")
	}
	err = printList(a, records, ops.Record, head, func(r *outbox.Listed) []string {
		return []string{number(r.ID), r.Tenant, r.Run, r.Branch, number(r.LSN), r.Kind, r.Type,
			record.Shorten(r.Destination, 120), r.State, ops.Timestamp(r.RecordedUS), number(r.Bytes),
			number(r.Deliveries), number(r.Attempts), ops.Timestamp(r.NextUS), record.Shorten(r.LastError, 200)}[:len(head)]
	})

	pendingEvent := func(r outbox.Listed) bool { return r.State == "pending" && r.Kind == "event" }
	if a.output == "table" && slices.ContainsFunc(records, pendingEvent) {
		a.explainPending(ctx, store)
	}
	if err == nil && more {
		fmt.Fprintf(a.Stderr, "more records follow; list them with --after %d\n", records[len(records)-1].ID)
	}
	return err
}

// explainDamage adds the first damaged branch and the way to recover to the error of a list that met a damaged page.
func explainDamage(ctx context.Context, box *outbox.Outbox, err error) error {
	ctx, cancel := context.WithTimeout(ctx, doctor.IntegrityCheckTimeout)
	defer cancel()
	if found, _ := box.Verify(ctx); len(found) > 0 { // even after an error, found has the damage seen so far
		err = fmt.Errorf("%w; run %s/%s branch %s is damaged at LSN %d", err, found[0].Tenant, found[0].Run, found[0].Branch, found[0].LSN)
	}
	return cmdkit.WithHint(err, "postrider doctor lists all damaged runs, and --run selects an intact one; "+
		"to recover, %s", doctor.SalvageHint)
}

func (a *app) outboxStats() *cobra.Command {
	return &cobra.Command{
		Use:     "stats",
		Short:   "Count records by state",
		Example: "  postrider outbox stats\n  postrider outbox stats --tenant '' -o json",
		Args:    a.noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error {
				s, err := ops.ReadStats(ctx, store, a.tenant)
				if err != nil {
					return err
				}
				if a.output != "table" {
					return a.printJSON(ops.Stats(&s))
				}

				head := []string{"PENDING", "PENDING BYTES", "SHIPPED", "WITHHELD", "DEAD", "DROPPED", "EXPIRED",
					"UNRECEIPTED", "SUPERSEDED", "OLDEST PENDING"}
				row := []string{number(s.Pending), number(s.PendingBytes), number(s.Shipped), number(s.Withheld),
					number(s.Dead), number(s.Dropped), number(s.Expired), number(s.Unreceipted), number(s.Superseded),
					ops.Timestamp(s.OldestUS)}
				if s.DevicePending > 0 {
					head, row = append(head, "DEVICE PENDING"), append(row, number(s.DevicePending))
				}
				if s.Pending > s.DevicePending {
					defer a.explainPending(ctx, store)
				}
				return a.table(head, [][]string{row})
			})
		},
	}
}

// explainPending follows a table that shows pending records with the reason, if the relay has one. The table is
// valid without it, so an error does not fail the command.
func (a *app) explainPending(ctx context.Context, store *sqlite.Store) {
	if reason, err := ops.PendingReason(ctx, store); err != nil {
		a.Log.Debug("cannot read the relay's report", "err", err)
	} else if reason != "" {
		fmt.Fprintln(a.Stderr, "hint:", a.named(reason))
	}
}
