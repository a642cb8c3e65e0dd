package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"time"
)

// SQLite searches its whole list of free pages for each page that it releases. So the list is kept short, and a batch has a
// time limit.
const (
	minKeptPages   = 1024 // free pages kept for reuse, in addition to a sixteenth of the file
	maxKeptPages   = 32768
	minShrinkPages = 4 // pages per transaction on a full disk
	maxShrinkTime  = 25 * time.Millisecond
)

// fileLayout describes the pages of the main file as of the last commit.
type fileLayout struct {
	pageSize, pages, free int64
	incremental           bool // a file created elsewhere may not have incremental vacuum enabled
}

func (s *Store) layout(ctx context.Context) (l fileLayout, err error) {
	const query = `SELECT (SELECT page_size FROM pragma_page_size), (SELECT page_count FROM pragma_page_count),
		(SELECT freelist_count FROM pragma_freelist_count), (SELECT auto_vacuum = 2 FROM pragma_auto_vacuum)`
	if err := s.Get(ctx, query, nil, &l.pageSize, &l.pages, &l.free, &l.incremental); err != nil {
		return l, fmt.Errorf("count free pages: %w", err)
	}
	return l, nil
}

// surplus returns the number of free pages to release.
func (l fileLayout) surplus(maxBytes int64) int64 {
	if !l.incremental {
		return 0
	}

	kept := min(minKeptPages+l.pages/16, maxKeptPages)
	return min(l.free, max(0, l.free-kept, l.pages-maxBytes/l.pageSize))
}

// Shrink returns a batch of free pages to the file system, and reports whether it should be called again. It keeps some
// free pages for reuse, but only as far as the main file stays within maxBytes. The file is truncated after the last
// batch, and after each while it exceeds maxBytes. If a long read prevents that, a later call retries.
//
// The cost of a page grows with the number of free pages, so a large deletion should alternate with calls of Shrink.
func (s *Store) Shrink(ctx context.Context, maxBytes int64) (more bool, err error) {
	l, err := s.layout(ctx)
	if err != nil {
		return false, err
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
	batch := min(surplus, min(s.writer.walLimit.Load(), DefaultWALLimit)/12/l.pageSize)
	release := func(ctx context.Context, tx *Tx) error {
		released, err := releasePages(ctx, tx, batch)
		if more = released < surplus; !more || file.Size() > maxBytes {
			tx.AfterCommit(s.writer.truncateMainFile)
		}
		return err
	}
	if err = s.Write(ctx, release); errors.Is(err, ErrFull) {
		batch = min(batch, minShrinkPages)
		err = s.Write(ctx, release)
	}
	if err != nil {
		return false, fmt.Errorf("release free pages: %w", err)
	}
	return more, nil
}

// releasePages removes up to limit free pages from the database.
func releasePages(ctx context.Context, tx *Tx, limit int64) (n int64, err error) {
	for begin := time.Now(); n < limit && err == nil && time.Since(begin) < maxShrinkTime; n++ {
		err = EachRow(ctx, tx, "vacuum", "PRAGMA incremental_vacuum(1)", nil, func(*sql.Rows) error { return nil })
	}
	return n, err
}

func (w *writer) truncateMainFile() {
	if err := w.checkpointAfterReaders(); err != nil {
		w.log.Debug("cannot truncate the database; will retry", "err", err)
	}
}
