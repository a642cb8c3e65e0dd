package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// A run is cancelled by storing an input, and its row in run.cancel_input. Only that column marks the step for the
// agent, so no sender can imitate it. The same transaction fences the step in flight, so the next step always starts with
// claimStep, and the steps that follow each other directly need not look for a cancellation.

// takeCancellation makes a run's cancellation the input of its claim.
func takeCancellation(ctx context.Context, tx *sqlite.Tx, c *claim, row int64) error {
	var in claimedInput
	err := tx.Get(ctx, "SELECT "+inputColumns+" FROM inbox i WHERE id = ? AND "+inbox.PendingSQL, []any{row}, in.dest()...)
	if errors.Is(err, sql.ErrNoRows) {
		err = fmt.Errorf("%w: input %d is missing", sqlite.ErrDamaged, row)
	}
	if err != nil {
		return fmt.Errorf("read the cancellation of run %s: %w", c.name, err)
	}

	c.setInput(&in)
	c.cancelled = true
	return nil
}
