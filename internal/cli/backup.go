package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/cli/doctor"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

func (a *app) backupCommand() *cobra.Command {
	var salvage bool
	var r rotation
	c := &cobra.Command{
		Use:   "backup FILE|DIRECTORY",
		Short: "Back up a node's database, even while the node is running",
		Long: `Write a consistent snapshot of a node's database to a new file. The node may be running. The copy is verified and
synced to disk before it gets its final name. An existing file is never overwritten (exit code 4).

With --keep N, write a dated file into DIRECTORY, and then delete this database's backups there, except for the
latest N. The directory needs room for N + 1 backups. If room is lacking, surplus backups are deleted first, unless the
database or the newest backup is damaged. This form leaves the node enough disk space for inputs, and its failure shows
in the node's health.

Do not copy the database in any other way while a process has it open. Do not start a node directly on a backup: run
postrider restore first.

A backup fails if the database is damaged. With --salvage, it keeps everything that is readable instead, and lists the
records, steps and pending work that are lost. A lost event becomes a mark. The node must be stopped for this
(exit code 4).`,
		Example: "  postrider backup /mnt/usb/line-1.backup --db /var/lib/postrider/line-1.db\n" +
			"  postrider backup /mnt/usb/postrider --keep 7 --same-disk=false",
		Args: a.rejectFlags(a.args(1, "FILE"), "tenant"),
		RunE: func(c *cobra.Command, given []string) error {
			if err := r.check(c, salvage); err != nil {
				return err
			}

			switch r.dir = given[0]; {
			case salvage:
				return untilSignal(c.Context(), a, a.salvage, given[0])
			case r.keep > 0:
				return untilSignal(c.Context(), a, a.rotate, r)
			}
			return untilSignal(c.Context(), a, a.backup, given[0])
		},
	}

	c.Flags().BoolVar(&salvage, "salvage", false, "back up what is readable in a damaged database")
	config.AllowVariables(c.Flags(), "salvage")
	r.bind(c)
	return c
}

// verifyRecords fails if a record of the database is damaged. SQLite's integrity check does not notice a changed byte.
func verifyRecords(ctx context.Context, path string) error {
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema("", path), sqlite.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	damage, err := outbox.New(store, "").Verify(ctx)
	if err = errors.Join(err, store.Close()); err == nil && len(damage) > 0 {
		err = fmt.Errorf("%w: %w in %s: %s", sqlite.ErrForeign, sqlite.ErrDamaged, path, damage[0])
	}
	return err
}

func isFoldDatabase(ctx context.Context, path string) bool {
	f, err := fold.Open(ctx, path, fold.Options{Store: sqlite.Options{ReadOnly: true}})
	return err == nil && f.Close() == nil
}

func (a *app) backup(ctx context.Context, file string) error {
	c, err := a.writeBackup(ctx, file)
	if err = a.explainBackupError(ctx, err); sqlite.IsDamage(err) { // the node finds damage only in the rows that it reads
		a.reportBackupError(err)
	}
	if info, statErr := os.Stat(file); errors.Is(err, sqlite.ErrExists) && statErr == nil && info.IsDir() {
		return cmdkit.WithHint(err, "to write a dated file into this directory, add --keep N")
	}
	if err != nil {
		return err
	}

	if a.output != "table" {
		return a.printJSON(ops.Object(backupPairs(file, c)...))
	}
	return a.fields(backupFields(file, c)...)
}

// writeBackup verifies the records, and then writes the file.
func (a *app) writeBackup(ctx context.Context, file string) (sqlite.BackupInfo, error) {
	if err := verifyRecords(ctx, a.db); err != nil {
		return sqlite.BackupInfo{}, err
	}

	bar := a.progress()
	defer bar.clear()
	return sqlite.Backup(ctx, a.db, file, func(done, total int64) {
		bar.show(done, total, fmt.Sprintf("of %d MB", total/1e6))
	})
}

func (a *app) explainBackupError(ctx context.Context, err error) error {
	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("backup interrupted; no backup was written")
	case sqlite.IsDamage(err):
		return cmdkit.WithHint(err, "%s", doctor.SalvageHint)
	case errors.Is(err, sqlite.ErrForeign) && isFoldDatabase(ctx, a.db):
		return cmdkit.WithHint(err, `this is a fold database; back it up with (umask 077; sqlite3 FILE "VACUUM INTO 'BACKUP'")`)
	}
	return err
}

func backupPairs(file string, c sqlite.BackupInfo) []any {
	return []any{"file", file, "node", c.Node, "epoch", c.Epoch, "commit_seq", c.CommitSeq, "bytes", c.Bytes}
}

func backupFields(file string, c sqlite.BackupInfo) []string {
	return []string{
		"file", file, "node", c.Node, "epoch", number(c.Epoch), "commits", number(c.CommitSeq), "bytes", number(c.Bytes),
	}
}
