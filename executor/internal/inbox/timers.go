package inbox

import (
	"context"
	"fmt"
	"math"

	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// TimerBatchSize is the number of timers that one transaction examines.
const TimerBatchSize = 500

// RescheduleTimers recomputes, from the current wall clock, the due times of pending wall-clock timers that were not
// yet due at steady time since. It works in batches, updates the wake times of the runs, and returns the number of
// timers moved.
func RescheduleTimers(ctx context.Context, store *sqlite.Store, since int64) (moved int64, err error) {
	for after := int64(0); after < math.MaxInt64; {
		var n int64
		next := after
		err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
			n, next, err = rescheduleBatch(ctx, tx, since, after)
			return err
		})
		if err != nil {
			return moved, err
		}
		moved += n
		after = next
	}
	return moved, nil
}

// WallTimerDueSQL is the due time of a wall-clock timer in steady time, given the current steady time ?3 and wall clock
// ?4. A timer that the wall clock has jumped past is due now. A timer that was already due keeps its position.
const WallTimerDueSQL = "iif(at_us <= ?4, min(due_us, ?3), ?3 + at_us - ?4)"

// rescheduleBatch reschedules the first batch of timers after a row. It returns the row to continue after, or
// math.MaxInt64 at the end.
func rescheduleBatch(ctx context.Context, tx *sqlite.Tx, since, after int64) (moved, next int64, err error) {
	var last, found int64
	err = tx.Get(ctx, `SELECT COALESCE(max(id), 0), count(*)
		FROM (
			SELECT id
			FROM inbox INDEXED BY inbox_at
			WHERE id > ?
				AND at_us IS NOT NULL
				AND consumed_branch IS NULL
				AND cancelled_branch IS NULL
				AND ended_us IS NULL
			ORDER BY id LIMIT ?
		)`,
		[]any{after, TimerBatchSize}, &last, &found)
	if err != nil {
		return 0, 0, fmt.Errorf("find timers: %w", err)
	}
	next = last
	if found < TimerBatchSize {
		next = math.MaxInt64
	}

	// A claimed input, even during a retry delay, was due before since and so does not move.
	moved, _, err = tx.Exec(ctx, `UPDATE inbox INDEXED BY inbox_at SET due_us = `+WallTimerDueSQL+`
		WHERE id > ?1
			AND id <= ?2
			AND at_us IS NOT NULL
			AND consumed_branch IS NULL
			AND cancelled_branch IS NULL
			AND ended_us IS NULL
			AND due_us > ?5
			AND due_us <> `+WallTimerDueSQL,
		after, last, tx.SteadyUS, tx.WallUS, since)
	if err != nil {
		return 0, 0, fmt.Errorf("update timers: %w", err)
	}
	if moved == 0 {
		return 0, next, nil
	}

	if err := updateWakeTimes(ctx, tx, after, last); err != nil {
		return 0, 0, fmt.Errorf("wake runs of timers: %w", err)
	}

	return moved, next, nil
}

// updateWakeTimes updates the runs that wait for a timer in the rows (after, last].
func updateWakeTimes(ctx context.Context, tx *sqlite.Tx, after, last int64) error {
	runs, err := sqlite.RowIDs(ctx, tx, "list runs", `SELECT DISTINCT i.run
		FROM inbox i INDEXED BY inbox_at
		WHERE i.id > ? AND i.id <= ? AND i.at_us IS NOT NULL AND i.run IS NOT NULL AND `+PendingSQL,
		after, last)
	if err != nil {
		return err
	}

	for _, run := range runs {
		var dueUS int64
		err := tx.Get(ctx, "SELECT min(i.due_us) FROM inbox i WHERE i.run = ? AND "+PendingSQL, []any{run}, &dueUS)
		if err != nil {
			return err
		}
		if err := runstate.Reschedule(ctx, tx, run, dueUS); err != nil {
			return err
		}
	}
	return nil
}
