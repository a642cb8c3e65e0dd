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

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// ErrSameDisk means that the directory is on the database's file system, and that Options forbids this.
var ErrSameDisk = errors.New("is on the database's own file system")

// Options configures Rotate.
type Options struct {
	Keep     int  // backups that stay, including the new one; at least 1
	SameDisk bool // the directory may be on the database's file system

	// Backup writes and verifies a backup.
	Backup func(ctx context.Context, file string) (sqlite.BackupInfo, error)

	// Verify fails if a record of the database or backup at path is damaged.
	Verify func(ctx context.Context, path string) error

	// Store has the options for reading the database.
	Store sqlite.Options
}

// Rotated is the result of Rotate.
type Rotated struct {
	sqlite.BackupInfo
	File    string
	Deleted []string
}

// Rotate writes a backup of the database into dir, and then deletes its oldest backups. If room is lacking, it deletes
// all but o.Keep backups first, provided that the database and the newest backup are intact. Lack of room is a
// *RoomError. Rotated.Deleted is also valid after an error.
func Rotate(ctx context.Context, db, dir string, o Options) (_ Rotated, err error) {
	o.Store.ReadOnly = true
	store, err := sqlite.Open(ctx, db, sqlite.NodeSchema("", db), o.Store)
	if err != nil {
		return Rotated{}, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	r := rotation{o: o, store: store, dir: dir}
	if err := r.prepare(ctx); err != nil {
		return Rotated{}, err
	}

	err = r.write(ctx)
	if lacksRoom(err) && len(r.earlier) > o.Keep {
		if err := r.makeRoom(ctx, err); err != nil {
			return r.Rotated, err
		}
		err = r.write(ctx)
	}
	if lacksRoom(err) {
		return r.Rotated, r.roomError(ctx, err)
	}
	if err != nil {
		return r.Rotated, err
	}

	if err := r.deleteAllBut(o.Keep - 1); err != nil {
		return r.Rotated, fmt.Errorf("%s is written, but %w", r.File, err)
	}
	return r.Rotated, nil
}

// rotation is the state of one call of Rotate.
type rotation struct {
	Rotated
	o     Options
	store *sqlite.Store
	dir   string

	prefix  string   // starts the names of the database's backups
	shared  bool     // dir is on the database's file system
	earlier []backup // from the oldest to the newest
}

// prepare checks that the directory can take a backup, and finds the earlier ones.
func (r *rotation) prepare(ctx context.Context) error {
	node, err := sqlite.ReadNode(ctx, r.store)
	if err != nil {
		return err
	}
	r.prefix = node.Name + "-" + record.DatabaseID(node.ClientID)[:8] + "-"

	if r.shared, err = sameFileSystem(r.store.Path(), r.dir); err != nil {
		return err
	}
	if r.shared && !r.o.SameDisk {
		return fmt.Errorf("%s %w", r.dir, ErrSameDisk)
	}

	if err := sqlite.RemovePartialBackups(r.dir, r.prefix); err != nil {
		return err
	}
	r.earlier, err = list(r.dir, r.prefix)
	return err
}

// write writes the next backup.
func (r *rotation) write(ctx context.Context) (err error) {
	if err := r.checkRoom(ctx); err != nil {
		return err
	}

	number := int64(1)
	if len(r.earlier) > 0 {
		number += r.earlier[len(r.earlier)-1].number
	}
	r.File = filepath.Join(r.dir, fmt.Sprintf("%s%06d-%s.backup", r.prefix, number, time.Now().UTC().Format(timeLayout)))
	r.BackupInfo, err = r.o.Backup(ctx, r.File)
	return err
}

// deleteAllBut deletes the earlier backups, except for the newest n.
func (r *rotation) deleteAllBut(n int) error {
	for ; len(r.earlier) > n; r.earlier = r.earlier[1:] {
		path := r.earlier[0].path
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("an old backup cannot be deleted: %w", err)
		}
		r.Deleted = append(r.Deleted, path)
	}
	return nil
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
