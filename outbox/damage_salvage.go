package outbox

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/sqlite"
)

// DeleteChanged deletes every record that does not match its checksum. It is meant for a salvaged copy of a database, in
// which the caller then replaces the missing records.
func DeleteChanged(ctx context.Context, tx *sqlite.Tx) error {
	var changed []int64
	var checksums checksummer
	err := sqlite.EachRow(ctx, tx, "verify records", "SELECT "+rowColumns+", o.branch FROM outbox o", nil, func(rows *sql.Rows) error {
		var it Item
		if err := scanRow(ctx, rows, &it, &it.Branch); err != nil {
			return err
		}
		if it.verify(&checksums) != nil {
			changed = append(changed, it.ID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, id := range changed {
		if _, _, err := tx.Exec(ctx, "DELETE FROM outbox WHERE id = ?", id); err != nil {
			return fmt.Errorf("delete changed record %d: %w", id, err)
		}
	}
	return nil
}
