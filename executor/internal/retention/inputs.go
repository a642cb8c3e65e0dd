package retention

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/sqlite"
)

// removeEndedInputs deletes handed-over, dropped and withdrawn inputs that are older than the deduplication window. An
// input stays while its ID is remembered, because a rewind of its creator needs the row to free the ID.
func (c *Cleaner) removeEndedInputs(ctx context.Context) (more bool, err error) {
	old, err := c.watermarksAt(ctx, c.policy.DedupWindow)
	if err != nil {
		return false, err
	}

	left, full := fullBudget, false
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
		[]any{c.pass.input, old.input, batchRows},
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
	if err != nil || len(rows) == 0 {
		return false, err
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
