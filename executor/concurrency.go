package executor

import (
	"context"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// A run of a workflow with a concurrency limit needs a place from its start to its end. Every claim passes through
// nextWork, and so through admit. Such a workflow has no speculative steps, because they would precede that check.

// isLimited reports whether an agent has a concurrency limit.
func (e *Executor) isLimited(name string) bool { return e.declaredBy(name).Concurrency > 0 }

// admit reports whether c's run may continue, and otherwise queues it. hasStep says that a step is due.
func (e *Executor) admit(ctx context.Context, tx *sqlite.Tx, c *claim, hasStep bool) (bool, error) {
	holds, err := runstate.HoldsPlace(ctx, tx, c.run)
	if err != nil {
		return false, err
	}
	if holds && hasStep {
		return true, nil
	}

	started, err := hasStarted(ctx, tx, c.headID, c.state)
	if err != nil {
		return false, err
	}
	var start int64
	if !started {
		if start, err = runstate.DueStart(ctx, tx, c.run); err != nil {
			return false, err
		}
	}

	switch {
	case !started && start == 0: // the start has not come yet, or was refused, dropped or rewound
		return true, e.freePlace(ctx, tx, c.run)
	case holds, c.cancelled && !started: // that cancellation ends the run in one step
		return true, nil
	case c.cancelled: // an operator has revived the run, and its undo list must not wait
		return true, runstate.TakePlace(ctx, tx, c.run, c.agent)
	}

	if err := runstate.RequestPlace(ctx, tx, c.run, c.agent, start); err != nil {
		return false, err
	}
	tx.AfterCommit(e.wakeScheduler.Signal) // earlier runs may have got places
	return runstate.HoldsPlace(ctx, tx, c.run)
}

// leavePlace follows the step with which a run of a limited workflow has ended.
func (e *Executor) leavePlace(ctx context.Context, tx *sqlite.Tx, c *claim) error {
	if err := e.freePlace(ctx, tx, c.run); err != nil {
		return err
	}
	if !c.cancelled {
		return nil
	}

	started, err := hasStarted(ctx, tx, c.headID, c.state)
	if err != nil {
		return err
	}
	if started {
		return nil
	}
	return inbox.DropQueue(ctx, tx, c.run, "the run was cancelled before it started")
}

func (e *Executor) freePlace(ctx context.Context, tx *sqlite.Tx, run int64) error {
	freed, err := runstate.FreePlace(ctx, tx, run)
	if freed {
		tx.AfterCommit(e.wakeScheduler.Signal)
	}
	return err
}

// hasStarted reports whether a workflow has taken its start. state is that of the checkpoint head, or nil if it has not been
// read. A damaged state counts as started.
func hasStarted(ctx context.Context, tx *sqlite.Tx, head int64, state []byte) (_ bool, err error) {
	if state == nil {
		state, _, err = history.ReadState(ctx, tx, head)
	}
	if history.IsUnreadable(err) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read whether a workflow has started: %w", err)
	}
	return journal.HasStarted(state), nil
}

// registerConcurrency stores the concurrency limits, and applies them to the unfinished runs.
func (e *Executor) registerConcurrency(ctx context.Context, tx *sqlite.Tx) error {
	type storedLimit struct {
		agent string
		limit int
	}
	stored, err := sqlite.All(ctx, tx, "read concurrency limits", "SELECT name, COALESCE(concurrency, 0) FROM agent", nil,
		func(s *storedLimit) []any { return []any{&s.agent, &s.limit} })
	if err != nil {
		return err
	}

	for _, old := range stored {
		limit := e.declaredBy(old.agent).Concurrency
		if limit == old.limit {
			continue
		}

		_, _, err := tx.Exec(ctx, "UPDATE agent SET concurrency = ? WHERE name = ?", sqlite.NullIfZero(int64(limit)), old.agent)
		if err != nil {
			return fmt.Errorf("register the concurrency of agent %s: %w", old.agent, err)
		}
		if old.limit == 0 {
			if err := placeStartedRuns(ctx, tx, old.agent); err != nil {
				return err
			}
		}
	}
	return runstate.ApplyLimits(ctx, tx)
}

// placeStartedRuns gives a place to each run that has started before its workflow had a limit.
func placeStartedRuns(ctx context.Context, tx *sqlite.Tx, agent string) error {
	type unfinished struct{ run, head int64 }
	runs, err := sqlite.All(ctx, tx, "list unfinished runs", `SELECT r.id, b.head_id
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.agent = ? AND r.status NOT IN ('done', 'failed') AND b.head_step > 0`,
		[]any{agent}, func(u *unfinished) []any { return []any{&u.run, &u.head} })
	if err != nil {
		return err
	}

	for _, u := range runs {
		started, err := hasStarted(ctx, tx, u.head, nil)
		if err != nil {
			return err
		}
		if !started {
			continue
		}
		if err := runstate.TakePlace(ctx, tx, u.run, agent); err != nil {
			return err
		}
	}
	return nil
}
