package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// Upcoming describes the input of a run's next step. It is zero if that step has none.
type Upcoming struct {
	Row   int64
	DueUS int64
	// Topic is set only if a subscription rule has matched the input, and the input has not been requeued.
	Topic  string
	Type   string
	Urgent bool // a timer, a delayed input, a tick or a cancellation
}

const upcomingSQL = `SELECT i.id, i.due_us, COALESCE(i.topic, ''), i.type, i.id IS r.cancel_input OR ` + TimerSQL + `
	FROM run r
	JOIN branch b ON b.id = r.live
	JOIN checkpoint c ON c.id = b.head_id
	JOIN inbox i ON i.id = COALESCE(r.cancel_input, (
		SELECT i.id
		FROM inbox i INDEXED BY inbox_pending
		WHERE i.run = r.id AND c.next <> 'continue' AND ` + PendingSQL + `
		ORDER BY i.due_us, i.id LIMIT 1
	))
	WHERE r.id = ?2`

// ReadUpcoming looks at a run's next input without claiming it. The claim may still skip that input.
func ReadUpcoming(ctx context.Context, store *sqlite.Store, run int64) (u Upcoming, err error) {
	err = store.Get(ctx, upcomingSQL, []any{store.SteadyUS(), run}, &u.Row, &u.DueUS, &u.Topic, &u.Type, &u.Urgent)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return u, fmt.Errorf("read the next input of run %d: %w", run, err)
	}
	return u, nil
}

// FirstDueTimer returns the row of a run's first due timer, delayed input or tick from a steady time on, or 0.
func FirstDueTimer(ctx context.Context, store *sqlite.Store, run, fromUS int64) (row int64, err error) {
	err = store.Get(ctx, `SELECT i.id
		FROM inbox i INDEXED BY inbox_pending
		WHERE i.run = ?2 AND i.due_us BETWEEN ?3 AND ?1 AND `+PendingSQL+` AND `+TimerSQL+`
		ORDER BY i.due_us, i.id LIMIT 1`,
		[]any{store.SteadyUS(), run, fromUS}, &row)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("find a due timer of run %d: %w", run, err)
	}
	return row, nil
}

// Stalled selects the messages of a run on one topic that are ahead of a pending timer.
type Stalled struct {
	Run, Timer int64
	Topic      string
	Only       int64 // the row of a single message; 0: all
}

// RefuseAhead makes dead letters of a batch of stalled messages, and returns their number. It does nothing if the run is
// paused or has a step in flight.
func RefuseAhead(ctx context.Context, tx *sqlite.Tx, s Stalled, reason string) (int, error) {
	rows, err := sqlite.RowIDs(ctx, tx, "find the messages ahead of a timer", `SELECT i.id
		FROM inbox i INDEXED BY inbox_pending
		WHERE i.run = (SELECT id FROM run WHERE id = ?1 AND status IN ('ready', 'waiting'))
			AND (i.due_us, i.id) < (SELECT i.due_us, i.id FROM inbox i WHERE i.id = ?2 AND `+PendingSQL+`)
			AND i.topic = ?3 AND ?5 IN (0, i.id)
			AND `+PendingSQL+`
		ORDER BY i.due_us, i.id LIMIT ?4`,
		s.Run, s.Timer, s.Topic, skipBatchSize, s.Only)
	if err != nil {
		return 0, err
	}

	for _, row := range rows {
		if err := Refuse(ctx, tx, row, runstate.Failure{Reason: reason}, reason, true); err != nil {
			return 0, err
		}
		if err := runstate.Withdraw(ctx, tx, s.Run, row); err != nil {
			return 0, err
		}
	}
	return len(rows), nil
}
