package runstate

import (
	"context"

	"postrider/agent"
	"postrider/executor/internal/callorder"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inputstate"
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Cancel makes an input the run's cancellation, in place of any earlier one. The run takes that step next, even if it is
// paused, also by an operator.
func Cancel(ctx context.Context, tx *sqlite.Tx, run, input int64) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	if err := r.makeReady(ctx, tx, "to be cancelled"); err != nil {
		return err
	}
	return r.setRequests(ctx, tx, r.operatorPause, input)
}

// ForceCancel ends a run as failed, in a step that leaves the state unchanged. As a step, it can be undone by a rewind.
func ForceCancel(ctx context.Context, tx *sqlite.Tx, run int64, reason string) error {
	r, err := read(ctx, tx, run)
	if err != nil {
		return err
	}

	r.step++
	if err := r.fail(ctx, tx, Failure{Reason: reason, Code: errcode.Cancelled}); err != nil {
		return err
	}
	return history.AppendUnchanged(ctx, tx, r.head.Branch, string(agent.Fail))
}

func (r *row) fail(ctx context.Context, tx *sqlite.Tx, f Failure) error {
	if err := r.emit(ctx, tx, record.TypeRunFailed, f.Reason); err != nil {
		return err
	}
	return r.reset(ctx, tx, notEnded, Failed, f)
}

// endCancellation follows when the run's cancellation has been consumed or withdrawn.
func endCancellation(ctx context.Context, tx *sqlite.Tx, run int64) error {
	err := update(ctx, tx, "end cancellation",
		"UPDATE run SET cancel_input = NULL, hold = iif("+notEnded+", hold, NULL) WHERE id = ?", run)
	if err != nil {
		return err
	}
	return callorder.Reorder(ctx, tx, run)
}

// setRequests replaces an operator's pause and cancellation, and suspends or releases the run's calls accordingly. It
// drops the input of a replaced cancellation, which the agent would otherwise get as an ordinary one.
func (r *row) setRequests(ctx context.Context, tx *sqlite.Tx, operatorPause string, cancelInput int64) error {
	if operatorPause == r.operatorPause && cancelInput == r.cancelInput {
		return nil
	}

	if r.cancelInput != 0 && r.cancelInput != cancelInput {
		reason := "the run has ended"
		if cancelInput != 0 {
			reason = "the run was cancelled again"
		}
		if err := inputstate.Drop(ctx, tx, r.cancelInput, inputstate.Reason{Text: reason}); err != nil {
			return err
		}
	}

	err := update(ctx, tx, "store hold and cancellation", "UPDATE run SET hold = ?, cancel_input = ? WHERE id = ?",
		sqlite.NullIfZero(operatorPause), sqlite.NullIfZero(cancelInput), r.id)
	if err != nil {
		return err
	}
	return callorder.Reorder(ctx, tx, r.id)
}
