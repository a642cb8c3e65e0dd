package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
)

func (a *app) runsRm() *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use:   "rm RUN",
		Short: "Remove a run that is done or failed, with all its rows",
		Long: `Remove a run that is done or failed: its steps and states, its records, its inputs, also those that it left and its dead
letters, and their ids. It cannot be undone. The node may be running. What was shipped stays where it arrived.

Refused, with exit code 4, as long as somebody needs its records: some are not shipped yet, are dead letters, or are commands
whose receiver has not said what became of them. A later run of that name is a new one; consumers take it for the later.`,
		Example:           "  postrider runs rm run-1\n  postrider runs rm run-1 --reason 'customer asked for it'",
		Args:              args(1, "RUN"),
		ValidArgsFunction: a.completeRunIn("done", "failed"),
	}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` that is kept with the note that it was removed")
	c.RunE = func(c *cobra.Command, given []string) error {
		if err := a.requireTenant(); err != nil {
			return err
		}
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			out, err := admin.RemoveRun(ctx, store, a.tenant, given[0], reason)
			kept, ok := errors.AsType[*admin.Kept](err)
			switch {
			case ok && kept.State != "":
				return withHint(err, "postrider outbox ls --run %s --state %s lists them", given[0], kept.State)
			case ok:
				return withHint(err, "they are sent until their receiver answers; postrider outbox drop %s gives up %d of them",
					strings.Trim(fmt.Sprint(kept.Awaited), "[]"), len(kept.Awaited))
			case errors.Is(err, executor.ErrConflict):
				return withHint(err, "postrider runs show %s shows what it does", given[0])
			case err != nil:
				return noRun(err)
			}
			if a.output != "table" {
				return a.printJSON(appendJSON(nil, out))
			}
			return a.fields("tenant", out.Tenant, "run", out.Run, "was", out.Status, "steps", number(out.Steps),
				"inputs left", number(out.Inputs), "dead inputs", number(out.DeadInputs))
		})
	}
	return c
}
