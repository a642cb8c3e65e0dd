package cli

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

func (a *app) foldCommand() *cobra.Command {
	var o node.FoldOptions
	var partitions string
	c := &cobra.Command{
		Use:   "fold",
		Short: "Count every event of the nodes exactly once",
		Long: `Subscribe to the events of all nodes and keep each exactly once in a database, which is made when it is missing. Several
folds share the work by partition. --tenant limits a fold to one tenant.

What is missing, also the end of a quiet run, or all that was shipped before the fold was there, the nodes send again, as long as
they keep it (--keep-shipped). An event that does not come even so is a mark after some times: "acknowledged but not delivered".

` + brokerHelp,
		Example: "  postrider fold --broker tcp://broker:1883\n  postrider fold --broker tcp://broker:1883 --partitions 0-7 --name east --db east.db",
		Args:    a.noArgs,
	}
	c.PersistentFlags().StringVar(&a.foldDB, "db", "postrider.fold.db", "database `FILE` of the fold")
	brokerFlags(c.Flags(), &o.Broker, " (required)")
	c.Flags().StringVar(&o.Name, "name", "", "`NAME` of the fold (default the host's name and a random suffix, kept in the database)")
	c.Flags().StringVar(&partitions, "partitions", "0-15", "`LIST` of the partitions to take, such as 0-3,7")
	c.Flags().StringVar(&o.Tenant, "tenant", "", "`NAME` of the only tenant to take (default all)")
	c.Flags().BoolVar(&o.RetryMarks, "retry-marks", false, "ask again for all events in whose place there are marks")
	topicRootFlag(c.Flags(), &o.TopicRoot)
	listenFlag(c.Flags(), &o.Listen, "127.0.0.1:8422")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if o.Partitions, err = record.ParsePartitions(partitions); err != nil {
			return usagef("--%w", err)
		}
		if o.Name != "" {
			if err := record.CheckName(o.Name); err != nil {
				return usagef("--name: %w", err)
			}
		}
		if err := record.CheckRoot(o.TopicRoot); err != nil {
			return usagef("--topic-root: %w", err)
		}
		if err := checkListen(&o.Listen); err != nil {
			return err
		}
		if err := checkBrokerFlags(o.Broker); err != nil {
			return err
		}
		if o.Tenant != "" {
			if err := record.CheckName(o.Tenant); err != nil {
				return usagef("--tenant: %w", err)
			}
		}
		o.Logger = a.Log
		return untilSignal(c.Context(), a, a.runFold, o)
	}
	c.AddCommand(a.foldShow(), a.foldVerify())
	return c
}

func (a *app) runFold(ctx context.Context, o node.FoldOptions) error {
	return node.RunFold(ctx, a.foldDB, o)
}

func (a *app) withFold(c *cobra.Command, limit time.Duration, use func(ctx context.Context, f *fold.Fold) error) error {
	ctx, cancel := context.WithTimeout(c.Context(), limit)
	defer cancel()
	f, err := fold.Open(ctx, a.foldDB, fold.Options{Store: sqlite.Options{ReadOnly: true, Logger: a.Log}})
	if errors.Is(err, sqlite.ErrForeign) {
		if devFold := node.DevFoldPath(a.foldDB); exists(devFold) {
			err = withHint(err, "the fold of a node of that name is in %s", devFold)
		}
	}
	if errors.Is(err, sqlite.ErrNotFound) {
		err = withHint(err, "postrider fold or postrider dev makes one; --db names it")
	}
	if err != nil {
		return err
	}
	return errors.Join(use(ctx, f), f.Close())
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
