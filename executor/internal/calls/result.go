package calls

import (
	"context"
	"fmt"

	"postrider/agent"
	"postrider/executor/internal/callorder"
	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// Result is a call that its tool has ended, and whose end is not stored yet.
type Result struct {
	Call
	// Input carries the result. It has the position of the moment at which the tool returned, so no later input overtakes it.
	Input inbox.Arrival
}

// Returned returns the Result of a started call whose tool has returned at a steady time.
func (c Call) Returned(r agent.CallResult, steadyUS int64) *Result {
	c.Status = Done
	c.Outcome = r.Status
	c.Error = cleanText(r.Error)
	c.result = r.Result

	input := c.input(r)
	input.PositionUS = steadyUS
	input.Assumed = &ingress.Assumed{}
	return &Result{c, input}
}

// IsPlainSuccess reports whether Store applies to the result.
func (r *Result) IsPlainSuccess() bool { return r.Outcome == agent.CallOK && r.RestoreMark == 0 }

// Store is FinishWith for a caller that stores the input as consumed, and appends the event after the step headStep.
// hasOthers says whether the run has other unfinished calls. Store changes nothing unless the call is started and live.
func (r *Result) Store(
	ctx context.Context, tx *sqlite.Tx, headStep int64, hasOthers bool,
) (event record.Record, stored bool, err error) {
	n, _, err := tx.Exec(ctx, `UPDATE call SET
			status = 'done', finished = 1, outcome = 'ok', result = ?, reported_step = ?, updated_us = ?
		WHERE id = ? AND status = 'started' AND undone = 0`,
		r.result, headStep, tx.NowUS, r.Row)
	if err != nil {
		return record.Record{}, false, fmt.Errorf("store call %s: %w", r.ID, err)
	}
	if n != 1 {
		return record.Record{}, false, nil
	}

	r.Promoted = false
	if hasOthers && !r.Parallel {
		r.Promoted, err = callorder.Promote(ctx, tx, r.Run)
	}
	return r.event(tx.NowUS), true, err
}
