package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/postgres"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

func (a *app) foldCommand() *cobra.Command {
	var o node.FoldOptions
	var partitions string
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
	brokerFlags(c.Flags(), &o.Broker, " (required)")
	c.Flags().StringVar(&o.Name, "name", "", "fold `NAME`, stored in the database (default: the host name with a random suffix)")
	c.Flags().StringVar(&partitions, "partitions", "0-15", "`LIST` of partitions to consume, such as 0-3,7")
	c.Flags().StringVar(&o.Tenant, "tenant", "", "consume only the events of tenant `NAME` (default: all tenants)")
	c.Flags().BoolVar(&o.RetryMarks, "retry-marks", false, "request a resend of every event that was replaced by a mark")
	c.Flags().DurationVar(&o.KeepFor, "keep-for", 0, "delete events this `DURATION` after they became visible, such as 30d (default: keep them forever)")
	c.Flags().StringVar(&o.Postgres, "postgres", "", "also write the events to the PostgreSQL database at `URL`, such as postgres://user@host/db, or \"off\"")
	setFlagGroup(c.PersistentFlags(), groupFold, "db")
	setFlagGroup(c.Flags(), groupFold, "name", "partitions", "tenant", "retry-marks", "keep-for", "postgres")
	topicRootFlag(c.Flags(), &o.TopicRoot)
	legacyTopicsFlag(c.Flags(), &o.NoLegacyTopics)
	listenFlag(c.Flags(), &o.Listen, defaultListeners["fold"])
	adminTokenFlag(c.Flags(), &o.AdminTokenFile)
	publicURLFlag(c.Flags(), &o.PublicURL)
	tlsFlags(c.Flags(), &o.TLS)
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if o.Partitions, err = record.ParsePartitions(partitions); err != nil {
			return cmdkit.Usagef("--%w", err)
		}
		if o.KeepFor < 0 {
			return cmdkit.Usagef("--keep-for must not be negative")
		}
		if err := checkPostgresFlag(c, o.Postgres); err != nil {
			return err
		}
		if o.Name != "" {
			if err := record.CheckName(o.Name); err != nil {
				return cmdkit.Usagef("--name: %w", err)
			}
		}
		if err := record.CheckRoot(o.TopicRoot); err != nil {
			return cmdkit.Usagef("--topic-root: %w", err)
		}
		if err := checkListen(c.Flags(), &o.Listen, o.TLS); err != nil {
			return err
		}
		if err := checkBrokerFlags(o.Broker); err != nil {
			return err
		}
		if o.Tenant != "" {
			if err := record.CheckName(o.Tenant); err != nil {
				return cmdkit.Usagef("--tenant: %w", err)
			}
		}
		o.Logger = a.Log
		return runService(c, a, a.runFold, o)
	}
	c.AddCommand(a.foldLs(), a.foldNodes(), a.foldWaiting(), a.foldEvents(), a.foldShow())
	c.AddCommand(a.foldVerify(), a.foldAccept(), a.foldRetire())
	return c
}

func checkPostgresFlag(c *cobra.Command, url string) error {
	switch {
	case !c.Flags().Changed("postgres") || url == "off":
		return nil
	case url == "": // an unset shell variable must not silently turn PostgreSQL off
		return cmdkit.Usagef("--postgres must not be empty")
	}
	if err := postgres.CheckURL(url); err != nil {
		return cmdkit.Usagef("--postgres: %w", err)
	}
	return nil
}

func (a *app) runFold(ctx context.Context, o node.FoldOptions) error {
	o.NotifySystemd = true
	return node.RunFold(ctx, a.foldDB, o)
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
