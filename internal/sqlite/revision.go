package sqlite

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// revision is a row of table revision.
type revision struct {
	id, shiftUS, startUS int64
	lastRows
}

func readRevisions(ctx context.Context, from Querier) ([]revision, error) {
	return All(ctx, from, "read the revisions of downtimes",
		"SELECT id, shift_us, start_us, input, record FROM revision ORDER BY id", nil,
		func(r *revision) []any { return []any{&r.id, &r.shiftUS, &r.startUS, &r.Input, &r.Record} })
}

// storeEstimate stores the change of the estimate from last to the current transaction, and the revision if shiftUS is not 0.
// It runs before the transaction's next unit, so no unit of any process sees a corrected clock with unrevised work.
func (w *writer) storeEstimate(ctx context.Context, last clockState, shiftUS int64) error {
	tx, now := w.tx, &w.tx.clock
	if shiftUS != 0 {
		r := revision{last.estimate.Revision + 1, shiftUS, last.estimate.StartUS, last.estimate.lastRows}
		_, _, err := tx.Exec(ctx, "INSERT INTO revision (id, shift_us, start_us, input, record) VALUES (?, ?, ?, ?, ?)",
			r.id, r.shiftUS, r.startUS, r.Input, r.Record)
		if err == nil {
			err = w.revise(ctx, r)
		}
		if err == nil {
			now.revisions, err = readRevisions(ctx, tx)
		}
		if err != nil {
			return fmt.Errorf("revise the downtime: %w", err)
		}
		now.estimate.Revision = r.id
	}

	if e := &now.estimate; now.boot != last.boot {
		err := tx.Get(ctx, `SELECT
				COALESCE(max(seq) FILTER (WHERE name = 'inbox'), 0),
				COALESCE(max(seq) FILTER (WHERE name = 'call'), 0),
				COALESCE(max(seq) FILTER (WHERE name = 'outbox'), 0)
			FROM sqlite_sequence`, nil, &e.Input, &e.Call, &e.Record)
		if err != nil {
			return fmt.Errorf("find the work from earlier boots: %w", err)
		}
	}

	text, err := json.Marshal(now.estimate)
	if err == nil {
		_, _, err = tx.Exec(ctx, "UPDATE meta SET downtime = ? WHERE id = 1", string(text))
	}
	return err
}

// The statements of a revision have these parameters: ?1 its ID, ?2 the shift, ?3 the start of the boot, ?4 and ?5 the last
// input and call before it, ?6 the steady time, ?7 the wall clock's offset from that, and ?8 the last record or a given input.
const (
	pendingInput = "consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL"

	// An input that waits for a predecessor is never due. A wall-clock timer follows the clock until it is due.
	revisedDue = "CASE WHEN due_us >= 1 << 62 THEN due_us WHEN at_us IS NOT NULL AND due_us > ?6 THEN at_us - ?7 ELSE due_us - ?2 END"

	reviseInput = `SET due_us = ` + revisedDue + `,
			received_us = received_us - ?2,
			expires_us = max(1, expires_us - ?2),
			revision = ?1
		WHERE id <= ?4 AND COALESCE(revision, 0) < ?1`
)

func (r revision) args(tx *Tx, row int64) []any {
	return []any{r.id, r.shiftUS, r.startUS, r.Input, r.Call, tx.SteadyUS, tx.WallUS - tx.SteadyUS, row}
}

