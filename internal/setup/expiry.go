package setup

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// SaveExpiry stores how far the node has reported expired records. Its row belongs to no process.
func SaveExpiry(ctx context.Context, tx *sqlite.Tx, position any) error {
	if err := saveRow(ctx, tx, "expiry", position); err != nil {
		return fmt.Errorf("store the position of the expiry reports: %w", err)
	}
	return nil
}

// ReadExpiry returns what SaveExpiry has stored, or the zero value.
func ReadExpiry[T any](ctx context.Context, store *sqlite.Store) (position T, err error) {
	_, _, err = readRow(ctx, store, "expiry", &position)
	return position, err
}
