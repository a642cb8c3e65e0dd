package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/node"
)

// restoreFlags holds the options of restore.
type restoreFlags struct {
	File  string
	Known func(ctx context.Context, node string, log *slog.Logger) (epoch int64, err error) // reads the epoch from the broker; nil without --broker
}

func (a *app) restoreCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a node's database from a backup or a copy",
		Long: `Restore the database at --db from the backup FILE. If FILE and --db are the same file, start a new epoch in place. Do
this after you have rolled back a snapshot, or copied or restored the database file by other means.

Stop the node and its relay first; otherwise the exit code is 4. A replaced database is kept under another name. The
database of a different node is never replaced (exit code 4).

A restore undoes everything after the backup, as a rewind does. Every run continues from its state in the backup, on a
new branch and in a new epoch, and folds abandon the events that are not in the backup. Commands and messages that were
already sent cannot be recalled. Inputs that the node received after the backup must be sent again. Their calls
will then be performed again, so first check which of them have had their effect.

Every unfinished tool call becomes uncertain, because the lost history may have performed it. So do the calls that
follow from inputs that were pending in the backup. Use postrider calls retry or postrider calls resolve for each. The
node itself retries only the unfinished calls of idempotent tools.

The holds of devices end, and their locks stay. A lock that is newer than the backup is lost.

A restore in place keeps all steps, including those taken after a rollback. Records that are not shipped yet move to the
new branch, because their keys may have been used before the rollback. An ordinary backup keeps its keys.

The new epoch must be higher than all earlier ones. A correct system clock ensures this. With --broker, restore also
reads the node's last epoch from the broker.`,
		Example: "  postrider restore /mnt/usb/line-1.backup --db /var/lib/postrider/line-1.db\n  postrider restore line-1.db --db line-1.db --broker tcp://broker:1883",
		Args:    a.rejectFlags(a.args(1, "FILE"), "tenant"),
	}
	s := config.Bind(c, config.Restore)
	c.RunE = func(c *cobra.Command, given []string) (err error) {
		if err := s.Parse(a.Log); err != nil {
			return err
		}

		r := restoreFlags{File: given[0]}
		if s.Broker.URL != "" && s.Broker.URL != node.BrokerOff {
			if r.Known, err = epochLookup(s.Broker, s.Topics()); err != nil {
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
			epoch, err := r.Known(ctx, node, log)
			if err != nil {
				hints := slices.DeleteFunc([]string{cmdkit.DiagnosticHint(err),
					"omit --broker if this machine's clock is correct"}, func(s string) bool {
					return s == ""
				})
				err = cmdkit.WithHint(fmt.Errorf("read the epoch of node %s from the broker: %w", node, err), "%s",
					strings.Join(hints, "; or "))
			}
			return epoch, err
		}
	}

	if hint := serviceDatabaseHint(a.db); hint != "" {
		log.Warn("restored to a new database in the current directory, which the service does not use", "db", a.db, "hint", hint)
	}

	out, err := sqlite.Restore(ctx, r.File, a.db, executor.RenewRestored, o)
	_, backupErr := os.Stat(r.File)
	switch {
	case errors.Is(err, sqlite.ErrUnfinished):
		return err
	case errors.Is(err, sqlite.ErrCommitUnknown):
		return cmdkit.WithHint(err, "run the same postrider restore again")
	case err != nil && ctx.Err() != nil:
		return errors.New("restore interrupted; nothing was changed")
	case sqlite.IsDiskFull(err):
		return cmdkit.WithHint(err, "%s", restoreSpaceHint(r.File, sqlite.SidePath(a.db, "")))
	case errors.Is(err, sqlite.ErrOtherNode):
		return cmdkit.WithHint(err, "set --db to the database of the backup's node, or to a new file")
	case errors.Is(err, sqlite.ErrNotFound) && backupErr == nil:
		return cmdkit.WithHint(err, "create the directory of --db first")
	case errors.Is(err, sqlite.ErrNotFound),
		errors.Is(err, sqlite.ErrBackup) && errors.Is(err, sqlite.ErrForeign) && !errors.Is(err, sqlite.ErrAccess):
		return cmdkit.WithHint(err, "create a backup with postrider backup FILE")
	case err != nil:
		return err
	}

	flush()
	uncertain, hasDevices, err := a.inspectRestored(context.WithoutCancel(ctx))
	if err != nil { // the restore itself has succeeded
		a.Log.Warn("cannot count the uncertain calls; list them with postrider calls ls", "err", err)
	}

	if a.output != "table" {
		pairs := []any{"db", a.db, "node", out.Node, "epoch", out.Epoch, "backup_epoch", out.BackupEpoch, "kept", out.OldPath}
		if out.NewKeys+out.NewIDs > 0 {
			pairs = append(pairs, "new_keys", out.NewKeys, "new_ids", out.NewIDs)
		}
		if uncertain > 0 {
			pairs = append(pairs, "uncertain_calls", uncertain)
		}
		return a.printJSON(ops.Object(pairs...))
	}

	fields := []string{"db", a.db, "node", out.Node, "epoch", number(out.Epoch), "epoch before", number(out.BackupEpoch)}
	if out.OldPath != "" {
		fields = append(fields, "old database", out.OldPath)
	}
	if out.NewKeys > 0 {
		fields = append(fields, "records with new keys", number(out.NewKeys))
	}
	if out.NewIDs > 0 {
		fields = append(fields, "commands with new IDs", number(out.NewIDs))
	}
	if uncertain > 0 {
		fields = append(fields, "uncertain calls", number(uncertain)+
			a.named("; list them with postrider calls ls --tenant '' --status uncertain"))
	}
	if hasDevices {
		fields = append(fields, "devices", "the holds of the backup end; its locks stay, but newer locks are lost")
	}
	return a.fields(append(fields, "next", "run "+a.name()+" doctor, start the node, then resend any inputs that it received "+
		"after the backup; their calls will be performed again, or be uncertain in a restored workflow")...)
}

