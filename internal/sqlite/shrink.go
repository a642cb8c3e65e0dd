package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
)

const (
	keptFreePages  = 1024 // free pages kept for reuse, in addition to a sixteenth of the file
	minShrinkPages = 4    // pages per transaction on a full disk
)

// fileLayout describes the pages of the main file as of the last commit.
type fileLayout struct {
	pageSize, pages, free int64
	incremental           bool // a file created elsewhere may not have incremental vacuum enabled
}

const fileLayoutSQL = `SELECT (SELECT page_size FROM pragma_page_size), (SELECT page_count FROM pragma_page_count),
	(SELECT freelist_count FROM pragma_freelist_count), (SELECT auto_vacuum = 2 FROM pragma_auto_vacuum)`

// surplus returns the number of free pages to release.
func (l fileLayout) surplus(maxBytes int64) int64 {
	if !l.incremental {
		return 0
	}
	return min(l.free, max(0, l.free-keptFreePages-l.pages/16, l.pages-maxBytes/l.pageSize))
}

// Shrink returns a batch of free pages to the file system, and reports whether it should be called again. It keeps some
// free pages for reuse, but only as far as the main file stays within maxBytes. The file is smaller when Shrink
// returns, unless a long read prevents the checkpoint; a later call then retries.
func (s *Store) Shrink(ctx context.Context, maxBytes int64) (more bool, err error) {
	var l fileLayout
	if err := s.Get(ctx, fileLayoutSQL, nil, &l.pageSize, &l.pages, &l.free, &l.incremental); err != nil {
		return false, fmt.Errorf("count free pages: %w", err)
	}
	file, err := os.Stat(s.path)
	if err != nil {
		return false, err
	}

	surplus := l.surplus(maxBytes)
	if s.writer == nil || surplus == 0 && file.Size() <= l.pages*l.pageSize {
		return false, nil
	}

	// Moving a page changes about three others, and the transaction should fit into a third of the WAL.
	batch := min(surplus, s.writer.walLimit.Load()/12/l.pageSize)
	if err = s.releasePages(ctx, batch); errors.Is(err, ErrFull) {
		batch = min(batch, minShrinkPages)
		err = s.releasePages(ctx, batch)
	}
	if err != nil {
		return false, fmt.Errorf("release free pages: %w", err)
	}
	return batch < surplus, nil
}

// releasePages cuts n free pages off the main file.
func (s *Store) releasePages(ctx context.Context, n int64) error {
	return s.Write(ctx, func(ctx context.Context, tx *Tx) error {
		tx.AfterCommit(func() { // only a checkpoint truncates the file
			if err := s.writer.checkpointAfterReaders(); err != nil {
				s.writer.log.Debug("cannot truncate the database; will retry", "err", err)
			}
		})

		for range n {
			err := EachRow(ctx, tx, "vacuum", "PRAGMA incremental_vacuum(1)", nil, func(*sql.Rows) error { return nil })
			if err != nil {
				return err
			}
		}
		return nil
	})
}
