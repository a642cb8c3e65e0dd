package retention

import (
	"context"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/internal/delta"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// A low disk never removes a finished run, and the budget keeps it for the deduplication window, so that a repeated start
// finds its name taken. Its last step is reduced to the outcome: the step's input goes, and so do the entries of a
// workflow's journal.

// reducibleSQL joins each finished run r to its last checkpoint c, if that is its only step and is not reduced yet.
const reducibleSQL = `run r
	CROSS JOIN branch b ON b.id = r.live
	CROSS JOIN checkpoint c ON c.id = b.head_id
	WHERE +r.status IN ('done', 'failed')
		AND c.now_delta_us IS NOT NULL
		AND NOT EXISTS (SELECT 1 FROM branch o WHERE o.run = r.id AND o.head_step > max(r.oldest, o.fork_step))`

type lastStep struct {
	run int64
	checkpoint
	outcome []byte // the new state; nil: it stays
}

// reduceFinished reduces a batch of the runs that have finished before the horizon.
func (c *Cleaner) reduceFinished(ctx context.Context) (more bool, err error) {
	p := &c.pass
	left := c.batch()
	steps, err := sqlite.All(ctx, c.store, "list finished runs",
		"SELECT r.id, c.id, c.step FROM "+reducibleSQL+" AND r.id > ? AND b.head_id <= ? ORDER BY r.id LIMIT ?",
		[]any{p.run, c.horizon().checkpoint, left.rows / 4},
		func(s *lastStep) []any { return []any{&s.run, &s.id, &s.step} })
	if sqlite.IsDamage(err) {
		c.warnOfDamage(err)
		p.run += batchRows
		err = c.store.Get(ctx, "SELECT COALESCE(max(id), 0) > ? FROM run", []any{p.run}, &more)
		return more, err
	}
	if err != nil {
		return false, err
	}
	if len(steps) == 0 {
		return false, nil
	}

	for i, s := range steps {
		state, _, err := history.ReadState(ctx, c.store, s.id)
		if err != nil && !history.IsUnreadable(err) {
			return false, fmt.Errorf("read the outcome of run %d: %w", s.run, err)
		}
		if !left.take(int64(len(state))) {
			steps = steps[:i]
			break
		}
		steps[i].outcome = journal.OutcomeOnly(state)
		p.run = s.run
	}

	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, s := range steps {
			if err := s.reduce(ctx, tx); err != nil {
				return fmt.Errorf("reduce run %d to its outcome: %w", s.run, err)
			}
		}
		return nil
	})
	if sqlite.IsDamage(err) {
		c.warnOfDamage(err)
		err = nil
	}

	p.removed += len(steps)
	if err == nil {
		c.budget.Deleted.Reduced += int64(len(steps))
	}
	return true, err
}

// reduce does nothing if the run has been reopened meanwhile. It is the only code that changes a stored state. No worker
// holds that of a finished run.
func (s *lastStep) reduce(ctx context.Context, tx *sqlite.Tx) error {
	n, _, err := tx.Exec(ctx, `UPDATE checkpoint SET now_delta_us = NULL
		WHERE id = ? AND id = (SELECT c.id FROM `+reducibleSQL+` AND r.id = ?)`,
		s.id, s.run)
	if err != nil {
		return err
	}
	if n == 0 { // the run has been reopened
		return nil
	}
	if err := removeStep(ctx, tx, s.id, kindStepInputs); err != nil {
		return err
	}
	if s.outcome == nil {
		return nil
	}

	bases, err := stateBases(ctx, tx, s.id)
	if err != nil {
		return err
	}
	for _, b := range bases[1:] {
		if err := (pendingDelete{run: s.run, kind: kindSteps, row: b.id, low: b.step - 1}).queue(ctx, tx); err != nil {
			return err
		}
	}

	stored := delta.Encode(nil, s.outcome)
	_, _, err = tx.Exec(ctx, "UPDATE checkpoint SET codec = ?, base_id = NULL, state = ? WHERE id = ?",
		int64(stored.Codec), stored.Bytes, s.id)
	return err
}
