package inbox

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// Router moves due unassigned inputs to their local run or into the outbox. It is not safe for concurrent use.
type Router struct {
	store  *sqlite.Store
	notify func()
	cursor cursor
}

// NewRouter returns a Router that calls notify after it has committed a command to the outbox.
func NewRouter(store *sqlite.Store, notify func()) *Router {
	return &Router{store: store, notify: notify}
}

// RouteBatch gives each due input without a run to where it belongs: to its run here, or, stored in the outbox and retired
// in one transaction, to another node. But for steps and best-effort routes (Forwarder) it is the only way out of the
// inbox: due timers, requeued and received inputs and those whose agent is gone (detach) all come here. more says that
// there may be others.
func (r *Router) RouteBatch(ctx context.Context) (more bool, err error) {
	rows, err := r.cursor.next(ctx, r.store, "NOT "+bestEffortOnly, RouteBatchSize)
	if err != nil || len(rows) == 0 {
		return false, err
	}
	w := outboxTransport{r.notify}
	err = handOver(ctx, r.store, w, rows)
	if sqlite.IsConstraint(err) { // one that the database refuses must not hold up the others
		err = nil
		for i := 0; i < len(rows) && err == nil; i++ {
			if err = handOver(ctx, r.store, w, rows[i:i+1]); sqlite.IsConstraint(err) {
				reason := "cannot be passed on: " + err.Error()
				err = r.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error { return markDead(ctx, tx, rows[i], reason) })
			}
		}
	}
	if err != nil {
		r.cursor = cursor{} // they are still there
	}
	return err == nil && len(rows) == RouteBatchSize, err
}

// assignToRun gives a stray to its run here.
func assignToRun(ctx context.Context, tx *sqlite.Tx, s *unassigned) error {
	run, err := OpenRun(ctx, tx, s.Arrival)
	if errors.Is(err, validate.ErrConflict) {
		return markDead(ctx, tx, s.row, err.Error())
	}
	if err != nil {
		return err
	}
	if _, _, err := tx.Exec(ctx, "UPDATE inbox SET run = ?, next_us = NULL, last_error = NULL WHERE id = ?", run, s.row); err != nil {
		return fmt.Errorf("give input %s to run %s: %w", s.ID, s.Run, err)
	}
	return wake(ctx, tx, run, tx.SteadyUS)
}

// UnassignInputs takes what waits from a run that never had a step and whose agent is at another node now, so that it is passed
// on; false when the run stays.
func UnassignInputs(ctx context.Context, tx *sqlite.Tx, run int64, a Arrival) (bool, error) {
	to, err := resolveRoute(ctx, tx, a)
	if errors.Is(err, validate.ErrNotFound) || err == nil && to.Local() {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_, _, err = tx.Exec(ctx, "UPDATE inbox SET run = NULL WHERE run = ? AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL", run)
	if err == nil {
		_, _, err = tx.Exec(ctx, `UPDATE run SET status = 'idle', wake_us = NULL, claim_step = NULL, claim_input = NULL, attempts = 0, last_error = NULL, updated_us = ?
			WHERE id = ?`, tx.NowUS, run)
	}
	if err != nil {
		return false, fmt.Errorf("take the inputs of run %s: %w", a.Run, err)
	}
	return true, nil
}
