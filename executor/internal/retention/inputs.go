package retention

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/executor/internal/restored"
	"postrider/internal/sqlite"
)

// removeEndedInputs deletes handed-over, dropped and withdrawn inputs that are older than the deduplication window or
// the horizon. An input stays while its ID is remembered, because a rewind of its creator needs the row to free
// the ID.
func (c *Cleaner) removeEndedInputs(ctx context.Context) (more bool, err error) {
	old, err := c.watermarksAt(ctx, c.policy.DedupWindow)
	if err != nil {
		return false, err
	}

	left, full := c.batch(), false
	var rows []int64
	err = sqlite.EachRow(ctx, c.store, "list old inputs",
		`SELECT i.id, length(i.data)
		FROM inbox i INDEXED BY inbox_over
		WHERE i.outcome <> 'dead'
			AND i.id > ?
			AND i.id <= ?
			AND NOT EXISTS (
				SELECT 1
				FROM seen s
				WHERE s.tenant = i.tenant AND s.run_name = i.run_name AND s.input_id = i.input_id AND s.input = i.id
			)
		ORDER BY i.id LIMIT ?`,
		[]any{c.pass.input, max(old.input, c.horizon().input), left.rows},
		func(r *sql.Rows) error {
			var id, size int64
			if err := r.Scan(&id, &size); err != nil {
				return err
			}
			full = full || !left.take(size)
			if !full {
				rows = append(rows, id)
			}
			return nil
		})
	if err != nil {
		return false, err
	}
	if len(rows) == 0 {
		return false, nil
	}

	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, id := range rows {
			if _, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE id = ? AND outcome <> 'dead'", id); err != nil {
				return fmt.Errorf("remove input %d: %w", id, err)
			}
		}
		return nil
	})
	if err != nil {
		return false, err
	}

	c.pass.input = rows[len(rows)-1]
	c.pass.removed += len(rows)
	return true, nil
}

// removeOldCalls deletes the finished calls of pruned steps. A call stays while a rewind could retract its last event,
// which must then be emitted again.
func (c *Cleaner) removeOldCalls(ctx context.Context) (more bool, err error) {
	left, full := c.batch(), false
	var ids []int64
	err = sqlite.EachRow(ctx, c.store, "list old calls",
		`SELECT r.id, c.id, length(c.args) + COALESCE(length(c.result), 0)
		FROM run r
		CROSS JOIN call c INDEXED BY call_step ON c.run = r.id AND c.step < r.oldest
		WHERE r.id >= ? AND r.oldest > 0 AND c.finished = 1 AND c.reported_step < r.oldest
			AND c.ulid IS NOT (SELECT causation FROM inbox WHERE id = r.claim_input) -- it may be resolved again
			AND `+restored.RemovableCallSQL+`
		ORDER BY r.id LIMIT ?`,
		[]any{c.pass.callRun, c.store.SteadyUS(), left.rows},
		func(rows *sql.Rows) error {
			var run, id, size int64
			if err := rows.Scan(&run, &id, &size); err != nil {
				return err
			}
			full = full || !left.take(size)
			if !full {
				ids = append(ids, id)
				c.pass.callRun = run
			}
			return nil
		})
	if err != nil {
		return false, err
	}
	if len(ids) == 0 {
		return false, nil
	}

	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, id := range ids {
			if _, _, err := tx.Exec(ctx, "DELETE FROM call WHERE id = ?", id); err != nil {
				return fmt.Errorf("remove call %d: %w", id, err)
			}
		}
		return nil
	})
	if err != nil {
		return false, err
	}

	c.pass.removed += len(ids)
	return true, nil
}
