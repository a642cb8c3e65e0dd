package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/sqlite"
	"postrider/node"
)

func (a *app) foldCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "fold",
		Short: "Consume events from all nodes and store each exactly once",
		Long: `Subscribe to the events of all nodes and store each event exactly once in a database. The database is created if it does
not exist. Use --partitions to divide the work among several folds, and --tenant to limit a fold to one tenant.

The fold asks the nodes to resend missing events, including the last events of an idle run and events shipped before
the fold first started. A node can resend an event for as long as it keeps it (see --keep-shipped of serve). If an event
still does not arrive after several resends, the fold requests a mark from the node and stores it in the event's place.
The mark's reason is "acknowledged but not delivered".

With --postgres, the fold also maintains the table postrider.events in a PostgreSQL database. Settings that the URL
leaves out come from the PG* environment variables and ~/.pgpass, so "postgres://" alone is a valid URL. While
PostgreSQL is down, the fold keeps running and catches up later. --keep-for deletes only events that PostgreSQL has,
even after a restart without --postgres. Use "--postgres off" to end that.

` + brokerHelp,
		Example: "  postrider fold --broker tcp://broker:1883\n  postrider fold --broker tcp://broker:1883 --partitions 0-7 --name east --db east.db",
		Args:    a.noArgs,
	}
	c.PersistentFlags().StringVar(&a.foldDB, "db", "postrider.fold.db", "fold database `FILE`")
	config.AllowVariables(c.PersistentFlags(), "db")
	c.Flag("db").Annotations[config.GroupAnnotation] = []string{"Fold"}

	c.AddCommand(a.foldLs(), a.foldNodes(), a.foldWaiting(), a.foldEvents(), a.foldShow())
	c.AddCommand(a.foldVerify(), a.foldAccept(), a.foldRetire())
	return a.service(c, config.Fold, func(ctx context.Context, s config.Settings) error {
		return node.RunFold(ctx, a.foldDB, s.FoldOptions())
	})
}

func (a *app) withFold(c *cobra.Command, limit time.Duration, use func(ctx context.Context, f *fold.Fold) error) error {
	return a.openFold(c, limit, true, use)
}

func (a *app) openFold(c *cobra.Command, limit time.Duration, readOnly bool, use func(ctx context.Context, f *fold.Fold) error) error {
	ctx, cancel := context.WithTimeout(c.Context(), limit)
	defer cancel()
	f, err := fold.Open(ctx, a.foldDB, fold.Options{Store: sqlite.Options{ReadOnly: readOnly, Logger: a.Log}})
	if errors.Is(err, sqlite.ErrForeign) {
		if devFold := node.DevFoldPath(a.foldDB); cmdkit.Exists(devFold) {
			err = cmdkit.WithHint(err, "if this is a node database, its fold database is %s", devFold)
		}
	}
	if errors.Is(err, sqlite.ErrNotFound) {
		err = cmdkit.WithHint(err,
			"create a fold database with postrider fold or postrider dev, or select another with --db FILE")
	}
	if err != nil {
		return err
	}
	return errors.Join(use(ctx, f), f.Close())
}
