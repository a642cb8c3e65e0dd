package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// This file has the part of a unit that makes the real claim of a speculative step, and commits the step with it.

// claimSpeculation claims the next step of s's run, whose input has been stored. If s is that step and is ready, it commits
// the step instead of storing the claim.
func (e *Executor) claimSpeculation(ctx context.Context, tx *sqlite.Tx, s *speculation) error {
	s.reset()
	w := s.worker
	if !s.assumed.isStored() {
		if bound, err := e.bindNewRun(ctx, tx, s); err != nil || !bound {
			return err
		}
	}

	c, err := e.findStep(ctx, tx, w.run)
	if err != nil || c == nil {
		return err
	}

	s.matches = s.isFor(c)
	if s.matches && s.ready {
		return e.commitSpeculation(ctx, tx, s, c)
	}
	s.next = c
	return e.storeClaim(ctx, tx, c, w)
}

// reset forgets the latest run of the unit.
func (s *speculation) reset() {
	s.matches = false
	s.committed = nil
	s.next = nil
}

// bindNewRun gives s's worker the ID of the run that the unit has created. It returns false if the unit has created none.
func (e *Executor) bindNewRun(ctx context.Context, tx *sqlite.Tx, s *speculation) (bound bool, err error) {
	var run int64
	err = tx.Get(ctx, "SELECT run FROM branch WHERE ulid = ?", []any{s.assumed.branch}, &run)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("find the new run %s: %w", s.assumed.name, err)
	}
	return e.moveWorker(s.worker, run), nil
}

// commitSpeculation commits the step of s with the real claim c, which is never stored.
func (e *Executor) commitSpeculation(ctx context.Context, tx *sqlite.Tx, s *speculation, c *claim) (err error) {
	w := s.worker
	e.states.forget(c.run)
	c.unstored = true
	s.committed = s.adopt(c)

	s.next, err = e.commitStep(ctx, tx, s.committed, e.mustYield(w, c) || w.ctx.Err() != nil)
	if s.next != nil {
		s.next.cached = true
	}
	e.noteClaim(w, s.next)
	return err
}

func (s *speculation) mayCommitResult() bool {
	return s.ready && s.result != nil && s.result.IsPlainSuccess() && s.assumed.runMark == 0
}

// commitResult stores the successful result of a call together with its step, and writes each row once, in its final form.
// If anything has happened to the run, it changes nothing and leaves s.committed nil.
func (e *Executor) commitResult(ctx context.Context, tx *sqlite.Tx, s *speculation) error {
	s.reset()
	c, in := s.assumed, *s.assumed.input
	c.input = &in

	var otherDueUS int64
	var isIdle bool
	err := tx.Get(ctx, `SELECT b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes, r.status = 'idle',
			EXISTS (SELECT 1 FROM call WHERE run = r.id AND finished = 0 AND id <> ?),
			COALESCE((SELECT min(due_us) FROM inbox i WHERE i.run = r.id AND `+inbox.PendingSQL+`), ?)
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.claim + 1 = ? AND b.head_id = ? AND b.id = ? AND COALESCE(r.original_name, '') = ?
			AND `+runstate.RestingSQL,
		[]any{s.result.Row, int64(math.MaxInt64), c.run, c.token, c.headID, c.head.Branch, c.originalName},
		&c.head.LSN, &c.head.EventLSN, &c.head.TailID, &c.head.Bytes, &isIdle, &c.hasCalls, &otherDueUS)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check run %s: %w", c.name, err)
	}

	delay, err := e.inputDelay(ctx, tx, &c, &in)
	if err != nil {
		return err
	}
	if delay > 0 || otherDueUS <= in.dueUS {
		return nil
	}

	event, stored, err := s.result.Store(ctx, tx, c.step-1, c.hasCalls)
	if err != nil || !stored {
		return err
	}
	if err := c.appendBeforeStep(ctx, tx, event); err != nil {
		return err
	}
	if in.row, err = inbox.InsertConsumed(ctx, tx, c.run, &s.result.Input, c.head.Branch, c.step); err != nil {
		return err
	}

	s.matches = true
	in.consumed = true
	c.wasIdle = isIdle && otherDueUS == math.MaxInt64
	return e.commitSpeculation(ctx, tx, s, &c)
}

// endSpeculation follows the write of s, which has ended with err.
func (e *Executor) endSpeculation(s *speculation, err error) {
	if err != nil && !errors.Is(err, sqlite.ErrCommitUnknown) {
		s.reset()
	}

	a := s.committed
	if a != nil { // the result of the first call may need the run's name at once
		e.collectSpeculation(s.worker, nil)
	}
	allStarted := s.reserved.end(a != nil, err)
	s.reserved = nil
	s.ready = false

	if err != nil {
		s.reset()
	} else if a != nil {
		e.announceCommit(s.worker.ctx, a.claim, a.plan, allStarted)
		e.countAttempt(a, "ok")
	}
}