// restoreSpaceHint returns the remedy for a restore that does not fit next to the database db.
//
// Moving db away would hide its epoch and a possible rollback from the restore, so the commands restore over a copy.
// They then overwrite db, which keeps its owner and mode. Its old WAL must be gone by then, or SQLite would apply it.
// TestRestoreWithoutSpaceGivesStepsThatLoseNothing.
func restoreSpaceHint(file, db string) string {
	const freeSpace = "free up to 2.5 times the backup's size on the database's disk, and retry"
	backup, backupErr := os.Stat(file)
	old, oldErr := os.Stat(db)
	disk, diskErr := sqlite.DiskOf(db)
	if errors.Join(backupErr, oldErr, diskErr) != nil || os.SameFile(backup, old) ||
		float64(backup.Size()-old.Size()) > disk.FreeBytes {
		return freeSpace
	}

	return fmt.Sprintf(freeSpace+"; or keep the node stopped, open a shell as root or the database's owner, "+
		"set DIR to an unused path on another disk, add your --broker flags, if any, and run: "+
		`mkdir "$DIR" && cp -R %[1]s* "$DIR" && %[2]s restore %[3]s --db "$DIR"/%[4]s && sync && `+
		`rm -f %[1]s-wal %[1]s-shm && cp "$DIR"/%[4]s %[1]s && sync`,
		shellQuote(db), programName(), shellQuote(file), shellQuote(filepath.Base(db)))
}

// inspectRestored counts the uncertain calls in the restored database, and reports whether it declares devices.
func (a *app) inspectRestored(ctx context.Context) (uncertain int64, hasDevices bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	store, err := node.OpenStore(ctx, a.db, node.StoreOptions{ReadOnly: true})
	if err != nil {
		return 0, false, err
	}

	stuck, err := query.CountStuck(ctx, store)
	agents, agentsErr := setup.HostedDeviceAgents(ctx, store)
	return stuck.UncertainCalls, len(agents) > 0, errors.Join(err, agentsErr, store.Close())
}
