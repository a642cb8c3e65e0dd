package inputstate

import (
	"context"

	"postrider/internal/sqlite"
)

// Assign attaches an unassigned input to its run.
func Assign(ctx context.Context, tx *sqlite.Tx, row, run int64) error {
	return update(ctx, tx, "assign input",
		"UPDATE inbox SET run = ?2, next_us = NULL, last_error = NULL WHERE id = ?1 AND "+pending, row, run)
}

// Readdress sets the destination and hop count of a dead letter before Requeue. With run 0 it is unassigned.
func Readdress(ctx context.Context, tx *sqlite.Tx, row, run int64, agent string, hops int64) error {
	return update(ctx, tx, "readdress input",
		"UPDATE inbox SET run = ?2, agent = ?3, hops = ?4 WHERE id = ?1 AND outcome = 'dead'",
		row, sqlite.NullIfZero(run), agent, hops)
}

const unassign = "UPDATE inbox SET run = NULL, original_name = (SELECT original_name FROM run WHERE id = ?1) WHERE run = ?1"

// Unassign detaches the pending inputs from a run.
func Unassign(ctx context.Context, tx *sqlite.Tx, run int64) error {
	return update(ctx, tx, "unassign the inputs of run", unassign+" AND "+pending, run)
}

// UnassignDead detaches the dead letters from a run, except those for one agent, and returns their number.
func UnassignDead(ctx context.Context, tx *sqlite.Tx, run int64, exceptAgent string) (int64, error) {
	n, _, err := tx.Exec(ctx, unassign+" AND outcome = 'dead' AND agent <> ?2", run, exceptAgent)
	return n, err
}
