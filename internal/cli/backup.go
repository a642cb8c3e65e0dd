package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/internal/sqlite"
)

// Backup is what `backup` is told.
type Backup struct{ File string }

// Backup is `backup`. It ends at a signal, and takes its unfinished file with it.
func (a *App) Backup(untilSignal func(func(context.Context, Backup) error) func(context.Context, Backup) error) *cobra.Command {
	run := untilSignal(a.backup)
	return &cobra.Command{
		Use:   "backup FILE",
		Short: "Copy the database of a node, which may be running",
		Long: `Copy a node's database, as it is at one moment, into one new file; the node goes on meanwhile. The copy is checked and on the
disk before it gets its name, and an existing file is never replaced. Do not copy the database by other means while a
process has it open, and do not start a node on a copy: postrider restore makes a database of it.`,
		Example: "  postrider backup /mnt/usb/line-1.backup --db /var/lib/postrider/line-1.db\n  postrider backup \"node-$(date +%F).backup\" -o json",
		Args:    a.without(args(1, "FILE"), "tenant"),
		RunE:    func(c *cobra.Command, given []string) error { return run(c.Context(), Backup{given[0]}) },
	}
}

func (a *App) backup(ctx context.Context, b Backup) error {
	bar := a.progress()
	c, err := sqlite.Backup(ctx, a.db, b.File, func(done, total int64) { bar.show(done, total, fmt.Sprintf("of %d MB", total/1e6)) })
	bar.clear()
	if err != nil && ctx.Err() != nil {
		return errors.New("the backup was interrupted, and there is none")
	}
	if err != nil {
		return err
	}
	if a.output != "table" {
		return a.printJSON(object("file", b.File, "node", c.Node, "epoch", c.Epoch, "commit_seq", c.CommitSeq, "bytes", c.Bytes))
	}
	return a.fields("file", b.File, "node", c.Node, "epoch", number(c.Epoch), "commits", number(c.CommitSeq), "bytes", number(c.Bytes))
}
