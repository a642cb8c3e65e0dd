package inbox

import (
	"context"
	"fmt"

	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// SourceCall is the source of the inputs that carry the results of calls.
const SourceCall = "call"

// ResultSQL is true if inbox row i is the result of a call. A sender can choose the source, but not the creator.
const ResultSQL = "(i.source = '" + SourceCall + "' AND i.created_branch IS NOT NULL)"

const pendingResultSQL = ResultSQL + " AND " + PendingSQL

// DeliverResult stores the result of a call for its run. No limit applies, because the call has been performed.
func DeliverResult(ctx context.Context, tx *sqlite.Tx, run int64, a Arrival) error {
	if _, err := Insert(ctx, tx, run, a, ""); err != nil {
		return err
	}
	return runstate.Wake(ctx, tx, run, tx.SteadyUS)
}

// PendingResults counts the results that a run has not consumed.
func PendingResults(ctx context.Context, tx *sqlite.Tx, run int64) (n int64, err error) {
	err = tx.Get(ctx, "SELECT count(*) FROM inbox i INDEXED BY inbox_pending WHERE i.run = ? AND "+pendingResultSQL,
		[]any{run}, &n)
	if err != nil {
		return 0, fmt.Errorf("count pending results: %w", err)
	}
	return n, nil
}

// AdvanceResults moves a run's pending results ahead of one of its inputs, and keeps their order.
func AdvanceResults(ctx context.Context, tx *sqlite.Tx, run, input int64) error {
	_, _, err := tx.Exec(ctx, `UPDATE inbox AS i INDEXED BY inbox_pending SET
			due_us = (SELECT due_us - 1 FROM inbox WHERE id = ?)
		WHERE i.run = ? AND `+pendingResultSQL,
		input, run)
	if err != nil {
		return fmt.Errorf("move results ahead of input %d: %w", input, err)
	}
	return nil
}
