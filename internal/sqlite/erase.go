package sqlite

import (
	"context"
	"errors"
	"fmt"
)

// clearPages makes the writer zero what a delete or an update frees within a page that it writes anyway. Otherwise such a
// page would keep earlier versions of a row, which no later delete reaches.
const clearPages = "&_pragma=secure_delete(FAST)"

// Erasing runs f, whose deletes overwrite the deleted rows with zeros. That writes every page that they free, so other
// deletes do without it. Call Purge after the last such transaction.
func Erasing(ctx context.Context, tx *Tx, f func() error) (err error) {
	set := func(value string) error {
		// A pragma takes effect when it is prepared, so it must not be cached.
		_, err := tx.conn.ExecContext(uncancelled(ctx), "PRAGMA secure_delete = "+value)
		return tx.recordError(err)
	}
	if err := set("ON"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set("FAST")) }()
	return f()
}

// purgeAttempts is how often Purge waits for the readers of the WAL.
const purgeAttempts = 20

// Purge removes the earlier versions of rows from the files: it releases all free pages, and empties the WAL. It logs a
// warning if a long read keeps the WAL in use.
func Purge(ctx context.Context, s *Store) (err error) {
	for more := true; more; {
		if more, err = s.Shrink(ctx, 0); err != nil {
			return err
		}
	}

	var blocked error
	for range purgeAttempts {
		err := s.Write(ctx, func(_ context.Context, tx *Tx) error {
			tx.AfterCommit(func() { blocked = s.writer.checkpointAfterReaders() })
			return nil
		})
		if err != nil {
			return fmt.Errorf("empty the WAL: %w", err)
		}
		if blocked == nil {
			return nil
		}
	}
	s.writer.log.Warn("deleted data stays readable until the WAL is emptied", "err", blocked,
		"hint", "close the programs that read the database, and restart the node")
	return nil
}
