package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
	"postrider/internal/sqlite"
)

func (a *app) outboxRelease() *cobra.Command {
	c := &cobra.Command{
		Use:   "release",
		Short: "Stop keeping the backlog from before --broker off",
		Long: `Make a node with --broker off treat its earlier backlog like new records: events count as shipped, and commands and
messages become dead letters. Prints the number of runs that had such a backlog. The node may be running.`,
		Example: "  postrider outbox release",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			runs, err := admin.ReleaseBacklog(ctx, store)
			switch {
			case err != nil:
				return err
			case a.output != "table":
				return a.printJSON(fmt.Appendf(nil, `{"runs":%d}`, runs))
			}
			return a.fields("runs", number(runs))
		})
	}
	return c
}
