package cli

import (
	"context"
	"errors"
	"fmt"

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
	c := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up a node's database, even while the node is running",
		Long: `Write a consistent snapshot of a node's database to a new file. The node may be running. The copy is verified and
synced to disk before it gets its final name. An existing file is never overwritten (exit code 4).

Do not copy the database in any other way while a process has it open. Do not start a node directly on a backup: run
postrider restore first.

A backup fails if the database is damaged. With --salvage, it keeps everything that is readable instead, and lists the
records and steps that are lost. A lost event becomes a mark. The node must be stopped for this (exit code 4).`,
		Example: "  postrider backup /mnt/usb/line-1.backup --db /var/lib/postrider/line-1.db\n" +
			"  postrider backup \"node-$(date +%F).backup\" -o json",
		Args: a.rejectFlags(a.args(1, "FILE"), "tenant"),
		RunE: func(c *cobra.Command, given []string) error {
			if salvage {
				return untilSignal(c.Context(), a, a.salvage, given[0])
			}
			return untilSignal(c.Context(), a, a.backup, given[0])
		},
	}

	c.Flags().BoolVar(&salvage, "salvage", false, "back up what is readable in a damaged database")
	config.AllowVariables(c.Flags(), "salvage")
	return c
}

// verifyRecords fails if a record of the database is damaged. SQLite's integrity check does not notice a changed byte.
func (a *app) verifyRecords(ctx context.Context) error {
	store, err := sqlite.Open(ctx, a.db, sqlite.NodeSchema("", a.db), sqlite.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	damage, err := outbox.New(store, "").Verify(ctx)
	if err = errors.Join(err, store.Close()); err == nil && len(damage) > 0 {
		err = fmt.Errorf("%w: %w in %s: %s", sqlite.ErrForeign, sqlite.ErrDamaged, a.db, damage[0])
	}
	return err
}

func isFoldDatabase(ctx context.Context, path string) bool {
	f, err := fold.Open(ctx, path, fold.Options{Store: sqlite.Options{ReadOnly: true}})
	return err == nil && f.Close() == nil
}

func (a *app) backup(ctx context.Context, file string) error {
	bar := a.progress()
	var c sqlite.BackupInfo
	err := a.verifyRecords(ctx)
	if err == nil {
		c, err = sqlite.Backup(ctx, a.db, file, func(done, total int64) {
			bar.show(done, total, fmt.Sprintf("of %d MB", total/1e6))
		})
	}
	bar.clear()

	if err != nil && ctx.Err() != nil {
		return errors.New("backup interrupted; no backup was written")
	}
	if sqlite.IsDamage(err) {
		return cmdkit.WithHint(err, "%s", doctor.SalvageHint)
	}
	if errors.Is(err, sqlite.ErrForeign) && isFoldDatabase(ctx, a.db) {
		return cmdkit.WithHint(err, `this is a fold database; back it up with sqlite3 FILE "VACUUM INTO 'BACKUP'"`)
	}
	if err != nil {
		return err
	}

	if a.output != "table" {
		return a.printJSON(ops.Object("file", file, "node", c.Node, "epoch", c.Epoch, "commit_seq", c.CommitSeq,
			"bytes", c.Bytes))
	}
	return a.fields("file", file, "node", c.Node, "epoch", number(c.Epoch), "commits", number(c.CommitSeq), "bytes",
		number(c.Bytes))
}
