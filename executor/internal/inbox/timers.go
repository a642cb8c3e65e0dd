package inbox

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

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

const (
	// wallDueSQL is the time of a wall-clock timer in steady time, given the current steady time ?3 and wall clock ?4. It
	// is in the past if the clock has jumped over the timer.
	wallDueSQL = "(?3 + at_us - ?4)"

	// movingSQL selects the timers in the rows (?1, ?2] that are to be rescheduled. A claimed input, even during a retry
	// delay, was due by ?5 and so does not move. Neither does an input whose time had passed when it arrived.
	movingSQL = `i.id > ?1 AND i.id <= ?2 AND at_us IS NOT NULL AND ` + PendingSQL + `
		AND due_us > ?5
		AND due_us <> ` + wallDueSQL + `
		AND (due_us > ?3 OR at_us > min(arrived_us, ?4))`
)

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

	args := []any{after, last, tx.SteadyUS, tx.WallUS, since}
	if err := keepDueInputsAhead(ctx, tx, since, args); err != nil {
		return 0, 0, fmt.Errorf("keep the order of due inputs: %w", err)
	}

	moved, _, err = tx.Exec(ctx, "UPDATE inbox AS i INDEXED BY inbox_at SET due_us = "+wallDueSQL+" WHERE "+movingSQL, args...)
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

// keepDueInputsAhead moves the inputs that were due before a jump of the clock back, just far enough to precede the timers
// that it has jumped over. args are those of movingSQL.
func keepDueInputsAhead(ctx context.Context, tx *sqlite.Tx, since int64, args []any) error {
	type timer struct{ run, atUS int64 }
	jumped, err := sqlite.All(ctx, tx, "", `SELECT run, at_us
		FROM inbox i INDEXED BY inbox_at
		WHERE `+movingSQL+` AND at_us <= ?4 AND run IS NOT NULL`,
		args, func(t *timer) []any { return []any{&t.run, &t.atUS} })
	if err != nil {
		return err
	}

	slices.SortFunc(jumped, func(a, b timer) int { return cmp.Or(cmp.Compare(a.run, b.run), cmp.Compare(a.atUS, b.atUS)) })
	first := slices.CompactFunc(jumped, func(a, b timer) bool { return a.run == b.run })

	const wasDue = "run = ?1 AND due_us <= ?5 AND arrived_us < ?2 AND due_us IS NOT " + wallDueSQL + " AND " + PendingSQL
	for _, t := range first {
		_, _, err := tx.Exec(ctx, `UPDATE inbox AS i SET
				received_us = iif(received_us < due_us, received_us - back.us, `+ReceivedSQL+`),
				due_us = due_us - back.us
			FROM (SELECT max(due_us) - (?3 + ?2 - ?4) + 1 AS us FROM inbox i WHERE `+wasDue+`) back
			WHERE back.us > 0 AND `+wasDue,
			t.run, t.atUS, tx.SteadyUS, tx.WallUS, since)
		if err != nil {
			return err
		}
	}
	return nil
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

// WakeAfterRevision recomputes the wake times of the waiting runs, unless that was done since the last revision of a
// downtime. Until then a run may wake at the wrong time, but it takes no step that is not due.
func WakeAfterRevision(ctx context.Context, store *sqlite.Store) error {
	return store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		n, _, err := tx.Exec(ctx, "UPDATE revision SET woken = 1 WHERE woken = 0")
		if err != nil {
			return err
		}
		if n == 0 {
			return nil
		}
		return runstate.RescheduleAll(ctx, tx, math.MaxInt64)
	})
}

// WakeAfterClockWait wakes the runs whose first input has waited for the clock.
func WakeAfterClockWait(ctx context.Context, store *sqlite.Store) error {
	return store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		return runstate.RescheduleAll(ctx, tx, tx.Downtime().WaitEndUS())
	})
}
