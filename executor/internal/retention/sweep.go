package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// The kinds of entries in table remains.
const (
	kindSteps          = 1 // with the inputs that they consumed or cancelled
	kindAbandonedSteps = 2 // the same; but a step of another run may still be rewound that created such an input, and frees its id then
	kindRecords        = 3
	kindPinnedRecords  = 4 // records that wait for a dead letter
	kindRunInputs      = 5 // inputs of a removed run, and ids that stand for them
	kindStepInputs     = 6 // those of steps that stay since later states are stored upon theirs
)

// pendingDelete is a row of table remains.
type pendingDelete struct {
	run, kind int64
	row, low  int64

	rows []int64 // that go now
	next int64   // the row where it goes on; 0: this is all
}

func (t pendingDelete) queue(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO remains (run, what, row, low) VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE SET low = min(low, excluded.low)", t.run, t.kind, t.row, t.low)
	if err != nil {
		return fmt.Errorf("note what is left of run %d: %w", t.run, err)
	}
	return nil
}

// Sweep removes one transaction's worth of what is left of the runs from first to last; worked is false when there was nothing.
func Sweep(ctx context.Context, store *sqlite.Store, first, last int64) (worked bool, removed int, err error) {
	var list []*pendingDelete
	err = sqlite.EachRow(ctx, store, "list what is left of runs", "SELECT run, what, row, low FROM remains WHERE run >= ? AND run <= ? AND what <> 4 ORDER BY run, what, row LIMIT ?",
		[]any{first, last, batchRows}, func(rows *sql.Rows) error {
			t := &pendingDelete{}
			list = append(list, t)
			return rows.Scan(&t.run, &t.kind, &t.row, &t.low)
		})
	if err != nil || len(list) == 0 {
		return false, 0, err
	}
	left := fullBudget
	for i, t := range list {
		if err := t.read(ctx, store, &left); err != nil {
			return false, 0, err
		}
		removed += len(t.rows)
		if t.next != 0 {
			list = list[:i+1]
			break
		}
	}
	err = store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, t := range list {
			if err := t.remove(ctx, tx); err != nil {
				return fmt.Errorf("remove what is left of run %d: %w", t.run, err)
			}
		}
		return nil
	})
	return err == nil, removed, err
}

const (
	// From the newest to the oldest: what is found from a mark is there as long as the mark is.
	remainingSteps = `WITH RECURSIVE walk (id, prev_id, step) AS (SELECT id, prev_id, step FROM checkpoint WHERE id = ?1 AND step > ?2
		UNION ALL SELECT c.id, c.prev_id, c.step FROM walk w JOIN checkpoint c ON c.id = w.prev_id WHERE c.step > ?2)
		SELECT c.id, COALESCE(length(c.state), 0) + COALESCE((SELECT length(data) FROM inbox WHERE id = c.input), 0)
			+ COALESCE((SELECT sum(length(data)) FROM inbox WHERE cancelled_branch = c.branch AND cancelled_step = c.step), 0) FROM walk w CROSS JOIN checkpoint c ON c.id = w.id LIMIT ?3`
	remainingRecords = `WITH RECURSIVE walk (id, prev_id, lsn) AS (SELECT id, prev_id, lsn FROM outbox WHERE id = ?1 AND lsn > ?2
		UNION ALL SELECT o.id, o.prev_id, o.lsn FROM walk w JOIN outbox o ON o.id = w.prev_id WHERE o.lsn > ?2)
		SELECT o.id, length(o.data) FROM walk w CROSS JOIN outbox o ON o.id = w.id LIMIT ?3`
	remainingInputs = `SELECT id, length(data) FROM inbox WHERE id IN (
		SELECT id FROM inbox WHERE run = ?1 AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL
		UNION ALL SELECT id FROM inbox WHERE run = ?1 AND outcome IS NOT NULL LIMIT ?3)`
)

// read chooses the next rows of an entry.
func (t *pendingDelete) read(ctx context.Context, store *sqlite.Store, left *budget) error {
	q := map[int64]string{kindSteps: remainingSteps, kindAbandonedSteps: remainingSteps, kindStepInputs: remainingSteps, kindRecords: remainingRecords, kindRunInputs: remainingInputs}[t.kind]
	return sqlite.EachRow(ctx, store, "list what is left of a run", q, []any{t.row, t.low, left.rows + 1}, func(rows *sql.Rows) error {
		var id, size int64
		if err := rows.Scan(&id, &size); err != nil {
			return err
		}
		switch {
		case t.next != 0:
		case left.take(size):
			t.rows = append(t.rows, id)
		case t.kind == kindRunInputs:
			t.next = t.row
		default:
			t.next = id
		}
		return nil
	})
}

