package cli

import (
	"context"

	"github.com/spf13/cobra"

	"postrider/internal/cli/config"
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
or commands that are awaiting a receipt. It is also 4 while one of its calls is started or uncertain.

A later run with the same name is a new run, and folds keep the events of both.`,
		Example:           "  postrider runs rm run-1\n  postrider runs rm run-1 --reason 'customer asked for it'",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRunIn("done", "failed"),
	}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` to record in the audit table")
	config.AllowVariables(c.Flags(), "reason")
	c.RunE = func(c *cobra.Command, given []string) error {
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			out, err := ops.RemoveRun{Tenant: a.tenant, Run: given[0], Reason: reason}.Do(ctx, store)
			if err != nil {
				return withRemedy(err)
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
