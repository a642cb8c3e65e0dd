package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// dropTimeout limits a command that drops a queue, which may have millions of inputs.
const dropTimeout = time.Hour

// addDropPending adds --pending to the drop command of a queue.
func (a *app) addDropPending(c *cobra.Command, queue ops.Queue) {
	rows, findRun, drop := "due inputs", "runs ls to see how many inputs each run has pending", a.dropPending
	if queue == ops.Outbox {
		rows, findRun, drop = "unsent messages", "outbox ls --kind message to see the runs with unsent messages", a.dropMessages
	}

	c.Use = "drop {N… | --run RUN [--pending] | --all}"
	pending := c.Flags().Bool("pending", false, "with --run, select the run's "+rows+" instead of its dead letters")

	dropRows := c.RunE
	c.RunE = func(c *cobra.Command, given []string) error {
		if !*pending {
			return dropRows(c, given)
		}

		r := ops.DropPending{Tenant: a.tenant, Run: c.Flag("run").Value.String(), Reason: c.Flag("reason").Value.String()}
		switch {
		case len(given) > 0 || c.Flags().Changed("all"):
			return cmdkit.WithHint(cmdkit.Usagef("--pending cannot be used with arguments or --all"),
				"name the run as in postrider %s drop --pending --run RUN", queue)
		case !c.Flags().Changed("run") || r.Validate() != nil:
			return cmdkit.WithHint(cmdkit.Usagef("--pending requires --run RUN"), "run postrider %s", findRun)
		case a.tenant == "":
			return errAllTenants
		}
		return drop(c, r)
	}
}

func (a *app) dropPending(c *cobra.Command, r ops.DropPending) error {
	return a.withNodeFor(c, dropTimeout, false, func(ctx context.Context, store *sqlite.Store) error {
		out, err := r.Do(ctx, store)
		if err != nil {
			return withRemedy(err)
		}
		if out.Pending > 0 {
			defer fmt.Fprintf(a.Stderr, "timers, commands, cancellations and call results are kept; "+
				"so is what a workflow waits for; "+
				"list them with %s inbox ls --run %s, and drop one with %[1]s inbox drop N\n", a.name(), out.Run)
		}

		if a.output != "table" {
			return a.printJSON(ops.AppendJSON(nil, out))
		}
		return a.fields("tenant", out.Tenant, "run", out.Run, "dropped", number(out.Dropped), "pending", number(out.Pending))
	})
}

func (a *app) dropMessages(c *cobra.Command, r ops.DropPending) error {
	return a.withNodeFor(c, dropTimeout, false, func(ctx context.Context, store *sqlite.Store) error {
		all, err := ops.DropMessages(r).Do(ctx, store)
		if err != nil {
			return withRemedy(err)
		}
		if len(all) == 0 {
			defer fmt.Fprintln(a.Stderr, "the run has no unsent messages")
		}
		return a.printHandled(ops.Drop, all)
	})
}
