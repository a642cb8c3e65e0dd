package retention

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/sqlite"
)

const (
	freePages   = 1024 // free pages kept for reuse, in addition to a sixteenth of the file
	vacuumPages = 64   // pages released per transaction
)

// vacuum returns a batch of free pages to the file system.
func (c *Cleaner) vacuum(ctx context.Context) (more bool, err error) {
	var free, pages, after int64
	const count = `SELECT
			(SELECT freelist_count FROM pragma_freelist_count),
			(SELECT page_count FROM pragma_page_count)`
	if err := c.store.Get(ctx, count, nil, &free, &pages); err != nil {
		return false, fmt.Errorf("count free pages: %w", err)
	}
	if free <= freePages+pages/16 {
		return false, nil
	}

	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		// The pragma releases one page for each row that is read.
		err := sqlite.EachRow(ctx, tx, "vacuum", fmt.Sprintf("PRAGMA incremental_vacuum(%d)", vacuumPages), nil,
			func(*sql.Rows) error { return nil })
		if err != nil {
			return err
		}
		return tx.Get(ctx, count, nil, &after, &pages)
	})
	if err != nil {
		return false, fmt.Errorf("release free pages: %w", err)
	}

	return after < free, nil // a file created elsewhere may not have incremental vacuum enabled
}
