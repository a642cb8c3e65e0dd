package outbox

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

// ErrLocked means that another relay is running on this database. The error message names that relay.
var ErrLocked = sqlite.ErrLocked

// Lock is the relay lock that Exclude returns.
type Lock = sqlite.Lock

// Exclude takes the relay lock, an OS lock on a file next to the database. It excludes every other relay of this
// database until the lock is released or this process exits for any reason. holder identifies this process to other
// relays. Exclude returns ErrLocked if another relay holds the lock.
func (o *Outbox) Exclude(holder string) (*Lock, error) {
	return sqlite.TakeLock(o.store.Path()+".relay", holder)
}

// Lease makes the caller the only relay that may write, and returns its fence. The commit is also the barrier of a
// relay session: every record that Drain returns afterwards is durable, even one left by a process that was killed
// during fsync.
func (o *Outbox) Lease(ctx context.Context, holder string) (fence int64, err error) {
	err = o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		return tx.Get(ctx, `INSERT INTO relay_lease (id, fence, holder, since_us)
			VALUES (?3, 1, ?1, ?2)
			ON CONFLICT (id) DO UPDATE SET fence = fence + 1, holder = ?1, since_us = ?2
			RETURNING fence`,
			[]any{holder, tx.NowUS, o.queue.leaseID}, &fence)
	})
	if err != nil {
		return 0, fmt.Errorf("acquire relay lease: %w", err)
	}
	return fence, nil
}

func checkFence(ctx context.Context, tx *sqlite.Tx, fence int64) error {
	return branchQueue.checkFence(ctx, tx, fence)
}

func (q *queue) checkFence(ctx context.Context, tx *sqlite.Tx, fence int64) error {
	var newest int64
	if err := tx.Get(ctx, "SELECT fence FROM relay_lease WHERE id = ?", []any{q.leaseID}, &newest); err != nil {
		return fmt.Errorf("read lease: %w", err)
	}
	if newest != fence {
		return ErrFenced
	}
	return nil
}

// writeFenced runs unit, or fails with ErrFenced if a newer lease than fence exists.
func (o *Outbox) writeFenced(ctx context.Context, fence int64, unit sqlite.Unit) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if err := o.queue.checkFence(ctx, tx, fence); err != nil {
			return err
		}
		return unit(ctx, tx)
	})
}

// Failed records that a session ended with cause while the given branches had records in flight, and that the next
// session starts at next. It counts a send for each branch's first pending record, but not a failed delivery, because
// an outage is not the record's fault.
func (o *Outbox) Failed(ctx context.Context, fence int64, branches []int64, cause string, next time.Time) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		n, _, err := tx.Exec(ctx, "UPDATE relay_lease SET last_error = ?, next_us = ? WHERE id = ? AND fence = ?",
			cause, next.UnixMicro(), o.queue.leaseID, fence)
		if err != nil {
			return fmt.Errorf("record session failure: %w", err)
		}
		if n == 0 {
			return ErrFenced
		}

		for _, b := range branches {
			err := o.updateProgress(ctx, tx, `SET
					deliveries = deliveries + 1,
					attempt_us = ?1,
					last_error = ?2,
					first_us = COALESCE(first_us, ?1),
					first_error = COALESCE(first_error, ?2)
				WHERE id = ?3 AND shipped < exportable`,
				tx.NowUS, cause, b)
			if err != nil {
				return fmt.Errorf("record unacknowledged send on branch %d: %w", b, err)
			}
		}
		return nil
	})
}

// Connected clears the error and retry time that Failed stored in the lease.
func (o *Outbox) Connected(ctx context.Context, fence int64) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		const query = "UPDATE relay_lease SET last_error = NULL, next_us = NULL WHERE id = ? AND fence = ?"
		n, _, err := tx.Exec(ctx, query, o.queue.leaseID, fence)
		if err == nil && n == 0 {
			err = ErrFenced
		}
		return err
	})
}

// LastFailure returns the cause that Failed has stored, or "" if a session has connected since.
func (o *Outbox) LastFailure(ctx context.Context) (cause string, err error) {
	err = o.store.Get(ctx, "SELECT COALESCE((SELECT last_error FROM relay_lease WHERE id = ?), '')",
		[]any{o.queue.leaseID}, &cause)
	if err != nil {
		return "", fmt.Errorf("read lease: %w", err)
	}
	return cause, nil
}
