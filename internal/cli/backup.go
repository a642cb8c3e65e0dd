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
		Short: "Copy the database of a node, which may be running",
		Long: `Copy a node's database, as it is at one moment, into one new file; the node goes on meanwhile. The copy is checked and on the
disk before it gets its name, and an existing file is never replaced. Do not copy the database by other means while a
process has it open, and do not start a node on a copy: postrider restore makes a database of it.`,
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
		return errors.New("the backup was interrupted, and there is none")
	}
	if err != nil {
		return err
	}
	if a.output != "table" {
		return a.printJSON(object("file", file, "node", c.Node, "epoch", c.Epoch, "commit_seq", c.CommitSeq, "bytes", c.Bytes))
	}
	return a.fields("file", file, "node", c.Node, "epoch", number(c.Epoch), "commits", number(c.CommitSeq), "bytes", number(c.Bytes))
}
