// Package callorder decides which calls of a run may start.
//
// Column first is set in the unfinished calls that nothing keeps from starting, so that the runner finds them through an
// index. A call is blocked while its run is paused by an operator or has a pending cancellation, and by these unfinished
// calls of its run:
//
//   - an earlier one, if neither is parallel;
//   - an earlier one that is undone;
//   - any that is undone, and is started or uncertain.
//
// A call that waits to start blocks only later ones, so calls never wait for each other in a cycle.
//
// Its tests are in packages executor and runner.
package callorder

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/sqlite"
)

// BlocksSQL is true if the unfinished call b blocks the call c of the same run.
const BlocksSQL = `(
	b.id < c.id AND (b.undone OR b.parallel IS NULL AND c.parallel IS NULL)
	OR b.id > c.id AND b.undone AND (b.status = 'started' OR b.status = 'uncertain'))`

// SuspendedSQL is true if an operator's pause or cancellation suspends the calls of run r.
const SuspendedSQL = "(r.cancel_input IS NOT NULL OR r.hold IS NOT NULL)"

// Tail is what decides whether a new call of a run is blocked.
type Tail struct{ suspended, hasUndone, hasOrdered bool }

// ReadTail reads the Tail of a run. It looks for an ordered call only if ordered is set, because that takes as long as
// the run has parallel ones.
func ReadTail(ctx context.Context, tx *sqlite.Tx, run int64, ordered bool) (t Tail, err error) {
	err = tx.Get(ctx, `SELECT
			`+SuspendedSQL+`,
			EXISTS (SELECT 1 FROM call INDEXED BY call_undone WHERE run = r.id AND finished = 0 AND undone = 1),
			CASE WHEN ? THEN EXISTS (
				SELECT 1 FROM call INDEXED BY call_unfinished WHERE run = r.id AND finished = 0 AND parallel IS NULL
			) ELSE 0 END
		FROM run r
		WHERE r.id = ?`,
		[]any{ordered, run}, &t.suspended, &t.hasUndone, &t.hasOrdered)
	if err != nil {
		return Tail{}, fmt.Errorf("queue the next call of run %d: %w", run, err)
	}
	return t, nil
}

// Append adds a new unfinished call, and returns the value of its column first.
func (t *Tail) Append(parallel bool) (first bool) {
	first = !t.suspended && !t.hasUndone && (parallel || !t.hasOrdered)
	t.hasOrdered = t.hasOrdered || !parallel
	return first
}

// Promote is Reorder after a call that is neither undone nor parallel has finished. In the usual case it reads only the
// run's next call, so that finishing many calls takes linear time. It reports whether it may have unblocked a call.
func Promote(ctx context.Context, tx *sqlite.Tx, run int64) (promoted bool, err error) {
	tail, err := ReadTail(ctx, tx, run, true)
	if err != nil {
		return false, err
	}
	if tail.suspended || !tail.hasOrdered {
		return false, nil
	}
	if tail.hasUndone {
		return true, Reorder(ctx, tx, run)
	}

	_, _, err = tx.Exec(ctx, `UPDATE call SET first = 1, next_us = max(next_us, ?)
		WHERE id = (SELECT id FROM call WHERE run = ? AND finished = 0 AND parallel IS NULL ORDER BY id LIMIT 1)
			AND first = 0`,
		tx.SteadyUS, run)
	if err != nil {
		return false, fmt.Errorf("queue the next call of run %d: %w", run, err)
	}
	return true, nil
}

// queued is an unfinished call with what decides its turn.
type queued struct {
	row                         int64
	parallel, undone, unblocked bool
}

// Reorder blocks and unblocks all unfinished calls of a run. It must follow every change of run.hold and run.cancel_input.
func Reorder(ctx context.Context, tx *sqlite.Tx, run int64) error {
	var list []queued
	var suspended bool
	var lastBlocksAll int64 // row
	err := sqlite.EachRow(ctx, tx, "order the calls of a run",
		`SELECT c.id, c.status, c.parallel IS 1, c.undone, c.first, `+SuspendedSQL+`
		FROM run r
		CROSS JOIN call c INDEXED BY call_unfinished ON c.run = r.id AND c.finished = 0
		WHERE r.id = ?
		ORDER BY c.id`,
		[]any{run},
		func(rows *sql.Rows) error {
			var c queued
			var status string
			err := rows.Scan(&c.row, &status, &c.parallel, &c.undone, &c.unblocked, &suspended)
			mayHaveActed := status == "started" || status == "uncertain"
			if c.undone && mayHaveActed {
				lastBlocksAll = c.row
			}
			list = append(list, c)
			return err
		})
	if err != nil {
		return err
	}

	var afterUndone, afterOrdered bool
	for _, c := range list {
		blocked := suspended || afterUndone || afterOrdered && !c.parallel || c.row < lastBlocksAll
		afterUndone = afterUndone || c.undone
		afterOrdered = afterOrdered || !c.parallel
		if blocked != c.unblocked {
			continue
		}

		_, _, err := tx.Exec(ctx, "UPDATE call SET first = ?1, next_us = iif(?1, max(next_us, ?2), next_us) WHERE id = ?3",
			!blocked, tx.SteadyUS, c.row)
		if err != nil {
			return fmt.Errorf("order the calls of run %d: %w", run, err)
		}
	}
	return nil
}
