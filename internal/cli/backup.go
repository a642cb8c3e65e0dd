package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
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

// salvage is backup --salvage.
func (a *app) salvage(ctx context.Context, file string) error {
	bar := a.progress()
	s, err := admin.Salvage(ctx, a.db, file, func(done, total int64) {
		bar.show(done, total, fmt.Sprintf("of %d MB", total/1e6))
	})
	bar.clear()

	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("backup interrupted; no backup was written")
	case sqlite.IsDamage(err):
		return cmdkit.WithHint(err, "%s", doctor.RestoreHint)
	case sqlite.IsDiskFull(err): // even reading needs a little space, and the node recreates its spare file
		return cmdkit.WithHint(err, "set DIR to a directory on another disk with 1.5 times the database's size free, "+
			`and run: rm -f %[1]s.spare && %[2]s backup --salvage "${DIR:?}"/salvaged.db --db %[1]s`,
			shellQuote(sqlite.SidePath(a.db, "")), programName())
	case err != nil:
		return err
	case a.output != "table":
		return a.printJSON(ops.Object("file", file, "node", s.Node, "epoch", s.Epoch, "commit_seq", s.CommitSeq,
			"bytes", s.Bytes,
			"lost", append([]admin.Loss{}, s.Lost...), "ended", append([]string{}, s.Ended...)))
	}

	fields := []string{"file", file, "node", s.Node, "epoch", number(s.Epoch), "commits", number(s.CommitSeq), "bytes",
		number(s.Bytes)}
	if len(s.Lost) == 0 {
		fields = append(fields, "lost", "no record and no checkpoint")
	}
	if len(s.Ended) > 0 {
		fields = append(fields, "ended as failed", strings.Join(s.Ended, ", "))
	}
	err = a.fields(append(fields, "next",
		fmt.Sprintf("postrider restore %s --db %s, then postrider doctor", file, a.db))...)
	if err != nil || len(s.Lost) == 0 {
		return err
	}

	var rows [][]string
	for _, l := range s.Lost {
		rows = append(rows,
			[]string{l.Tenant, l.Run, l.Branch, l.What, number(l.From), number(l.To), number(l.Unshipped)})
	}
	if err := a.blank(); err != nil {
		return err
	}
	return a.table([]string{"TENANT", "RUN", "BRANCH", "LOST", "FROM", "TO", "UNSHIPPED"}, rows)
}
