package admin

import (
	"context"
	"fmt"

	"postrider/internal/operator"
	"postrider/internal/sqlite"
)

// audit records an operator action, with the name of the operator in ctx.
func audit(ctx context.Context, tx *sqlite.Tx, action, subject, detail string) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject, detail, operator) VALUES (?, ?, ?, ?, ?)",
		tx.NowUS, action, subject, sqlite.NullIfZero(detail), sqlite.NullIfZero(operator.Name(ctx)))
	if err != nil {
		return fmt.Errorf("audit %s: %w", action, err)
	}
	return nil
}
