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

// extent is the state of the database within a transaction.
type extent struct{ pages, freePages, changes int64 }

func (e extent) usedPages() int64 { return e.pages - e.freePages }

func (tx *Tx) measure(ctx context.Context) (e extent, err error) {
	e.changes = tx.handle.changes()
	if err := tx.Get(ctx, "PRAGMA page_count", nil, &e.pages); err != nil {
		return e, fmt.Errorf("count pages: %w", err)
	}
	if err := tx.Get(ctx, "PRAGMA freelist_count", nil, &e.freePages); err != nil {
		return e, fmt.Errorf("count free pages: %w", err)
	}
	return e, nil
}

// checkRoom returns ErrReserve if a turn that began at before keeps disk space of the reserve. One that deletes rows, or
// overwrites a few, is accepted, because it may be the only way to free space. However, while a reader keeps the WAL from
// being emptied, every change needs space.
func (w *writer) checkRoom(ctx context.Context, reserve Reserve, before extent) error {
	if w.tx.handle.changes() == before.changes {
		return nil
	}
	after, err := w.tx.measure(ctx)
	if err != nil {
		return err
	}

	growth := after.usedPages() - before.usedPages()
	overwritesMuch := growth == 0 && w.outgrewWAL()
	keepsSpace := growth > 0 || overwritesMuch || w.truncateFailures > 0
	if !keepsSpace {
		return nil
	}

	free, size, err := w.o.Disk(filepath.Dir(w.path))
	if err != nil {
		return fmt.Errorf("check free disk space: %w", err)
	}
	main := &w.walBuffer.main
	left := free + float64(main.committed-after.usedPages()*main.pageSize) // free pages count as free
	if keep := reserve(size); left < keep {
		return fmt.Errorf("%w: it would leave %.1f MiB free, and the node keeps %.1f MiB", ErrReserve, max(0, left)/(1<<20), keep/(1<<20))
	}
	return nil
}