// revisionStatements move the unfinished work from earlier boots. Their cost does not depend on the size of the history,
// because a machine without a clock battery needs them at every boot.
var revisionStatements = [...]string{
	// A new input that was placed among the old ones moves with them.
	`UPDATE inbox INDEXED BY inbox_pending SET due_us = min(due_us - ?2, COALESCE(received_us, ?3))
	WHERE id > ?4 AND due_us < ?3 AND at_us IS NULL AND ` + pendingInput,

	// Any other stays ahead of the timers that become overdue: it may have waited at the broker since before they were due.
	`UPDATE inbox SET received_us = COALESCE(received_us, due_us), due_us = q.next_moved - 1
	FROM (
		SELECT id, min(iif(id <= ?4 OR at_us IS NOT NULL AND due_us > ?6, ` + revisedDue + `, NULL))
			OVER (PARTITION BY run ORDER BY due_us DESC, id DESC) AS next_moved
		FROM inbox INDEXED BY inbox_pending
		WHERE run IN (SELECT run FROM inbox INDEXED BY inbox_pending WHERE id > ?4 AND due_us <= ?6 AND ` + pendingInput + `)
			AND due_us >= ?3 AND ` + pendingInput + `
	) q
	WHERE inbox.id = q.id
		AND q.id > ?4
		AND q.next_moved <= due_us
		AND due_us <= ?6
		AND COALESCE(received_us, due_us) >= due_us`,

	"UPDATE inbox INDEXED BY inbox_pending " + reviseInput + " AND " + pendingInput,
	`UPDATE inbox INDEXED BY inbox_at SET due_us = at_us - ?7
	WHERE id > ?4 AND at_us IS NOT NULL AND due_us > ?6 AND ` + pendingInput,
	"UPDATE waiting_command SET expires_us = max(1, expires_us - ?2) WHERE expires_us IS NOT NULL AND input <= ?4",
	`UPDATE call INDEXED BY call_unfinished SET expires_us = max(1, expires_us - ?2)
	WHERE finished = 0 AND id <= ?5 AND expires_us IS NOT NULL`,
	"UPDATE command_order SET expires_us = max(1, expires_us - ?2) WHERE expires_us IS NOT NULL AND n <= ?8",
	`UPDATE schedule SET last_us = min(last_us - ?2, ?3)
	WHERE spec LIKE '%@every%' AND (last_us < ?3 OR last_us = ?3 AND input <= ?4)`,
	"UPDATE meta SET restored_us = max(1, restored_us - ?2) WHERE restored_us <> 0 AND restored_us < ?3",
}

// revise runs the statements of a revision. One that has met a damaged page is left out from then on, because it would
// fail every transaction.
func (w *writer) revise(ctx context.Context, r revision) error {
	for i, statement := range revisionStatements {
		if w.unrevisable[i] {
			continue
		}

		_, _, err := w.tx.Exec(ctx, statement, r.args(w.tx, r.Record)...)
		if IsDamage(err) {
			w.unrevisable[i] = true
			w.log.Error("some work keeps its estimated times, because the database is damaged", "err", err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ReviseInput applies the revisions that an input has missed while it was not pending. Call it before making the input
// pending again.
func (tx *Tx) ReviseInput(ctx context.Context, row int64) error {
	for _, r := range tx.clock.revisions {
		if row > r.Input {
			continue
		}
		if _, _, err := tx.Exec(ctx, "UPDATE inbox "+reviseInput+" AND id = ?8", r.args(tx, row)...); err != nil {
			return fmt.Errorf("revise the times of input %d: %w", row, err)
		}
	}
	return nil
}

// RecordMoved notes that a restore has copied a record to a new row. If it is from an earlier boot, it remains so.
func (tx *Tx) RecordMoved(ctx context.Context, from, to int64) error {
	if from > tx.clock.estimate.Record {
		return nil
	}
	tx.clockCurrent = false
	_, _, err := tx.Exec(ctx, "UPDATE meta SET downtime = json_set(downtime, '$.record', ?) WHERE id = 1", to)
	return err
}

// publishClock makes the state of a committed transaction that of the store, and logs its new revisions.
func (w *writer) publishClock(now clockState) {
	before := w.clock.publish(now)

	for _, r := range now.revisions[min(len(before.revisions), len(now.revisions)):] {
		w.log.Warn("the clock was corrected, so the downtime is revised for work from earlier boots",
			"by", (time.Duration(r.shiftUS) * time.Microsecond).Round(time.Millisecond))
	}
}
