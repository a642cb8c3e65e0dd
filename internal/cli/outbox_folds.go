package cli

import (
	"context"

	"github.com/spf13/cobra"

	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

func (a *app) outboxFolds() *cobra.Command {
	c := &cobra.Command{
		Use:   "folds",
		Short: "List the known folds and how far each has confirmed",
		Long: `List the folds that have sent this node a sync request. CONFIRMED is the ship sequence number up to which a fold has
confirmed the events of its tenants and partitions, and LAG is the number of later shipments. STATE is one of:

  ok        no unconfirmed record is past half of the node's --keep-shipped
  at-risk   an older record is unconfirmed; it stays unless the node needs its space
  lost      unconfirmed records were deleted for space, and the fold has not caught up since

"(overdue)" after the state means that neither this nor any other fold has confirmed a shipped event for five minutes,
or for three poll rounds if that is longer.

LAST SEEN can be up to an hour too early, because an idle node rarely writes it.`,
		Example: "  postrider outbox folds\n  postrider outbox folds -o json",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error {
			folds, err := outbox.New(store, "").Folds(ctx)
			if err != nil {
				return err
			}
			return a.printFolds(folds)
		})
	}
	return c
}

func (a *app) printFolds(folds []outbox.FoldStatus) error {
	head := []string{"FOLD", "STATE", "CONFIRMED", "LAG", "OLDEST UNCONFIRMED", "LAST SEEN"}
	return printList(a, folds, ops.KnownFold, head, func(f *outbox.FoldStatus) []string {
		state := ops.FoldState(f)
		if f.OverdueUS != 0 {
			state += " (overdue)"
		}
		return []string{f.Name, state, number(f.ConfirmedSeq),
			number(f.ShipSeq - f.ConfirmedSeq), ops.Timestamp(f.OldestUS), ops.Timestamp(f.SeenUS)}
	})
}

func (a *app) outboxForget() *cobra.Command {
	c := &cobra.Command{
		Use:   "forget FOLD",
		Short: "Stop waiting for a fold that was permanently removed",
		Long: `Remove a fold from the node's known folds, so that the node no longer keeps the records that it has not confirmed
beyond --keep-shipped, or warns about them. The fold becomes known again if it sends another sync request. The node
may be running.`,
		Example: "  postrider outbox forget east",
		Args:    a.rejectFlags(a.args(1, "FOLD"), "tenant"),
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			_, err := ops.ForgetFold{Name: args[0]}.Do(ctx, store)
			switch {
			case err != nil:
				return withRemedy(err)
			case a.output != "table":
				return a.printJSON(ops.Forgotten(args[0]))
			}
			return a.fields("forgotten", args[0])
		})
	}
	return c
}
