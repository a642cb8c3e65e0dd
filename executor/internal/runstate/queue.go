package runstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
)

// The events of this file follow a change in a run's queue of inputs, or in the node's agents.

// Wake schedules a run for dueUS at the latest, unless it is in flight, in a retry delay, or waiting for an operator.
func Wake(ctx context.Context, tx *sqlite.Tx, run, dueUS int64) error {
	return update(ctx, tx, "wake run", wake+`
		AND (status IN ('idle', 'ready') OR `+awaitsTimer+`)
		AND (wake_us IS NULL OR wake_us > ?2)`,
		run, dueUS, tx.SteadyUS, tx.NowUS)
}

// Reschedule moves the wake time of a run that waits for a timer, in either direction.
func Reschedule(ctx context.Context, tx *sqlite.Tx, run, dueUS int64) error {
	return update(ctx, tx, "reschedule run", wake+" AND "+awaitsTimer+" AND wake_us <> ?2",
		run, dueUS, tx.SteadyUS, tx.NowUS)
}

// RescheduleAll gives each run that waits for a timer, until untilUS at the latest, the due time of its first input.
func RescheduleAll(ctx context.Context, tx *sqlite.Tx, untilUS int64) error {
	const firstDue = `(SELECT min(due_us)
		FROM inbox i
		WHERE i.run = run.id AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL)`
	return update(ctx, tx, "reschedule runs", "UPDATE run INDEXED BY run_wake SET wake_us = "+firstDue+`
		WHERE status IN ('ready', 'waiting') AND `+awaitsTimer+" AND wake_us <= ? AND wake_us <> "+firstDue,
		untilUS)
}

const (
	wake = "UPDATE run SET status = iif(?2 <= ?3, 'ready', 'waiting'), wake_us = ?2, updated_us = ?4 WHERE id = ?1"

	// A run in a retry delay remembers its step.
	awaitsTimer = "status = 'waiting' AND claim_step IS NULL"
)

// WakeForRequeued is Wake for an input that is pending again at its old position. If that is ahead of the input which
// the run is waiting to retry, the retry delay ends. Nothing is ahead of a cancellation.
func WakeForRequeued(ctx context.Context, tx *sqlite.Tx, run, dueUS, input int64) error {
	err := update(ctx, tx, "wake run", `UPDATE run SET
			status = 'ready', wake_us = ?4, `+noClaim+`, `+noFailure+`, updated_us = ?5
		WHERE id = ?1
			AND status = 'waiting'
			AND cancel_input IS NULL
			AND (SELECT (i.due_us, i.id) > (?2, ?3) FROM inbox i WHERE i.id = run.claim_input)`,
		run, dueUS, input, tx.SteadyUS, tx.NowUS)
	if err != nil {
		return err
	}
	return Wake(ctx, tx, run, max(dueUS, tx.SteadyUS))
}

// Sleep is for a run that turns out to have no step to take. It becomes Idle, or Waiting until wakeUS.
func Sleep(ctx context.Context, tx *sqlite.Tx, run int64, status string, wakeUS int64) error {
	return updateOne(ctx, tx, "suspend run",
		"UPDATE run SET status = ?, wake_us = ?, "+noClaim+", updated_us = ? WHERE id = ? AND "+claimable,
		status, sqlite.NullIfZero(wakeUS), tx.NowUS, run)
}

// Withdraw frees a run from an input that is no longer pending. If the run had claimed it, a step in flight is fenced, a
// retry delay ends, and so does a pause, unless it is an operator's. If it was the run's cancellation, that is
// withdrawn.
func Withdraw(ctx context.Context, tx *sqlite.Tx, run, input int64) error {
	return withdraw(ctx, tx, run, input, true)
}

// WithdrawWithoutResuming is Withdraw, but a paused run stays paused.
func WithdrawWithoutResuming(ctx context.Context, tx *sqlite.Tx, run, input int64) error {
	return withdraw(ctx, tx, run, input, false)
}

func withdraw(ctx context.Context, tx *sqlite.Tx, run, input int64, mayResume bool) error {
	var claimed, cancels bool
	err := tx.Get(ctx, "SELECT claim_input IS ?2, cancel_input IS ?2 FROM run WHERE id = ?1",
		[]any{run, input}, &claimed, &cancels)
	if err != nil && !errors.Is(err, sql.ErrNoRows) { // an unassigned input has no run
		return fmt.Errorf("withdraw input %d: %w", input, err)
	}

	if claimed {
		if err := leaveInput(ctx, tx, run, mayResume); err != nil {
			return err
		}
	}
	if !cancels {
		return nil
	}

	if err := endCancellation(ctx, tx, run); err != nil {
		return err
	}
	return ReapplyOperatorPause(ctx, tx, run)
}

func leaveInput(ctx context.Context, tx *sqlite.Tx, run int64, mayResume bool) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	resumes := mayResume && r.operatorPause == ""
	if r.status == Paused && !resumes {
		return update(ctx, tx, "withdraw input", "UPDATE run SET "+noClaim+", attempts = 0 WHERE id = ?", run)
	}
	return r.makeReady(ctx, tx, "its input was withdrawn")
}

// HandOver makes a run idle whose inputs now go to another node.
func HandOver(ctx context.Context, tx *sqlite.Tx, run int64) error {
	if err := ForgetAttempts(ctx, tx, run); err != nil {
		return err
	}
	return Sleep(ctx, tx, run, Idle, 0)
}

// Unhost makes a run wait for its agent.
func Unhost(ctx context.Context, tx *sqlite.Tx, run int64) error {
	return updateOne(ctx, tx, "mark run as unhosted",
		"UPDATE run SET status = 'unhosted', wake_us = NULL, updated_us = ? WHERE id = ? AND "+claimable, tx.NowUS, run)
}

// Rehost makes the unhosted runs ready whose agent is now hosted or has a route.
func Rehost(ctx context.Context, tx *sqlite.Tx) error {
	return update(ctx, tx, "reschedule runs that waited for an agent", `UPDATE run SET
			status = 'ready', wake_us = ?, updated_us = ?
		WHERE status = 'unhosted'
			AND (agent IN (SELECT name FROM agent WHERE hosted = 1) OR agent IN (SELECT agent FROM route))`,
		tx.SteadyUS, tx.NowUS)
}
