package retention

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// truncation shortens an abandoned branch so that it ends with step keep.
type truncation struct{ branch, keep int64 }

// abandonedQuery lists the abandoned branches that fork from steps ?3 to ?4 - 1 of branch ?1, and their descendants,
// newest first. The live lineage leaves ?1 after step ?5 and continues in branch ?2. If all live steps of ?1 are
// pruned, its abandoned end is listed too. Branches that are already truncated are left out.
const abandonedQuery = `WITH RECURSIVE off (id, keep) AS (
		SELECT id, fork_step
		FROM branch
		WHERE parent = ?1 AND id <> ?2 AND fork_step >= ?3 AND (fork_step < ?4 OR ?4 > ?5)
		UNION ALL
		SELECT b.id, b.fork_step
		FROM off o
		JOIN branch b ON b.parent = o.id
	)
	SELECT b.id, o.keep
	FROM (SELECT id, keep FROM off UNION ALL SELECT ?1, ?5 WHERE ?4 > ?5) o
	JOIN branch b ON b.id = o.id
	WHERE b.head_step > o.keep OR b.head_lsn > max(b.shipped, b.exportable)
	ORDER BY b.gen DESC LIMIT 8`

// apply ends the branch at its last kept step and its last shipped or exportable record, and queues the rest for
// deletion.
func (tr truncation) apply(ctx context.Context, tx *sqlite.Tx) error {
	var run, step, lsn, end, head, tail int64
	err := tx.Get(ctx, `SELECT run, head_step, head_lsn, max(shipped, exportable), head_id, tail_id
		FROM branch
		WHERE id = ?`,
		[]any{tr.branch}, &run, &step, &lsn, &end, &head, &tail)
	if err != nil {
		return err
	}

	if lsn > end {
		if err := tr.cutRecords(ctx, tx, run, tail, end); err != nil {
			return err
		}
	}
	if step > tr.keep {
		return tr.cutSteps(ctx, tx, run, head)
	}

	return nil
}

var beforeRecordQuery = "SELECT " + chain.Records.Previous() + ", o.prevlsn FROM " + chain.Records.At("?1", "?2")

// cutRecords ends the branch at LSN end. tail is the row of its newest record.
func (tr truncation) cutRecords(ctx context.Context, tx *sqlite.Tx, run, tail, end int64) error {
	// The indexed record above the new tail is deleted too, so the kept records must be reachable from tail_id.
	var before, event int64
	err := tx.Get(ctx, beforeRecordQuery, []any{tr.branch, end + 1}, &before, &event)
	if err != nil {
		return fmt.Errorf("find record %d: %w", end+1, err)
	}

	if err := (pendingDelete{run: run, kind: kindRecords, row: tail, low: end}).queue(ctx, tx); err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, `UPDATE branch SET
			tail_id = ?,
			event_lsn = ?,
			head_lsn = ?,
			head_bytes = iif(shipped > exportable, shipped_bytes, export_bytes)
		WHERE id = ?`,
		before, event, end, tr.branch)
	return err
}

var beforeStepQuery = "SELECT " + chain.Steps.Previous() + " FROM " + chain.Steps.At("?1", "?2")

// cutSteps ends the branch at step tr.keep. head is its newest checkpoint.
func (tr truncation) cutSteps(ctx context.Context, tx *sqlite.Tx, run, head int64) error {
	var before int64
	err := tx.Get(ctx, beforeStepQuery, []any{tr.branch, tr.keep + 1}, &before)
	if err != nil {
		return fmt.Errorf("find step %d: %w", tr.keep+1, err)
	}

	if err := (pendingDelete{run: run, kind: kindAbandonedSteps, row: head, low: tr.keep}).queue(ctx, tx); err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "UPDATE branch SET head_id = ?, head_step = ? WHERE id = ?", before, tr.keep, tr.branch)
	return err
}
