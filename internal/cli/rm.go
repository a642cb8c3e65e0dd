package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func (a *app) runsRm() *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use:   "rm RUN",
		Short: "Remove a done or failed run and all its data",
		Long: `Remove a run that is done or failed. This deletes its steps, states, records, tool calls and inputs, including
unconsumed inputs, dead-lettered inputs and the input IDs kept for deduplication. It cannot be undone. Consumers keep
the records that were already shipped. The node may be running.

The exit code is 4 if the run has not ended, or if any of its records are still needed: pending records, dead letters,
or commands that are awaiting a receipt. It is also 4 while a call of a rewound step is started or uncertain.

A later run with the same name is a new run, and folds keep the events of both.`,
		Example:           "  postrider runs rm run-1\n  postrider runs rm run-1 --reason 'customer asked for it'",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRunIn("done", "failed"),
	}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` to record in the audit table")
	c.RunE = func(c *cobra.Command, given []string) error {
		if err := a.requireTenant(); err != nil {
			return err
		}
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			out, err := admin.RemoveRun(ctx, store, a.tenant, given[0], reason)
			kept, ok := errors.AsType[*admin.Kept](err)
			switch {
			case ok && kept.State != "":
				return cmdkit.WithHint(err, "run postrider outbox ls --run %s --state %s to list them", given[0], kept.State)
			case ok:
				return cmdkit.WithHint(err, "they are resent until a receipt arrives; run postrider outbox drop %s to discard %d of them",
					strings.Trim(fmt.Sprint(kept.Awaited), "[]"), len(kept.Awaited))
			case errors.Is(err, executor.ErrConflict):
				return cmdkit.WithHint(err, "run postrider runs show %s to see its status", given[0])
			case err != nil:
				return noRun(err)
			}
			if a.output != "table" {
				return a.printJSON(ops.AppendJSON(nil, out))
			}
			return a.fields("tenant", out.Tenant, "run", out.Run, "was", out.Status, "steps", number(out.Steps),
				"inputs left", number(out.Inputs), "dead inputs", number(out.DeadInputs))
		})
	}
	return c
}
