package admin

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// audit records an operator action.
func audit(ctx context.Context, tx *sqlite.Tx, action, subject, detail string) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject, detail) VALUES (?, ?, ?, ?)",
		tx.NowUS, action, subject, sqlite.NullIfZero(detail))
	if err != nil {
		return fmt.Errorf("audit %s: %w", action, err)
	}
	return nil
}
