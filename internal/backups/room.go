package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"postrider/executor"
	"postrider/internal/sqlite"
)

// ErrNoRoom means that the backup would leave the node too little space for inputs.
var ErrNoRoom = errors.New("the backup would leave too little space on the node's disk")

// minRoom is the space that a backup leaves to a node that has no reserve.
const minRoom = 4 << 20

// RoomError means that the directory has no room for the new backup.
type RoomError struct {
	Err error

	// Keep is the highest value below Options.Keep that is expected to fit, or 0 if there is none.
	Keep int

	// Unusable is the newest backup, if its failed check has prevented the deletion of older ones. Keep is then unset.
	Unusable string
}

func (e *RoomError) Error() string { return e.Err.Error() }

func (e *RoomError) Unwrap() error { return e.Err }

func lacksRoom(err error) bool { return errors.Is(err, ErrNoRoom) || sqlite.IsDiskFull(err) }

// space is measured in bytes.
type space struct {
	// needed is an estimate of the space that a new backup needs. It is usually too high.
	needed float64

	free     float64
	reserved float64 // the part of free that belongs to the node
}

// measure reserves twice the node's own reserve on its disk. Below that, its health warns that inputs will be refused.
func (r *rotation) measure(ctx context.Context) (space, error) {
	needed, minFree, err := sqlite.BackupNeeds(ctx, r.store)
	if err != nil {
		return space{}, err
	}
	if !r.shared {
		disk, err := sqlite.DiskOf(r.File)
		return space{needed: float64(needed), free: disk.FreeBytes}, err
	}

	free, size, err := r.store.Disk()
	return space{float64(needed), free, max(2*executor.Limits{MinFree: minFree}.Reserve(size), minRoom)}, err
}

// checkRoom protects the node's disk. On another disk, only the attempt shows whether a backup fits.
func (r *rotation) checkRoom(ctx context.Context) error {
	if !r.shared {
		return nil
	}

	s, err := r.measure(ctx)
	if err == nil && s.free-s.needed < s.reserved {
		err = fmt.Errorf("%w: it needs %.1f MiB, %.1f MiB are free, and %.1f MiB must stay free for inputs",
			ErrNoRoom, s.needed/(1<<20), s.free/(1<<20), s.reserved/(1<<20))
	}
	return err
}

// makeRoom deletes all but Keep backups after the failure full. It deletes none if the database or the newest backup is
// damaged, because an older backup may then be the last good one.
func (r *rotation) makeRoom(ctx context.Context, full error) error {
	if err := r.check(ctx, r.store.Path()); err != nil {
		return err
	}

	newest := r.earlier[len(r.earlier)-1].path
	sqlite.DropCache(newest)
	if err := r.check(ctx, newest); err != nil {
		//nolint:errorlint // the caller must not take this for damage in the database
		err = fmt.Errorf("%w; no backup was deleted, because the newest one fails its check: %v", full, err)
		return &RoomError{Err: err, Unusable: newest}
	}
	return r.deleteAllBut(r.o.Keep)
}

// check applies the checks of a new backup to the database or to an earlier backup.
func (r *rotation) check(ctx context.Context, path string) error {
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema("", path), r.o.Store)
	if err != nil {
		return err
	}
	if err := errors.Join(sqlite.CheckIntegrity(ctx, store), store.Close()); err != nil {
		return err
	}
	return r.o.Verify(ctx, path)
}

// roomError adds to the failure full how many backups could be kept.
func (r *rotation) roomError(ctx context.Context, full error) error {
	s, err := r.measure(ctx)
	if err != nil {
		return errors.Join(full, err)
	}

	// A quota does not show in the free space, but the failure proves that less than one backup's size is left.
	room := s.free - s.reserved
	if room >= s.needed {
		room = 0
	}

	// A kept backup needs its present size at first, and the new size once it has been replaced.
	var sizes []float64
	for _, b := range slices.Backward(r.earlier) {
		info, err := os.Stat(b.path)
		if err != nil {
			return errors.Join(full, err)
		}
		room += float64(info.Size())
		sizes = append(sizes, max(float64(info.Size()), s.needed))
	}

	e := &RoomError{Err: full}
	for room -= s.needed; e.Keep < len(sizes) && sizes[e.Keep] <= room; e.Keep++ {
		room -= sizes[e.Keep]
	}
	return e
}
