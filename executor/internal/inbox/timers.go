package inbox

import (
	"context"
	"fmt"
	"math"

	"postrider/internal/sqlite"
)

// TimerBatchSize is the number of timers that one transaction examines.
const TimerBatchSize = 500

// RescheduleTimers gives the pending timers by the wall clock that were not due at steady time since their due time by the wall
// clock as it is now, in bounded transactions, and wakes their runs then. It says how many have another one now.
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
		moved, after = moved+n, next
	}
	return moved, nil
}

// WallTimerDueSQL is the steady time of a timer by the wall clock, ?3 and ?4 being what the two are now. One that was due before
// the wall clock got there is due now; one that was due all the time keeps its place.
const WallTimerDueSQL = "iif(at_us <= ?4, min(due_us, ?3), ?3 + at_us - ?4)"

// rescheduleBatch does that for the first timers after a row, and says after which row the next are.
func rescheduleBatch(ctx context.Context, tx *sqlite.Tx, since, after int64) (moved, next int64, err error) {
	var last, found int64
	err = tx.Get(ctx, `SELECT COALESCE(max(id), 0), count(*) FROM (SELECT id FROM inbox INDEXED BY inbox_at WHERE id > ? AND at_us IS NOT NULL
		AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL ORDER BY id LIMIT ?)`, []any{after, TimerBatchSize}, &last, &found)
	if err != nil {
		return 0, 0, fmt.Errorf("find timers: %w", err)
	}
	if next = last; found < TimerBatchSize {
		next = math.MaxInt64
	}
	// What a run has in hand, also during a pause, was due before since.
	moved, _, err = tx.Exec(ctx, `UPDATE inbox INDEXED BY inbox_at SET due_us = `+WallTimerDueSQL+` WHERE id > ?1 AND id <= ?2 AND at_us IS NOT NULL
		AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL AND due_us > ?5
		AND abs(due_us - `+WallTimerDueSQL+`) > 1000`,
		after, last, tx.SteadyUS, tx.WallUS, since)
	if err != nil {
		return 0, 0, fmt.Errorf("set timers: %w", err)
	}
	if moved == 0 {
		return 0, next, nil
	}
	// Runs that wait for a timer; one in a pause after an error has a claim, and goes on waiting.
	_, _, err = tx.Exec(ctx, `UPDATE run SET wake_us = w.due, status = iif(w.due <= ?3, 'ready', 'waiting'), updated_us = ?4
		FROM (SELECT i.run AS run, (SELECT min(p.due_us) FROM inbox p WHERE p.run = i.run
				AND p.consumed_branch IS NULL AND p.cancelled_branch IS NULL AND p.ended_us IS NULL) AS due
			FROM inbox i INDEXED BY inbox_at WHERE i.id > ?1 AND i.id <= ?2 AND i.at_us IS NOT NULL
				AND i.consumed_branch IS NULL AND i.cancelled_branch IS NULL AND i.ended_us IS NULL GROUP BY i.run) w
		WHERE run.id = w.run AND run.status = 'waiting' AND run.claim_step IS NULL AND run.wake_us <> w.due`,
		after, last, tx.SteadyUS, tx.NowUS)
	if err != nil {
		return 0, 0, fmt.Errorf("wake runs of timers: %w", err)
	}
	return moved, next, nil
}
