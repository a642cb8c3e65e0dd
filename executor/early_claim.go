package executor

import (
	"context"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
)

// The transaction that stores an input also claims the run, so that an input for an idle run costs two commits instead
// of three. This is only a shortcut: the scheduler starts any run that it passes over.

// dueRunsQuery selects a few due runs of one agent, in the scheduler's order.
const dueRunsQuery = `SELECT id
	FROM run
	WHERE agent = ? AND status IN ('ready', 'waiting') AND wake_us <= ?
	ORDER BY wake_us, id LIMIT 8`

// errEarlyClaim marks an error that occurred after the inputs were stored.
var errEarlyClaim = errors.New("claim with the input")

// WriteAndClaim is Store.Write for a unit that stores inputs. In the same unit it claims runs that are due, and it
// starts their workers after the commit.
func (e *Executor) WriteAndClaim(ctx context.Context, unit sqlite.Unit) error {
	var reserved []*worker
	var claims []*claim // one for each reserved worker; nil if its run has no step to take
	err := e.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		for _, w := range reserved { // the unit is being repeated, and may give its new runs other IDs
			e.removeWorker(w)
		}
		reserved = nil

		if err := unit(ctx, tx); err != nil {
			return err
		}

		if err := e.reserveWorkers(ctx, tx, &reserved); err != nil {
			return fmt.Errorf("%w: %w", errEarlyClaim, err)
		}
		if claims, err = e.claimRuns(ctx, tx, reserved); err != nil {
			return fmt.Errorf("%w: %w", errEarlyClaim, err)
		}
		return nil
	})

	for i, w := range reserved {
		switch {
		case errors.Is(err, sqlite.ErrCommitUnknown):
			go e.runWorker(w, func() { e.releaseRun(w.ctx, w.run) })
		case err == nil && claims[i] != nil:
			go e.runWorker(w, func() { e.takeSteps(w.ctx, w.run, w, claims[i], nil) })
		default:
			e.removeWorker(w)
		}
	}

	if errors.Is(err, errEarlyClaim) { // a damaged run must not block inputs; its own worker reports the error
		err = e.store.Write(ctx, unit)
	}
	if err == nil {
		e.Wake()
	}
	return err
}

// reserveWorkers adds a worker to reserved for each due run that can start now.
func (e *Executor) reserveWorkers(ctx context.Context, tx *sqlite.Tx, reserved *[]*worker) error {
	if !e.mayClaimEarly() {
		return nil
	}

	for name, p := range e.pools {
		if p.outage.current() != "" {
			continue
		}

		runs, err := sqlite.RowIDs(ctx, tx, "list due runs", dueRunsQuery, name, tx.SteadyUS)
		if err != nil {
			return err
		}
		for _, run := range runs {
			if w := e.reserveWorker(run, p); w != nil {
				*reserved = append(*reserved, w)
			}
		}
	}

	return nil
}

// mayClaimEarly reports whether runs may start outside the scheduler. While runs wait for a worker, only the scheduler
// starts them, because it serves the agents in turn.
func (e *Executor) mayClaimEarly() bool {
	for _, p := range e.pools {
		if p.saturated.Load() && p.outage.current() == "" {
			return false
		}
	}
	return !e.diskLow.Load()
}

// reserveWorker returns a new active worker for a run, or nil if the run has one or cannot start.
func (e *Executor) reserveWorker(run int64, p *pool) *worker {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.earlyGroup == nil || e.active[run] != nil || !e.hasCapacity(p) {
		return nil
	}

	w := &worker{run: run, pool: p}
	e.addWorker(w, *e.earlyGroup)
	return w
}

func (e *Executor) claimRuns(ctx context.Context, tx *sqlite.Tx, workers []*worker) (claims []*claim, err error) {
	claims = make([]*claim, len(workers))
	for i, w := range workers {
		if claims[i], err = claimStep(ctx, tx, w.run, e.hosted, e.claimInfo()); err != nil {
			return nil, err
		}
	}
	return claims, nil
}

// allowEarlyClaims sets the group that the workers of early claims join. With nil, no more of them start.
func (e *Executor) allowEarlyClaims(g *workerGroup) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.earlyGroup = g
}
