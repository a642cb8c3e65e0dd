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

// InsertConsumed stores a result without a restore mark, which the step of a branch consumes in the same unit.
func InsertConsumed(ctx context.Context, tx *sqlite.Tx, run int64, a *Arrival, branch, step int64) (row int64, err error) {
	_, row, err = tx.Exec(ctx, `INSERT INTO inbox (
			run, tenant, run_name, agent, input_id, type, source, correlation, causation, trace,
			arrived_us, due_us, created_branch, created_step, consumed_branch, consumed_step, data
		)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
		run, a.Tenant, a.Run, a.Agent, a.ID, a.Type, a.Source, a.correlationID(), a.Causation, sqlite.NullIfZero(a.Trace),
		a.arrived(tx), min(a.PositionUS, tx.SteadyUS), a.CreatedBranch, a.CreatedStep, branch, step, a.Data)
	if err != nil {
		return 0, fmt.Errorf("store input %s of run %s: %w", a.ID, a.Run, err)
	}
	return row, nil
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
