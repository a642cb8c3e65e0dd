package runstate

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/inputstate"
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Pause stops a run until an operator acts. reason is published, and becomes the run's error unless it has one. Without a
// cause, the event belongs to the claimed input.
func Pause(ctx context.Context, tx *sqlite.Tx, run int64, reason string, cause Cause) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	r.cause = cmp.Or(cause, r.cause)
	return r.pause(ctx, tx, Failure{Reason: reason})
}

// PauseLoop is Pause for a run that has just committed too many steps in a row without input.
func PauseLoop(ctx context.Context, tx *sqlite.Tx, run int64, reason string, cause Cause) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	r.cause = cmp.Or(cause, r.cause)
	return r.pause(ctx, tx, Failure{Reason: reason, Code: errcode.Loop})
}

// PauseByOperator is a Pause that also suspends the run's calls, and that only Resume ends.
func PauseByOperator(ctx context.Context, tx *sqlite.Tx, run int64, reason string) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	if err := r.setRequests(ctx, tx, reason, r.cancelInput); err != nil {
		return err
	}

	if r.status == Paused { // a fold shows only the last reason
		var earlier string
		err := tx.Get(ctx, lastPauseQuery, []any{r.head.TailID, r.step}, &earlier)
		if err == nil {
			reason += "; before that: " + earlier
		} else if !errors.Is(err, sql.ErrNoRows) {
			return fmt.Errorf("find why run %d is paused: %w", run, err)
		}
	}
	return r.pause(ctx, tx, Failure{Reason: reason})
}

// PauseAfterCancellation is PauseByOperator for a run with a pending cancellation. The run pauses after that step.
func PauseAfterCancellation(ctx context.Context, tx *sqlite.Tx, run int64, reason string) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}
	return r.setRequests(ctx, tx, reason, r.cancelInput)
}

// lastPauseQuery selects the reason of the last pause at step ?2, searching back from record ?1. The run's own error must
// not be published.
var lastPauseQuery = `SELECT iif(json_valid(CAST(o.data AS TEXT)), CAST(o.data AS TEXT), '{}') ->> 'reason' AS why
	FROM ` + chain.Records.Walk("?1", "o.step >= ?2") + `
	WHERE o.step = ?2 AND o.type = '` + record.TypeRunPaused + `' AND why IS NOT NULL
	LIMIT 1`

// ReapplyOperatorPause pauses a run again if an operator has paused it and another event has made it ready. A pending
// cancellation still gets its step.
func ReapplyOperatorPause(ctx context.Context, tx *sqlite.Tx, run int64) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	pauseWasLifted := r.operatorPause != "" && r.status != Paused
	if !pauseWasLifted || r.cancelInput != 0 {
		return nil
	}
	return r.pause(ctx, tx, Failure{Reason: r.operatorPause})
}

func (r *row) pause(ctx context.Context, tx *sqlite.Tx, f Failure) error {
	if err := r.emit(ctx, tx, record.TypeRunPaused, f.Reason); err != nil {
		return err
	}
	if r.status == Paused {
		return nil
	}

	err := updateOne(ctx, tx, "pause run", `UPDATE run SET
			status = 'paused', wake_us = NULL, claim = claim + 1, `+noClaimUnlessFailed+`,
			last_error = COALESCE(last_error, ?), last_error_code = iif(last_error IS NULL, ?, last_error_code),
			updated_us = ?
		WHERE id = ? AND `+notEnded,
		f.Reason, sqlite.NullIfZero(f.Code), tx.NowUS, r.id)
	if err != nil {
		return err
	}

	if r.status == Running {
		if err := cancelAgent(ctx, tx); err != nil {
			return err
		}
	}
	return inputstate.EndRetryDelay(ctx, tx, r.id)
}

// Resume makes a paused or ended run ready, ends an operator's pause, and returns the LSN of postrider.run.resumed. The
// next claim decides what the run does.
func Resume(ctx context.Context, tx *sqlite.Tx, run int64, reason string) (lsn int64, err error) {
	r, err := read(ctx, tx, run)
	if err != nil {
		return 0, err
	}

	if err := r.emit(ctx, tx, record.TypeRunResumed, reason); err != nil {
		return 0, err
	}
	if err := r.reset(ctx, tx, "status IN ('paused', 'done', 'failed') OR hold IS NOT NULL", Ready, Failure{}); err != nil {
		return 0, err
	}

	lsn = r.head.LSN
	if Ended(r.status) {
		if err := r.reportWaits(ctx, tx); err != nil {
			return 0, err
		}
	}
	return lsn, r.setRequests(ctx, tx, "", r.cancelInput)
}

// PausedByFailureSQL is true of a run that a failed step or a loop has paused.
const PausedByFailureSQL = "status = 'paused' AND (attempts > 0 OR last_error_code = '" + errcode.Loop + "')"

// ResumeFailing resumes the runs of an agent that only a failure has paused, and returns their number.
func ResumeFailing(ctx context.Context, tx *sqlite.Tx, agent, reason string) (int, error) {
	runs, err := sqlite.RowIDs(ctx, tx, "list failing runs", `SELECT id
		FROM run INDEXED BY run_stopped
		WHERE `+PausedByFailureSQL+` AND agent = ? AND hold IS NULL AND cancel_input IS NULL`,
		agent)
	if err != nil {
		return 0, err
	}

	for _, run := range runs {
		if _, err := Resume(ctx, tx, run, reason); err != nil {
			return 0, err
		}
	}
	return len(runs), nil
}

// makeReady discards the run's current step. If that ends a pause, reason says why.
func (r *row) makeReady(ctx context.Context, tx *sqlite.Tx, reason string) error {
	if r.status == Paused && r.operatorPause == "" {
		if err := r.emit(ctx, tx, record.TypeRunResumed, reason); err != nil {
			return err
		}
	}
	return r.reset(ctx, tx, notEnded, Ready, Failure{})
}

// Rewind gives a run the status Ready, Done or Failed on its new branch, and reports whether a paused run continues.
func Rewind(ctx context.Context, tx *sqlite.Tx, run int64, status string) (resumes bool, err error) {
	r, err := read(ctx, tx, run)
	if err != nil {
		return false, err
	}

	if err := r.reset(ctx, tx, "TRUE", status, Failure{}); err != nil {
		return false, err
	}
	if status == Ready {
		if err := r.reportWaits(ctx, tx); err != nil {
			return false, err
		}
	}
	return r.status == Paused && r.operatorPause == "" && status == Ready, ReapplyOperatorPause(ctx, tx, run)
}
