package sqlite

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"postrider/internal/retry"

	lib "modernc.org/sqlite/lib"
)

// recoverWAL makes the frames that an earlier process left in the WAL durable. If that process was killed during an fsync,
// the first commit would be enough. After a failed fsync it is not: the kernel marks those pages clean, no later fsync writes
// them, and a power loss destroys them and everything appended after them. So the WAL is checkpointed and truncated. A power
// loss during that checkpoint is not covered.
//
// Only the first process to open a file accepts such frames. Later processes use the live WAL index, in which every frame
// was fsynced or already checkpointed by the first. A WAL that is in use is therefore not an error. recoverWAL waits only
// 100 ms for it, so that a busy node does not delay short commands.
func (w *writer) recoverWAL(ctx context.Context) error {
	for deadline := time.Now().Add(100 * time.Millisecond); ; {
		err := w.checkpoint(ctx)
		if resultCode(err)&0xff == lib.SQLITE_FULL {
			w.log.Warn("cannot checkpoint the WAL: the disk is full", "err", err)
			return nil // otherwise the database could not be opened to free space
		}
		if !errors.Is(err, errWALInUse) {
			return err
		}
		if time.Now().After(deadline) {
			w.log.Debug("skipping the start-up checkpoint: another process is using the WAL")
			return nil
		}
		if !retry.Sleep(ctx, time.Millisecond) {
			return context.Cause(ctx)
		}
	}
}

// definitelyNotCommitted reports whether a COMMIT that failed with err certainly had no effect: SQLite had no space for
// the commit frame, or did not start. Any other error may have occurred after that frame was written.
func definitelyNotCommitted(err error) bool {
	switch resultCode(err) & 0xff {
	case lib.SQLITE_FULL, lib.SQLITE_BUSY, lib.SQLITE_CONSTRAINT:
		return true
	}
	return false
}

// resolveCommit determines whether transaction seq was committed, after its COMMIT failed with cause. It retries until it
// knows or the store is closed. No write returns meanwhile.
func (w *writer) resolveCommit(seq int64, cause error) (committed bool, err error) {
	w.log.Error("commit outcome is unknown; writes are blocked until it is resolved", "err", cause)
	var throttle retry.Throttle
	throttle.Allow("unknown") // count the log line above against the throttle
	id, backoff := w.id, retry.Backoff{Min: time.Millisecond, Max: 2 * time.Second}
	for failures := 0; ; failures++ {
		if committed, err = w.tryResolveCommit(id, seq); err == nil {
			w.log.Info("commit outcome resolved", "committed", committed)
			return committed, nil
		}
		if IsDiskFull(err) {
			w.rollback()
			w.makeRoom()
		}
		if throttle.Allow("unknown") {
			w.log.Error("commit outcome is still unknown", "err", err)
		}
		if !w.sleep(backoff.Limit(failures)) {
			return false, ErrCommitUnknown
		}
	}
}

// tryResolveCommit reads whether writer id has committed seq, and makes that outcome permanent.
//
// If it has, some frames may be missing on disk although the kernel marks their pages clean. They are checkpointed, which
// has to wait for readers. If it has not, its frames may lie past the end of the WAL and would be recovered if this
// process died. The next commit overwrites them, so one is made before any write returns. That commit uses a new writer
// ID; otherwise its own failure could be read as the success of seq.
func (w *writer) tryResolveCommit(id string, seq int64) (committed bool, err error) {
	if err := w.reconnect(); err != nil {
		return false, err
	}
	ctx := context.Background()
	var last int64
	err = w.conn.QueryRowContext(ctx, "SELECT coalesce((SELECT commit_seq FROM meta WHERE writer = ?1), (SELECT commit_seq FROM writer WHERE id = ?1), 0)", id).Scan(&last)
	if err != nil {
		return false, err
	}
	committed = last >= seq
	if committed {
		if err := w.checkpoint(ctx); err != nil {
			return false, err
		}
	}
	w.id = rand.Text()
	if _, err := w.begin(); err != nil {
		return false, err
	}
	return committed, w.commit()
}

// pruneWriters deletes the rows of writers that are both a day and 1,000 commits behind. A writer whose COMMIT is in doubt
// is never behind by both. It runs in a process's first transaction.
func (w *writer) pruneWriters(ctx context.Context, tx *Tx) error {
	_, _, err := tx.Exec(ctx, "DELETE FROM writer WHERE at_us < ? AND commit_seq < (SELECT commit_seq - 1000 FROM meta WHERE id = 1)",
		tx.WallUS-(24*time.Hour).Microseconds())
	return err
}
