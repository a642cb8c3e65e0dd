package setup

import (
	"context"
	"encoding/json"
	"fmt"

	"postrider/internal/sqlite"
)

// SaveExpiry stores how far the node has reported expired records. Its row belongs to no process.
func SaveExpiry(ctx context.Context, tx *sqlite.Tx, position any) error {
	encoded, err := json.Marshal(position)
	if err == nil {
		_, _, err = tx.Exec(ctx, `INSERT INTO setup (process, holder, report) VALUES ('expiry', '', ?1)
			ON CONFLICT DO UPDATE SET report = ?1`, encoded)
	}
	if err != nil {
		return fmt.Errorf("store the position of the expiry reports: %w", err)
	}
	return nil
}

// ReadExpiry returns what SaveExpiry has stored, or the zero value.
func ReadExpiry[T any](ctx context.Context, store *sqlite.Store) (position T, err error) {
	_, _, err = readRow(ctx, store, "expiry", &position)
	return position, err
}
