package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

// restoreFlags holds the options of restore.
type restoreFlags struct {
	File  string
	Known func(ctx context.Context, node string) (epoch int64, err error) // nil: no broker was named
}

func (a *app) restoreCommand() *cobra.Command {
	var broker node.Broker
	var topics record.Topics
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Make a node's database from a backup, or begin a new life of a copy",
		Long: `Make the database --db from a backup. Where FILE is that database itself, begin a new life of it in place: after it was copied
here, or put back by other means than this. Neither node nor relay may run on it. A database that is replaced is kept
under another name; that of another node is not replaced (exit code 4).

What the node did after the backup is undone as by a rewind: every run goes on from where the backup has it, in a new epoch
and on a new branch, and folds abandon the events that the backup does not know. Commands and messages that were sent
cannot be taken back, and what the node was given after the backup has to be sent again. The new epoch must be higher than
those before. A clock that is right is enough for that; --broker also asks the broker.`,
		Example: "  postrider restore /mnt/usb/line-1.backup --db /var/lib/postrider/line-1.db\n  postrider restore postrider.db --broker tcp://broker:1883",
		Args:    a.rejectFlags(args(1, "FILE"), "tenant"),
	}
	brokerFlags(c.Flags(), &broker, "; it is asked which epoch it knows")
	topicRootFlag(c.Flags(), &topics.Root)
	c.RunE = func(c *cobra.Command, given []string) (err error) {
		if err := record.CheckRoot(topics.Root); err != nil {
			return usagef("--topic-root: %w", err)
		}
		r := restoreFlags{File: given[0]}
		if broker != (node.Broker{}) {
			if err := checkBrokerFlags(broker); err != nil {
				return err
			}
			if r.Known, err = epochLookup(broker, topics); err != nil {
				return err
			}
		}
		return untilSignal(c.Context(), a, a.restore, r)
	}
	return c
}

func (a *app) restore(ctx context.Context, r restoreFlags) error {
	log, flush := bufferWarnings(a.Log)
	o := sqlite.RestoreOptions{Logger: log}
	if r.Known != nil {
		o.LookUpEpoch = func(ctx context.Context, node string) (int64, error) {
			epoch, err := r.Known(ctx, node)
			if err != nil {
				err = withHint(fmt.Errorf("ask the broker for the epoch of node %s: %w", node, err), "if this machine's clock is right, --broker can be left out")
			}
			return epoch, err
		}
	}
	out, err := sqlite.Restore(ctx, r.File, a.db, executor.Renew, o)
	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("the restore was interrupted, and changed nothing")
	case errors.Is(err, sqlite.ErrOtherNode):
		return withHint(err, "--db FILE names that node's database, or a new one")
	case errors.Is(err, sqlite.ErrNotFound),
		errors.Is(err, sqlite.ErrBackup) && errors.Is(err, sqlite.ErrForeign) && !errors.Is(err, sqlite.ErrAccess):
		return withHint(err, "postrider backup FILE makes a backup")
	case err != nil:
		return err
	}
	flush()
	if a.output != "table" {
		return a.printJSON(object("db", a.db, "node", out.Node, "epoch", out.Epoch, "backup_epoch", out.BackupEpoch, "kept", out.OldPath))
	}
	fields := []string{"db", a.db, "node", out.Node, "epoch", number(out.Epoch), "epoch before", number(out.BackupEpoch)}
	if out.OldPath != "" {
		fields = append(fields, "old database", out.OldPath)
	}
	return a.fields(append(fields, "next", "start the node; what it was given after the copy was made has to be sent again")...)
}
