package inbox

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// DeliverLocal delivers a command to a local run in the sender's transaction. A command that the run cannot accept
// becomes the receiver's dead letter, and the sender's step still commits.
func DeliverLocal(ctx context.Context, tx *sqlite.Tx, a Arrival) error {
	_, duplicate, err := enqueue(ctx, tx, a, Destination{})
	if duplicate {
		reportDuplicate(tx, a)
	}
	if errors.Is(err, validate.ErrConflict) {
		return InsertDeadLetter(ctx, tx, a, err)
	}
	return err
}

// DeliverRouted delivers a step's command for an agent that is not hosted here. If the command is due and has a durable
// route, it is appended to the step's records. Otherwise it waits in the inbox: for its due time, for earlier
// unassigned inputs, for the Forwarder, or for its agent if its run has steps here. The start of a child does not
// wait for its agent.
func DeliverRouted(
	ctx context.Context, tx *sqlite.Tx, a Arrival, records []record.Record, occurred int64,
) ([]record.Record, error) {
	to, err := Resolve(ctx, tx, a)
	if err != nil {
		return records, deadLetterIfRejected(ctx, tx, a, err)
	}
	if to.Local() && NodeAnswers(a.CommandID, a.Type) {
		return records, InsertDeadLetter(ctx, tx, a, fmt.Errorf("agent %s is not hosted here", a.Agent))
	}

	durableRoute := !to.Local() && !to.bestEffort
	if durableRoute && a.due(tx) <= tx.SteadyUS {
		behind, err := HasUnassignedBefore(ctx, tx, a)
		if err != nil {
			return nil, err
		}
		if !behind {
			return appendCommand(ctx, tx, a, to, records, occurred)
		}
	}

	_, duplicate, err := accept(ctx, tx, a)
	if duplicate {
		reportDuplicate(tx, a)
	}
	return records, deadLetterIfRejected(ctx, tx, a, err)
}

// deadLetterIfRejected stores a as a dead letter if err rejects it. Otherwise it returns err.
func deadLetterIfRejected(ctx context.Context, tx *sqlite.Tx, a Arrival, err error) error {
	if isRejection(err) {
		return InsertDeadLetter(ctx, tx, a, err)
	}
	return err
}

// appendCommand appends a command that can leave at once. It deduplicates first, because the ID may have been used
// while the agent was hosted here.
func appendCommand(
	ctx context.Context, tx *sqlite.Tx, a Arrival, to Destination, records []record.Record, occurred int64,
) ([]record.Record, error) {
	fresh, err := isNew(ctx, tx, a)
	switch {
	case errors.Is(err, validate.ErrConflict):
		return records, InsertDeadLetter(ctx, tx, a, err)
	case err != nil:
		return records, err
	case !fresh:
		reportDuplicate(tx, a)
		return records, nil
	}
	return append(records, CommandRecord(a, to.node, occurred, to.limit)), nil
}

const duplicateCommand = "command dropped as a duplicate; its ID was used before"

// reportDuplicate counts and logs a command that is dropped because of its ID.
func reportDuplicate(tx *sqlite.Tx, a Arrival) {
	tx.Warn(duplicateCommand, "tenant", a.Tenant, "run", a.Run, "agent", a.Agent, "id", a.ID, "type", a.Type)
}

// DuplicateCommands returns the number of commands that were dropped as duplicates since the store was opened.
func DuplicateCommands(store *sqlite.Store) int64 { return store.Warnings(duplicateCommand) }

// CommandID returns the input ID of a command to which a run gave the ID id.
func CommandID(node, tenant, run, id string) string {
	return validate.CommandIDPrefix + node + "/" + tenant + "/" + run + "/" + id
}

// FreeFiredTimers frees the input IDs of timers that a run set for itself and that are no longer pending, so that it
// can set them again. Other commands keep their IDs, which protect their receivers from a repeat. If retention has
// deleted the input, it counts as a timer.
func FreeFiredTimers(ctx context.Context, tx *sqlite.Tx, tenant, run string, inputIDs []string) error {
	for _, id := range inputIDs {
		_, _, err := tx.Exec(ctx, `DELETE FROM seen
			WHERE tenant = ?
				AND run_name = ?
				AND input_id = ?
				AND outcome IS NULL
				AND NOT EXISTS (
					SELECT 1
					FROM inbox i
					WHERE i.id = seen.input AND (i.source <> 'timer' OR `+PendingSQL+`)
				)`,
			tenant, run, id)
		if err != nil {
			return fmt.Errorf("free the ID of timer %s: %w", id, err)
		}
	}
	return nil
}

const createdByRun = "created_branch IN (SELECT id FROM branch WHERE run = ?3)"

var (
	commandOfRun = inputstate.Select("", createdByRun+" AND command_id = ?4")
	timersOfRun  = inputstate.Select("inbox_pending", "source = 'timer' AND "+createdByRun)
)

// CancelCommands withdraws a run's own commands by the IDs it gave them, if they are still pending on this node. The
// IDs become free again, so a timer can be set anew in the same step. branch and step identify the cancelling step.
func CancelCommands(ctx context.Context, tx *sqlite.Tx, run, branch, step int64, ids []string) error {
	for _, id := range ids {
		if _, err := cancelInputs(ctx, tx, "command "+id, commandOfRun, branch, step, run, id); err != nil {
			return err
		}
	}
	return nil
}

// CancelTimers is CancelCommands for every timer that the run has set, for itself or for another run. It returns their
// number. It reads the pending inputs, because those are far fewer than the inputs that an old run has created.
func CancelTimers(ctx context.Context, tx *sqlite.Tx, run, branch, step int64) (int64, error) {
	return cancelInputs(ctx, tx, "timers", timersOfRun, branch, step, run)
}

// cancelInputs cancels inputs, releases their runs and frees their IDs. It returns their number.
func cancelInputs(
	ctx context.Context, tx *sqlite.Tx, what string, which inputstate.Selection, branch, step int64, args ...any,
) (int64, error) {
	cancelled, err := inputstate.Cancel(ctx, tx, which, branch, step, args...)
	if err != nil {
		return 0, fmt.Errorf("cancel %s: %w", what, err)
	}

	for _, in := range cancelled {
		if err := runstate.Withdraw(ctx, tx, in.Run, in.Row); err != nil {
			return 0, err
		}
		if err := ForgetID(ctx, tx, in.Row); err != nil {
			return 0, err
		}
	}
	return int64(len(cancelled)), nil
}
