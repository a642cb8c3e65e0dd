package inbox

import (
	"cmp"
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// A run consumes its inputs in the order (due_us, id). Some inputs stand for something that happened before they were
// stored, and get a due_us in the past: a late tick, a call's result, an input that has waited for its speculative step,
// and a message that a broker has queued.

const (
	// delayedSQL is true if inbox row i is a timer, or was sent with a delay or a due time.
	delayedSQL = `(
		i.at_us IS NOT NULL OR ` + ReceivedSQL + ` < i.due_us OR i.source = 'timer' AND i.created_branch IS NOT NULL
	)`

	// messageSQL is true if inbox row i came from a broker or is a run's command. A CloudEvent over HTTP counts too.
	messageSQL = `(
		i.topic IS NOT NULL
		OR i.source NOT IN ('cli', 'go', 'http', 'console', 'timer', 'schedule', 'connect', 'call', 'cancel')
	)`

	// firstOverdueSQL is the due time of the first timer of run ?1 that a queued message may pass at steady time ?2. The
	// message passes neither a step that has begun, nor an earlier message that came the same way: from a local run if
	// ?3, and otherwise from outside.
	firstOverdueSQL = `SELECT i.due_us
		FROM inbox i INDEXED BY inbox_pending
		WHERE i.run = ?1 AND i.due_us <= ?2 AND ` + PendingSQL + ` AND ` + delayedSQL + `
			AND i.due_us > COALESCE((
				SELECT i.due_us
				FROM inbox i INDEXED BY inbox_pending
				WHERE i.run = ?1 AND i.due_us <= ?2 AND ` + PendingSQL + ` AND (
					i.id = (SELECT claim_input FROM run WHERE id = ?1)
					OR ` + messageSQL + ` AND NOT ` + delayedSQL + ` AND (i.created_branch IS NOT NULL) = ?3
				)
				ORDER BY i.due_us DESC LIMIT 1
			), -9223372036854775807)
		ORDER BY i.due_us LIMIT 1`
)

// position returns due_us and received_us for a new input of a run. With run 0 the input is unassigned.
func (a *Arrival) position(ctx context.Context, tx *sqlite.Tx, run int64) (dueUS int64, received any, err error) {
	dueUS = a.due(tx)
	switch {
	case a.In > 0, a.awaitsTopic:
		return dueUS, tx.SteadyUS, nil
	case run == 0 || a.AtUS != 0:
		return dueUS, nil, nil
	case a.PositionUS != 0:
		return min(dueUS, a.PositionUS), nil, nil
	case !a.Queued:
		return min(dueUS, cmp.Or(a.assumed().SteadyUS, dueUS)), nil, nil
	}

	err = tx.Get(ctx, "SELECT COALESCE(("+firstOverdueSQL+") - 1, ?2)", []any{run, dueUS, a.CreatedBranch != 0}, &dueUS)
	if err != nil {
		return 0, nil, fmt.Errorf("find the overdue timers of run %s: %w", a.Run, err)
	}
	if dueUS < tx.SteadyUS {
		received = tx.SteadyUS
	}
	return dueUS, received, nil
}
