package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/retry"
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

The command overwrites the data in the database file, and empties the WAL. Backups and other runs keep their copies.

The exit code is 4 if the run has not ended, or if any of its records are still needed: pending records, dead letters,
or commands that are awaiting a receipt. It is also 4 while one of its calls is started or uncertain. If a relay
is running, the command waits up to 10 seconds for the pending records.

A later run with the same name is a new run, and folds keep the events of both. If the run's agent is no longer hosted,
as after a rename, the dead letters for other agents are kept, so that inbox requeue can give them to the new run.`,
		Example:           "  postrider runs rm run-1\n  postrider runs rm run-1 --reason 'customer asked for it'",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRunIn("done", "failed"),
	}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` to record in the audit table")
	config.AllowVariables(c.Flags(), "reason")
	c.RunE = func(c *cobra.Command, given []string) error {
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			out, err := a.removeRun(ctx, store, ops.RemoveRun{Tenant: a.tenant, Run: given[0], Reason: reason})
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

// shipWait is how long runs rm waits for a relay. A run that was cancelled a moment ago still has a pending record, and
// a quiet relay takes up to five seconds to commit the acknowledgement of a later event, such as a resolved call's.
const shipWait = 10 * time.Second

func (a *app) removeRun(ctx context.Context, store *sqlite.Store, r ops.RemoveRun) (admin.RemovedRun, error) {
	for begin := time.Now(); ; {
		out, err := r.Do(ctx, store)
		if ops.RemedyOf(err).State != "pending" || time.Since(begin) > shipWait {
			return out, err
		}
		if _, relays, _ := sqlite.LockHolder(a.db, ".relay"); !relays || !retry.Sleep(ctx, 100*time.Millisecond) {
			return out, err
		}
	}
}
