package inbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// Router moves due unassigned inputs to their local run or into the outbox. It is not safe for concurrent use.
type Router struct {
	store  *sqlite.Store
	notify func()
	cursor cursor

	nextExpiryUS int64 // steady time at which the next waiting command expires
	idleCommit   int64 // sqlite.KnownCommit when releaseBatch last found nothing
}

// NewRouter returns a Router that calls notify after it has committed a command to the outbox.
func NewRouter(store *sqlite.Store, notify func()) *Router {
	return &Router{store: store, notify: notify}
}

// RouteBatch assigns a batch of due unassigned inputs to their local runs or hands them over through the outbox. It
// reports whether there may be more. Apart from steps and the Forwarder, only RouteBatch takes inputs out of the inbox:
// it handles due timers, requeued and received inputs, and those released by UnassignInputs.
// It also releases and expires the commands that wait for a predecessor.
func (r *Router) RouteBatch(ctx context.Context) (more bool, err error) {
	released, releaseErr := r.releaseBatch(ctx)
	more, err = r.routeDue(ctx)
	return more || released, errors.Join(releaseErr, err)
}

func (r *Router) routeDue(ctx context.Context) (more bool, err error) {
	rows, err := r.cursor.next(ctx, r.store, "NOT "+bestEffortOnly, RouteBatchSize)
	if err != nil {
		return false, err
	}
	if len(rows) == 0 {
		return false, nil
	}

	tr := outboxTransport{r.notify}
	err = handOver(ctx, r.store, tr, rows)
	if sqlite.IsConstraint(err) {
		err = r.routeEach(ctx, tr, rows)
	}
	if err != nil {
		r.cursor = cursor{} // rescan the failed batch
		return false, err
	}

	return len(rows) == RouteBatchSize, nil
}

// routeEach routes inputs one by one, so that an input which violates a constraint does not block the others.
func (r *Router) routeEach(ctx context.Context, tr transport, rows []int64) error {
	for i := range rows {
		err := handOver(ctx, r.store, tr, rows[i:i+1])
		if sqlite.IsConstraint(err) {
			cause := fmt.Errorf("cannot be routed: %w", err)
			err = r.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
				return MarkDead(ctx, tx, rows[i], cause)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Delay returns how long RouteBatch will find nothing, unless something is committed. It is at most zero while an input
// is due.
func (r *Router) Delay() time.Duration {
	return min(r.cursor.delay(r.store), r.store.Until(r.nextExpiryUS))
}

// assignToRun attaches an unassigned input to its local run. It applies the cancellation of a child instead.
func assignToRun(ctx context.Context, tx *sqlite.Tx, in *unassigned) error {
	if c := parseChildCancel(in.Arrival); c != nil {
		if _, err := c.apply(ctx, tx); err != nil {
			return err
		}
		return discard(ctx, tx, 0, in.row, inputstate.Reason{Text: appliedByNode})
	}

	run, err := OpenRun(ctx, tx, in.Arrival)
	if errors.Is(err, validate.ErrConflict) {
		return MarkDead(ctx, tx, in.row, err)
	}
	if err != nil {
		return err
	}

	if err := inputstate.Assign(ctx, tx, in.row, run); err != nil {
		return err
	}
	return runstate.Wake(ctx, tx, run, tx.SteadyUS)
}

// UnassignInputs detaches the pending inputs from a run that has no step and whose agent has moved to another node, so
// that they are handed over. It returns false if the run stays here.
func UnassignInputs(ctx context.Context, tx *sqlite.Tx, run int64, a Arrival) (bool, error) {
	to, err := resolveRoute(ctx, tx, a)
	if errors.Is(err, validate.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if to.Local() {
		return false, nil
	}

	if err := inputstate.Unassign(ctx, tx, run); err != nil {
		return false, err
	}
	return true, runstate.HandOver(ctx, tx, run)
}
