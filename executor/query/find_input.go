package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// findQueries find an input whose ID is not in table seen, because the ID was generated or has expired. Each takes the
// tenant, the run and the ID. They search pending inputs, then ended ones, then the run's checkpoints from the newest
// (CROSS JOIN fixes that order), and stop at the first match. An index on IDs would slow down every insert.
//
// Handed-over inputs are not searched: there can be any number of them, and their IDs are remembered. Neither are
// commands that another run cancelled.
var findQueries = []string{
	`SELECT id
		FROM inbox i
		WHERE i.run = (` + runID + `) AND ` + inbox.PendingSQL + ` AND i.input_id = ?3
		ORDER BY i.id DESC
		LIMIT 1`,

	`SELECT id
		FROM main.inbox i INDEXED BY inbox_stray
		WHERE i.run IS NULL AND ` + inbox.PendingSQL + ` AND i.tenant = ?1 AND i.run_name = ?2 AND i.input_id = ?3
		ORDER BY i.id DESC
		LIMIT 1`,

	`SELECT id
		FROM inbox i
		WHERE i.run = (` + runID + `) AND i.outcome IN ('dead', 'dropped') AND i.input_id = ?3
		ORDER BY i.id DESC
		LIMIT 1`,

	`SELECT found.id
		FROM branch b
		CROSS JOIN inbox found ON found.id = (
			SELECT i.id
			FROM ` + chain.Steps.Range("b.id", "b.fork_step", "b.head_step") + `
			CROSS JOIN inbox i ON i.id = c.input
			WHERE i.input_id = ?3
		)
		WHERE b.run = (` + runID + `)
		ORDER BY b.gen DESC
		LIMIT 1`,

	`SELECT i.id
		FROM main.inbox i INDEXED BY inbox_ended
		WHERE i.run IS NULL
			AND i.outcome IN ('dead', 'dropped')
			AND i.tenant = ?1
			AND i.run_name = ?2
			AND i.input_id = ?3
		ORDER BY i.id DESC
		LIMIT 1`,

	`SELECT i.id
		FROM main.inbox i INDEXED BY inbox_cancelled
		WHERE i.cancelled_branch IN (SELECT id FROM branch WHERE run = (` + runID + `))
			AND i.run = (` + runID + `)
			AND i.input_id = ?3
		ORDER BY i.id DESC
		LIMIT 1`,
}

const runID = "SELECT id FROM run WHERE tenant = ?1 AND name = ?2 AND name <> '" + record.NodeRun + "'"

// FindInput returns the input with the given ID in a run, including its data, or ErrNotFound. If dead letters with
// other content share the ID, it returns the input that owns the ID.
func FindInput(ctx context.Context, store *sqlite.Store, tenant, run, id string) (InputInfo, error) {
	run = record.ResolveRun(run)
	row, err := findInputRow(ctx, store, tenant, run, id)
	switch {
	case row.Valid:
		return ReadInput(ctx, store, row.Int64)
	case err == nil || errors.Is(err, sql.ErrNoRows):
		return InputInfo{}, fmt.Errorf("%w: run %s has no input %q", validate.ErrNotFound, run, id)
	}
	return InputInfo{}, fmt.Errorf("find input %s of run %s: %w", id, run, err)
}

// findInputRow runs all searches in one snapshot. Otherwise an input could move to a place that was already searched.
func findInputRow(ctx context.Context, store *sqlite.Store, tenant, run, id string) (row sql.NullInt64, err error) {
	tx, err := store.Reader().BeginTx(ctx, nil)
	if err != nil {
		return row, err
	}
	defer tx.Rollback()

	const seenQuery = "SELECT input FROM seen WHERE tenant = ? AND run_name = ? AND input_id = ?"
	err = tx.QueryRowContext(ctx, seenQuery, tenant, run, id).Scan(&row)
	for _, query := range findQueries {
		failed := err != nil && !errors.Is(err, sql.ErrNoRows)
		if row.Valid || failed {
			break
		}
		err = tx.QueryRowContext(ctx, query, tenant, run, id).Scan(&row)
	}

	return row, err
}
