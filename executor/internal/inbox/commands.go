package inbox

import (
	"context"
	"database/sql"
	"errors"

	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// DeliverLocal delivers a command to a local run in the sender's transaction. A command that the run cannot accept becomes
// the receiver's dead letter, and the sender's step still commits.
func DeliverLocal(ctx context.Context, tx *sqlite.Tx, a Arrival) error {
	_, _, err := enqueue(ctx, tx, a, Destination{})
	if errors.Is(err, validate.ErrConflict) {
		return InsertDeadLetter(ctx, tx, a, err.Error())
	}
	return err
}

// DeliverRouted delivers a step's command for an agent that is not hosted here. If the command is due and has a durable
// route, it is appended to the step's records. Otherwise it waits in the inbox: for its due time, for earlier unassigned
// inputs, for the Forwarder, or for its agent if its run has steps here.
func DeliverRouted(ctx context.Context, tx *sqlite.Tx, a Arrival, records []record.Record, occurred int64) ([]record.Record, error) {
	to, err := Resolve(ctx, tx, a)
	if err == nil && !to.Local() && !to.bestEffort && a.due(tx) <= tx.SteadyUS {
		behind, err := HasUnassignedBefore(ctx, tx, a)
		if err != nil {
			return nil, err
		}
		if !behind {
			return appendCommand(ctx, tx, a, to, records, occurred)
		}
	}
	if err == nil {
		_, _, err = accept(ctx, tx, a)
	}
	if errors.Is(err, validate.ErrConflict) || errors.Is(err, validate.ErrNotFound) || errors.Is(err, validate.ErrInvalid) {
		err = InsertDeadLetter(ctx, tx, a, err.Error())
	}
	return records, err
}

// appendCommand appends a command that can leave at once. It deduplicates first, because the ID may have been used while
// the agent was hosted here.
func appendCommand(ctx context.Context, tx *sqlite.Tx, a Arrival, to Destination, records []record.Record, occurred int64) ([]record.Record, error) {
	fresh, err := isNew(ctx, tx, a)
	switch {
	case errors.Is(err, validate.ErrConflict):
		return records, InsertDeadLetter(ctx, tx, a, err.Error())
	case err != nil || !fresh:
		return records, err
	}
	return append(records, CommandRecord(a, to.node, occurred)), nil
}

// CancelCommands withdraws a run's own commands by the IDs it gave them, if they are still pending on this node. The IDs
// become free again, so a timer can be set anew in the same step. branch and step identify the cancelling step.
func CancelCommands(ctx context.Context, tx *sqlite.Tx, run, branch, step int64, ids []string) error {
	type input struct{ row, run int64 }
	for _, id := range ids {
		var cancelled []input
		err := sqlite.EachRow(ctx, tx, "cancel command "+id, `UPDATE inbox SET cancelled_branch = ?, cancelled_step = ?
			WHERE command_id = ? AND created_branch IN (SELECT id FROM branch WHERE run = ?)
			AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL RETURNING id, COALESCE(run, 0)`,
			[]any{branch, step, id, run}, func(rows *sql.Rows) error {
				var in input
				err := rows.Scan(&in.row, &in.run)
				cancelled = append(cancelled, in)
				return err
			})
		if err != nil {
			return err
		}
		for _, in := range cancelled {
			if err := ReleaseRun(ctx, tx, in.run, in.row); err != nil {
				return err
			}
			if err := ForgetID(ctx, tx, in.row); err != nil {
				return err
			}
		}
	}
	return nil
}
