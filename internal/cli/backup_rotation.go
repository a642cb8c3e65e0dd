package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"postrider/internal/backups"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// rotation holds the arguments of backup --keep.
type rotation struct {
	dir      string
	keep     int
	sameDisk bool
}

func (r *rotation) bind(c *cobra.Command) {
	c.Flags().IntVar(&r.keep, "keep", 0, "write a dated file into DIRECTORY, and keep the latest `N` backups there")
	c.Flags().BoolVar(&r.sameDisk, "same-disk", true,
		"with --keep, allow a DIRECTORY on the database's file system; false detects a drive that is not mounted")
}

func (r *rotation) check(c *cobra.Command, salvage bool) error {
	switch rotates := c.Flags().Changed("keep"); {
	case rotates && r.keep < 1:
		return cmdkit.Usagef("--keep: %d is below the minimum of 1", r.keep)
	case rotates && salvage:
		return cmdkit.Usagef("--keep cannot be used with --salvage, which must not displace a complete backup")
	case !rotates && c.Flags().Changed("same-disk"):
		return cmdkit.Usagef("--same-disk needs --keep")
	}
	return nil
}

const mountHint = "mount the drive, and create the directory on it"

// rotate is backup --keep. Nobody may see its output, so it leaves a failure for the node's health.
func (a *app) rotate(ctx context.Context, r rotation) error {
	out, err := a.writeRotated(ctx, r)
	if err != nil && !errors.Is(err, sqlite.ErrExists) { // otherwise a concurrent backup has succeeded
		a.reportBackupError(err)
	}
	if err != nil {
		return err
	}
	if err := sqlite.BackupError.Remove(a.db); err != nil {
		a.Log.Warn("the node's health keeps the failure of an earlier backup", "err", err)
	}

	if a.output != "table" {
		return a.printJSON(ops.Object(append(backupPairs(out.File, out.BackupInfo),
			"deleted", append([]string{}, out.Deleted...))...))
	}
	fields := backupFields(out.File, out.BackupInfo)
	if len(out.Deleted) > 0 {
		fields = append(fields, "deleted", strings.Join(out.Deleted, ", "))
	}
	return a.fields(fields...)
}

func (a *app) writeRotated(ctx context.Context, r rotation) (out backups.Rotated, err error) {
	switch info, err := os.Stat(r.dir); {
	case errors.Is(err, fs.ErrNotExist):
		return out, cmdkit.WithHint(err, mountHint)
	case err == nil && !info.IsDir():
		return out, cmdkit.Usagef("%s is not a directory, which --keep needs", r.dir)
	}

	out, err = backups.Rotate(ctx, a.db, r.dir,
		backups.Options{Keep: r.keep, SameDisk: r.sameDisk, Backup: a.writeBackup, Verify: verifyRecords})
	if err != nil && len(out.Deleted) > 0 {
		a.Log.Warn("old backups were deleted before the failure", "files", strings.Join(out.Deleted, ", "))
	}

	if errors.Is(err, backups.ErrSameDisk) {
		return out, cmdkit.WithHint(err, "%s; to allow this disk, give --same-disk, or set POSTRIDER_BACKUP_SAME_DISK=true "+
			"for the packaged timer", mountHint)
	}
	if full, ok := errors.AsType[*backups.RoomError](err); ok && ctx.Err() == nil {
		return out, cmdkit.WithHint(err, "%s", roomHint(full))
	}
	return out, a.explainBackupError(ctx, err)
}

func roomHint(full *backups.RoomError) string {
	switch {
	case full.Unusable != "":
		return "check the drive; if " + full.Unusable + " is damaged, delete it and try again"
	case full.Keep > 0:
		return fmt.Sprintf("give --keep %d, which fits, or set POSTRIDER_BACKUP_KEEP=%[1]d for the packaged timer; "+
			"to keep more, use a larger disk", full.Keep)
	}
	return "the directory needs room for at least 2 backups; free some space, or use a larger disk"
}

// reportBackupError makes the health of the database's node degraded.
func (a *app) reportBackupError(cause error) {
	if !cmdkit.Exists(sqlite.SidePath(a.db, ".epoch")) { // --db is not a node's
		return
	}

	text := cause.Error()
	if hint := cmdkit.HintOf(cause); hint != "" {
		text += "; " + hint
	}
	if err := sqlite.BackupError.Write(a.db, text); err != nil {
		a.Log.Warn("the node's health cannot show this failure", "err", err)
	}
}
