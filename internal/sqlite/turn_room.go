package sqlite

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// Reserve returns the bytes of a disk of the given size that an app's transaction must leave to the node.
type Reserve func(diskBytes float64) float64

// ErrReserve means that an app's transaction needs the disk space of its Reserve. Nothing was changed.
var ErrReserve = errors.New("the transaction would use the disk's reserve")

// ampleRoom is the free space beyond a reserve from which the pages of small turns are not counted. That would take as
// long as their statements. It exceeds SQLite's cache, which holds their changes.
const ampleRoom = 16 << 20

// diskSample is the state of the disk at the first turn of a group.
type diskSample struct {
	free, size float64
	spills     int32 // see handle.spills
}

// roomCheck is what a turn must know of the time before its statements.
type roomCheck struct {
	reserve   Reserve
	changes   int64
	usedPages int64 // 0 if the room was ample
}

func (w *writer) beginRoomCheck(ctx context.Context, reserve Reserve) (c roomCheck, err error) {
	if w.turns.disk == nil {
		d := diskSample{spills: w.tx.handle.spills()}
		if d.free, d.size, err = w.o.Disk(filepath.Dir(w.path)); err != nil {
			return c, fmt.Errorf("check free disk space: %w", err)
		}
		w.turns.disk = &d
	}

	c = roomCheck{reserve: reserve, changes: w.tx.handle.changes()}
	if !w.hasAmpleRoom(reserve) {
		c.usedPages, err = w.tx.usedPages(ctx)
	}
	return c, err
}

func (w *writer) hasAmpleRoom(reserve Reserve) bool {
	d := w.turns.disk
	return d.free-reserve(d.size) >= ampleRoom && w.tx.handle.spills() == d.spills
}

// endRoomCheck returns ErrReserve if the turn keeps disk space of the reserve. One that deletes rows, or overwrites a few,
// is accepted, because it may be the only way to free space. However, while a reader keeps the WAL from being emptied,
// every change needs space.
func (w *writer) endRoomCheck(ctx context.Context, before roomCheck) error {
	if w.tx.handle.changes() == before.changes || w.hasAmpleRoom(before.reserve) {
		return nil
	}
	used, err := w.tx.usedPages(ctx)
	if err != nil {
		return err
	}

	overwritesMuch := used == before.usedPages && w.outgrewWAL()
	keepsSpace := used > before.usedPages || overwritesMuch || w.truncateFailures > 0
	if !keepsSpace {
		return nil
	}

	free, size, err := w.o.Disk(filepath.Dir(w.path))
	if err != nil {
		return fmt.Errorf("check free disk space: %w", err)
	}
	main := &w.walBuffer.main
	left := free + float64(main.committed-used*main.pageSize) // free pages count as free
	if keep := before.reserve(size); left < keep {
		return fmt.Errorf("%w: it would leave %.1f MiB free, and the node keeps %.1f MiB",
			ErrReserve, max(0, left)/(1<<20), keep/(1<<20))
	}
	return nil
}

// usedPages includes the changes of the transaction.
func (tx *Tx) usedPages(ctx context.Context) (int64, error) {
	var all, free int64
	if err := tx.Get(ctx, "PRAGMA page_count", nil, &all); err != nil {
		return 0, fmt.Errorf("count pages: %w", err)
	}
	if err := tx.Get(ctx, "PRAGMA freelist_count", nil, &free); err != nil {
		return 0, fmt.Errorf("count free pages: %w", err)
	}
	return all - free, nil
}