func (t *pendingDelete) remove(ctx context.Context, tx *sqlite.Tx) error {
	for _, id := range t.rows {
		var err error
		switch t.kind {
		case kindRecords:
			err = removeRecord(ctx, tx, id)
		case kindRunInputs:
			_, _, err = tx.Exec(ctx, "DELETE FROM inbox WHERE id = ?", id)
		default:
			err = removeStep(ctx, tx, id, t.kind)
		}
		if err != nil {
			return err
		}
	}
	if t.kind == kindRunInputs && t.next == 0 {
		n, _, err := tx.Exec(ctx, `DELETE FROM seen WHERE (tenant, run_name, input_id) IN (
			SELECT s.tenant, s.run_name, s.input_id FROM tombstone t JOIN seen s ON s.tenant = t.tenant AND s.run_name = t.name LEFT JOIN inbox i ON i.id = s.input
			WHERE t.run = ? AND `+inbox.FreedIDSQL+` LIMIT ?)`, t.row, batchRows)
		if err != nil || n == batchRows {
			return err // there may be more
		}
	}
	n, _, err := tx.Exec(ctx, "DELETE FROM remains WHERE run = ? AND what = ? AND row = ?", t.run, t.kind, t.row)
	if err != nil || n == 0 || t.next == 0 { // n = 0: another process did the same
		return err
	}
	return pendingDelete{run: t.run, kind: t.kind, row: t.next, low: t.low}.queue(ctx, tx)
}

// removeStep removes a checkpoint, unless only its inputs go, with those that its step consumed or cancelled. One that was
// given again belongs to another step by now.
func removeStep(ctx context.Context, tx *sqlite.Tx, id, what int64) error {
	q := "DELETE FROM checkpoint WHERE id = ? RETURNING branch, step, COALESCE(input, 0)"
	if what == kindStepInputs {
		q = "SELECT branch, step, COALESCE(input, 0) FROM checkpoint WHERE id = ?"
	}
	var branch, step, input int64
	err := tx.Get(ctx, q, []any{id}, &branch, &step, &input)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err == nil && input != 0 && what == kindAbandonedSteps {
		_, _, err = tx.Exec(ctx, `UPDATE inbox SET ended_us = ?4, outcome = 'withdrawn', reason = 'the step that consumed it was taken back, and is no longer kept'
			WHERE id = ?1 AND consumed_branch = ?2 AND consumed_step = ?3 AND ended_us IS NULL AND (SELECT run FROM branch WHERE id = created_branch) <> run
			AND EXISTS (SELECT 1 FROM seen s WHERE s.tenant = inbox.tenant AND s.run_name = inbox.run_name AND s.input_id = inbox.input_id AND s.input = inbox.id)`,
			input, branch, step, tx.NowUS)
	}
	if err == nil && input != 0 {
		_, _, err = tx.Exec(ctx, "DELETE FROM inbox WHERE id = ? AND consumed_branch = ? AND consumed_step = ? AND ended_us IS NULL", input, branch, step)
	}
	if err == nil {
		_, _, err = tx.Exec(ctx, "DELETE FROM inbox WHERE cancelled_branch = ? AND cancelled_step = ?", branch, step)
	}
	if err != nil {
		return fmt.Errorf("remove step %d of branch %d: %w", step, branch, err)
	}
	return nil
}

// QueueRun queues all checkpoints, records and inputs of a run for deletion by Sweep. The caller deletes the run and its
// branches later in the same transaction. live and oldest are the run's columns of those names.
func QueueRun(ctx context.Context, tx *sqlite.Tx, run, live, oldest int64) error {
	// The bases of the oldest state are queued one by one, because no prev_id leads to them.
	var branch, last, child, shipped int64
	err := tx.Get(ctx, stepBranchQuery, []any{live, oldest}, &branch, &last, &child, &shipped)
	var own, chain []checkpoint
	if err == nil {
		own, err = ownSteps(ctx, tx, branch, oldest, oldest)
	}
	if err == nil && len(own) > 0 {
		chain, err = stateBases(ctx, tx, own[0].id)
	}
	for i := 0; i < len(chain) && err == nil; i++ {
		err = pendingDelete{run: run, kind: kindSteps, row: chain[i].id, low: chain[i].step - 1}.queue(ctx, tx)
	}
	if err == nil {
		err = pendingDelete{run: run, kind: kindRunInputs, row: run}.queue(ctx, tx)
	}
	if err != nil {
		return err
	}
	for _, q := range []string{
		"UPDATE remains SET what = iif(what = 4, 3, 1) WHERE run = ? AND what IN (2, 4)",
		`INSERT INTO remains (run, what, row, low) SELECT b.run, 1, c.id, -1 FROM branch b JOIN checkpoint c ON c.id = b.head_id AND c.branch = b.id WHERE b.run = ?
			ON CONFLICT DO UPDATE SET low = -1`,
		"INSERT INTO remains (run, what, row, low) SELECT run, 3, tail_id, 0 FROM branch WHERE run = ? AND tail_id > 0 ON CONFLICT DO UPDATE SET low = 0",
	} {
		if _, _, err := tx.Exec(ctx, q, run); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cleaner) sweepAll(ctx context.Context) (more bool, err error) {
	worked, removed, err := Sweep(ctx, c.store, 0, math.MaxInt64)
	c.pass.removed += removed
	return worked, err
}
