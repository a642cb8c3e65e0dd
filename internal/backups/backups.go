// Package backups keeps the latest backups of a node's database in a directory.
//
// A backup is named NODE-DATABASE-NUMBER-TIME.backup. The ID of the database keeps a node that has started empty from
// deleting the backups of its predecessor. The number orders the backups, so the clock decides nothing. Files with other
// names are never deleted.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// ErrSameDisk means that the directory is on the database's file system, and that Options forbids this.
var ErrSameDisk = errors.New("is on the database's own file system")

// ErrNoRoom means that the backup would leave the node too little space for inputs.
var ErrNoRoom = errors.New("the backup would leave too little space on the node's disk")

// minRoom is the space that a backup leaves to a node that has no reserve.
const minRoom = 4 << 20

// Options configures Rotate.
type Options struct {
	Keep     int  // backups that stay, including the new one; at least 1
	SameDisk bool // the directory may be on the database's file system

	// Backup writes and verifies a backup.
	Backup func(ctx context.Context, file string) (sqlite.BackupInfo, error)

	Store sqlite.Options // for reading the database
}

// Rotated is the result of Rotate.
type Rotated struct {
	sqlite.BackupInfo
	File    string
	Deleted []string
}

// Rotate writes a backup of the database into dir, and then deletes its oldest backups.
func Rotate(ctx context.Context, db, dir string, o Options) (r Rotated, err error) {
	prefix, err := prepare(ctx, db, dir, o)
	if err != nil {
		return r, err
	}
	earlier, err := list(dir, prefix)
	if err != nil {
		return r, err
	}

	number := int64(1)
	if len(earlier) > 0 {
		number += earlier[len(earlier)-1].number
	}
	r.File = filepath.Join(dir, fmt.Sprintf("%s%06d-%s.backup", prefix, number, time.Now().UTC().Format(timeLayout)))
	if r.BackupInfo, err = o.Backup(ctx, r.File); err != nil {
		return r, err
	}

	for _, old := range earlier[:max(len(earlier)+1-o.Keep, 0)] {
		if err := os.Remove(old.path); err != nil {
			return r, fmt.Errorf("%s is written, but an old backup cannot be deleted: %w", r.File, err)
		}
		r.Deleted = append(r.Deleted, old.path)
	}
	return r, nil
}

// prepare checks that dir can take a backup, and returns the start of the names of the database's backups.
func prepare(ctx context.Context, db, dir string, o Options) (prefix string, err error) {
	o.Store.ReadOnly = true
	store, err := sqlite.Open(ctx, db, sqlite.NodeSchema("", db), o.Store)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	node, err := sqlite.ReadNode(ctx, store)
	if err != nil {
		return "", err
	}
	prefix = node.Name + "-" + record.DatabaseID(node.ClientID)[:8] + "-"

	shared, err := sameFileSystem(store.Path(), dir)
	if err != nil {
		return "", err
	}
	if shared && !o.SameDisk {
		return "", fmt.Errorf("%s %w", dir, ErrSameDisk)
	}

	if err := sqlite.RemovePartialBackups(dir, prefix); err != nil || !shared {
		return prefix, err
	}
	return prefix, checkRoom(ctx, store)
}

func sameFileSystem(a, b string) (bool, error) {
	x, err := os.Stat(a)
	if err != nil {
		return false, err
	}
	y, err := os.Stat(b)
	if err != nil {
		return false, err
	}
	return x.Sys().(*syscall.Stat_t).Dev == y.Sys().(*syscall.Stat_t).Dev, nil
}

// checkRoom fails unless twice the node's reserve stays free. Below that, its health warns that inputs will be refused.
func checkRoom(ctx context.Context, store *sqlite.Store) error {
	needed, minFree, err := sqlite.BackupNeeds(ctx, store)
	if err != nil {
		return err
	}
	free, size, err := store.Disk()
	if err != nil {
		return err
	}

	room := max(2*executor.Limits{MinFree: minFree}.Reserve(size), minRoom)
	if free-float64(needed) < room {
		return fmt.Errorf("%w: it needs %.1f MiB, %.1f MiB are free, and %.1f MiB must stay free for inputs",
			ErrNoRoom, float64(needed)/(1<<20), free/(1<<20), room/(1<<20))
	}
	return nil
}

// timeLayout has no colons, which FAT forbids.
const timeLayout = "2006-01-02T150405Z"

type backup struct {
	path   string
	number int64
}

// list returns the backups whose names start with prefix, from the oldest to the newest.
func list(dir, prefix string) (all []backup, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	name := regexp.MustCompile(`^` + regexp.QuoteMeta(prefix) + `(\d{6,18})-\d+-\d\d-\d\dT\d{6}Z\.backup$`)
	for _, entry := range entries {
		if m := name.FindStringSubmatch(entry.Name()); m != nil && entry.Type().IsRegular() {
			number, _ := strconv.ParseInt(m[1], 10, 64) // 18 digits always fit
			all = append(all, backup{filepath.Join(dir, entry.Name()), number})
		}
	}
	slices.SortStableFunc(all, func(a, b backup) int { return cmp.Compare(a.number, b.number) })
	return all, nil
}
