package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/internal/sqlite"
)

func (a *app) backupCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up a node's database, even while the node is running",
		Long: `Write a consistent snapshot of a node's database to a new file. The node may be running. The copy is verified and
synced to disk before it gets its final name. An existing file is never overwritten (exit code 4).

Do not copy the database in any other way while a process has it open. Do not start a node directly on a backup: run
postrider restore first.`,
		Example: "  postrider backup /mnt/usb/line-1.backup --db /var/lib/postrider/line-1.db\n  postrider backup \"node-$(date +%F).backup\" -o json",
		Args:    a.rejectFlags(args(1, "FILE"), "tenant"),
		RunE:    func(c *cobra.Command, given []string) error { return untilSignal(c.Context(), a, a.backup, given[0]) },
	}
}

func (a *app) backup(ctx context.Context, file string) error {
	bar := a.progress()
	c, err := sqlite.Backup(ctx, a.db, file, func(done, total int64) { bar.show(done, total, fmt.Sprintf("of %d MB", total/1e6)) })
	bar.clear()
	if err != nil && ctx.Err() != nil {
		return errors.New("backup interrupted; no backup was written")
	}
	if err != nil {
		return err
	}
	if a.output != "table" {
		return a.printJSON(object("file", file, "node", c.Node, "epoch", c.Epoch, "commit_seq", c.CommitSeq, "bytes", c.Bytes))
	}
	return a.fields("file", file, "node", c.Node, "epoch", number(c.Epoch), "commits", number(c.CommitSeq), "bytes", number(c.Bytes))
}
