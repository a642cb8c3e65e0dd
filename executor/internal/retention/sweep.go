package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Kinds of pending deletes, stored in remains.what.
const (
	// kindSteps deletes checkpoints, with the inputs that their steps consumed or cancelled.
	kindSteps = 1
	// kindAbandonedSteps is like kindSteps, but inputs from another run stay, because that run's rewind must free their
	// IDs.
	kindAbandonedSteps = 2
	kindRecords        = 3
	// kindPinnedRecords deletes records that were kept for one that is still needed; see neededRecordsSQL.
	kindPinnedRecords = 4
	// kindRunInputs deletes the inputs of a removed run, with their IDs and its calls.
	kindRunInputs = 5
	// kindStepInputs deletes only the inputs of steps whose checkpoints stay as bases of later states.
	kindStepInputs = 6
)

// pendingDelete is a row of table remains.
type pendingDelete struct {
	run, kind int64
	row, low  int64

	rows []int64 // rows to delete in this batch
	next int64   // the row to continue from; 0: finished
}

func (d pendingDelete) queue(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO remains (run, what, row, low)
		VALUES (?, ?, ?, ?)
		ON CONFLICT DO UPDATE SET low = min(low, excluded.low)`,
		d.run, d.kind, d.row, d.low)
	if err != nil {
		return fmt.Errorf("queue rows of run %d for deletion: %w", d.run, err)
	}
	return nil
}

// queueRun queues all checkpoints, records and inputs of a run for deletion by Sweep. The caller deletes the run and
// its branches later in the same transaction.
func queueRun(ctx context.Context, tx *sqlite.Tx, run, live, oldest int64) error {
	if err := queueOldestState(ctx, tx, run, live, oldest); err != nil {
		return err
	}
	if err := (pendingDelete{run: run, kind: kindRunInputs, row: run}).queue(ctx, tx); err != nil {
		return err
	}

	for _, q := range []string{
		"UPDATE remains SET what = iif(what = 4, 3, 1) WHERE run = ? AND what IN (2, 4)",
		`INSERT INTO remains (run, what, row, low)
			SELECT b.run, 1, c.id, -1
			FROM branch b
			JOIN checkpoint c ON c.id = b.head_id AND c.branch = b.id
			WHERE b.run = ?
			ON CONFLICT DO UPDATE SET low = -1`,
		`INSERT INTO remains (run, what, row, low)
			SELECT run, 3, tail_id, 0
			FROM branch
			WHERE run = ? AND tail_id > 0
			ON CONFLICT DO UPDATE SET low = 0`,
	} {
		if _, _, err := tx.Exec(ctx, q, run); err != nil {
			return err
		}
	}

	return nil
}

// sweepAll executes one batch of pending deletes. An entry whose rows are on or next to a damaged page cannot be
// executed, and is skipped until the next pass.
func (c *Cleaner) sweepAll(ctx context.Context) (more bool, err error) {
	left := c.batch()
	first, removed, err := sweep(ctx, c.store, c.pass.skipped, math.MaxInt64, left.rows, left)
	if sqlite.IsDamage(err) && first != nil { // any entry of the batch may be the cause, so try the first one alone
		first, removed, err = sweep(ctx, c.store, c.pass.skipped, math.MaxInt64, 1, newBatch(batchRows))
		if sqlite.IsDamage(err) && first != nil {
			c.warnOfDamage(err)
			c.pass.skipped = *first
			return true, nil
		}
	}

	c.pass.removed += removed
	return first != nil && err == nil, err
}

// Sweep executes one batch of pending deletes for the runs with IDs from first to last. worked is false if there were
// none.
func Sweep(ctx context.Context, store *sqlite.Store, first, last int64) (worked bool, removed int, err error) {
	entry, removed, err := sweep(ctx, store, pendingDelete{run: first}, last, batchRows, newBatch(batchRows))
	return entry != nil && err == nil, removed, err
}

// sweep executes up to limit pending deletes that follow after, up to the run with ID last. It returns the first of
// them, even with an error, or nil if there is none.
func sweep(
	ctx context.Context, store *sqlite.Store, after pendingDelete, last int64, limit int, left batch,
) (first *pendingDelete, removed int, err error) {
	var list []*pendingDelete
	err = sqlite.EachRow(ctx, store, "list pending deletes",
		`SELECT run, what, row, low
		FROM remains
		WHERE (run, what, row) > (?, ?, ?) AND run <= ? AND what <> 4
		ORDER BY run, what, row LIMIT ?`,
		[]any{after.run, after.kind, after.row, last, limit},
		func(rows *sql.Rows) error {
			d := &pendingDelete{}
			list = append(list, d)
			return rows.Scan(&d.run, &d.kind, &d.row, &d.low)
		})
	if err != nil {
		return nil, 0, err
	}
	if len(list) == 0 {
		return nil, 0, nil
	}

	for i, d := range list {
		if err := d.read(ctx, store, &left); err != nil {
			return list[0], 0, err
		}
		removed += len(d.rows)
		if d.next != 0 {
			list = list[:i+1]
			break
		}
	}

	return list[0], removed, removeAll(ctx, store, list, true)
}

var (
	// Rows are deleted from newest to oldest, so the rows reached from an indexed row exist as long as it does.
	sweepStepsQuery = `SELECT
			c.id,
			COALESCE(length(c.state), 0)
				+ COALESCE((SELECT length(data) FROM inbox WHERE id = c.input), 0)
				+ COALESCE(
					(
						SELECT sum(length(data))
						FROM inbox
						WHERE cancelled_branch = c.branch AND cancelled_step = c.step
					),
					0
				)
		FROM ` + chain.Steps.Walk("?1", "c.step > ?2 + 1") + `
		WHERE c.step > ?2
		LIMIT ?3`

	sweepRecordsQuery = `SELECT o.id, length(o.data)
		FROM ` + chain.Records.Walk("?1", "o.lsn > ?2 + 1") + `
		WHERE o.lsn > ?2
		LIMIT ?3`

	sweepInputsQuery = `SELECT id, length(data)
		FROM inbox
		WHERE id IN (
			SELECT id
			FROM inbox
			WHERE run = ?1 AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL
			UNION ALL
			SELECT id
			FROM inbox
			WHERE run = ?1 AND outcome IS NOT NULL
			LIMIT ?3
		)`
)

// read chooses the next rows to delete, as many as fit into the batch.
func (d *pendingDelete) read(ctx context.Context, store *sqlite.Store, left *batch) error {
	q := map[int64]string{
		kindSteps:          sweepStepsQuery,
		kindAbandonedSteps: sweepStepsQuery,
		kindStepInputs:     sweepStepsQuery,
		kindRecords:        sweepRecordsQuery,
		kindRunInputs:      sweepInputsQuery,
	}[d.kind]
	return sqlite.EachRow(ctx, store, "list rows to delete", q,
		[]any{d.row, d.low, left.rows + 1},
		func(rows *sql.Rows) error {
			var id, size int64
			if err := rows.Scan(&id, &size); err != nil {
				return err
			}

			switch {
			case d.next != 0:
			case left.take(size):
				d.rows = append(d.rows, id)
			case d.kind == kindRunInputs:
				d.next = d.row
			default:
				d.next = id
			}
			return nil
		})
}

// removeAll executes a batch. It overwrites the rows of a run that an operator has removed, unless the disk has no room
// for those writes.
func removeAll(ctx context.Context, store *sqlite.Store, list []*pendingDelete, mayErase bool) error {
	erased := false
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, d := range list {
			var erase bool
			remove := func() error { return d.remove(ctx, tx) }
			err := tx.Get(ctx, "SELECT ? AND EXISTS (SELECT 1 FROM tombstone WHERE run = ?)", []any{mayErase, d.run}, &erase)
			if err == nil && erase {
				erased = true
				err = sqlite.Erasing(ctx, tx, remove)
			} else if err == nil {
				err = remove()
			}
			if err != nil {
				return fmt.Errorf("delete queued rows of run %d: %w", d.run, err)
			}
		}
		return nil
	})

	if erased && errors.Is(err, sqlite.ErrFull) {
		return removeAll(ctx, store, list, false)
	}
	return err
}

func (d *pendingDelete) remove(ctx context.Context, tx *sqlite.Tx) error {
	for _, id := range d.rows {
		var err error
		switch d.kind {
		case kindRecords:
			err = removeRecord(ctx, tx, id)
		case kindRunInputs:
			_, _, err = tx.Exec(ctx, "DELETE FROM inbox WHERE id = ?", id)
		default:
			err = removeStep(ctx, tx, id, d.kind)
		}
		if err != nil {
			return err
		}
	}

	if d.kind == kindRunInputs && d.next == 0 {
		more, err := removeIDsAndCalls(ctx, tx, d.row)
		if err != nil {
			return err
		}
		if more {
			return nil
		}
	}

	n, _, err := tx.Exec(ctx, "DELETE FROM remains WHERE run = ? AND what = ? AND row = ?", d.run, d.kind, d.row)
	if err != nil {
		return err
	}
	if n == 0 || d.next == 0 { // n == 0: another process ran the same batch
		return nil
	}
	return pendingDelete{run: d.run, kind: d.kind, row: d.next, low: d.low}.queue(ctx, tx)
}

// removeIDsAndCalls deletes a batch of the input IDs and calls of a removed run, and reports whether there may be more.
func removeIDsAndCalls(ctx context.Context, tx *sqlite.Tx, run int64) (more bool, err error) {
	n, _, err := tx.Exec(ctx, `DELETE FROM seen
		WHERE (tenant, run_name, input_id) IN (
			SELECT s.tenant, s.run_name, s.input_id
			FROM tombstone t
			JOIN seen s ON s.tenant = t.tenant AND s.run_name = t.name
			LEFT JOIN inbox i ON i.id = s.input
			WHERE t.run = ? AND `+inbox.FreedIDSQL+`
			LIMIT ?
		)`,
		run, batchRows)
	if err != nil {
		return false, err
	}
	if n == batchRows {
		return true, nil
	}

	n, _, err = tx.Exec(ctx, "DELETE FROM call WHERE id IN (SELECT id FROM call WHERE run = ? LIMIT ?)", run, batchRows)
	return n == batchRows, err
}

// removeStep deletes the inputs that a step consumed or cancelled and, except for kindStepInputs, its checkpoint. A
// redelivered input stays, because it no longer belongs to this step.
func removeStep(ctx context.Context, tx *sqlite.Tx, id, kind int64) error {
	q := "DELETE FROM checkpoint WHERE id = ? RETURNING branch, step, COALESCE(input, 0)"
	if kind == kindStepInputs {
		q = "SELECT branch, step, COALESCE(input, 0) FROM checkpoint WHERE id = ?"
	}

	var branch, step, input int64
	err := tx.Get(ctx, q, []any{id}, &branch, &step, &input)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove step %d of branch %d: %w", step, branch, err)
	}

	if err := removeStepInputs(ctx, tx, kind, branch, step, input); err != nil {
		return fmt.Errorf("remove step %d of branch %d: %w", step, branch, err)
	}
	return nil
}

// removeStepInputs deletes the input that a step consumed, unless that is 0, and those that it cancelled.
func removeStepInputs(ctx context.Context, tx *sqlite.Tx, kind, branch, step, input int64) error {
	if input != 0 && kind == kindAbandonedSteps {
		_, _, err := tx.Exec(ctx, `UPDATE inbox SET
				ended_us = ?4,
				outcome = 'withdrawn',
				reason = 'the step that consumed it was abandoned by a rewind and then pruned'
			WHERE id = ?1
				AND consumed_branch = ?2
				AND consumed_step = ?3
				AND ended_us IS NULL
				AND (SELECT run FROM branch WHERE id = created_branch) <> run
				AND EXISTS (
					SELECT 1
					FROM seen s
					WHERE s.tenant = inbox.tenant
						AND s.run_name = inbox.run_name
						AND s.input_id = inbox.input_id
						AND s.input = inbox.id
				)`,
			input, branch, step, tx.NowUS)
		if err != nil {
			return err
		}
	}

	if input != 0 {
		_, _, err := tx.Exec(ctx, `DELETE FROM inbox
			WHERE id = ? AND consumed_branch = ? AND consumed_step = ? AND ended_us IS NULL`,
			input, branch, step)
		if err != nil {
			return err
		}
	}

	_, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE cancelled_branch = ? AND cancelled_step = ?", branch, step)
	return err
}
