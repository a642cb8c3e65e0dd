package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// ErrOriginalDeleted means that an input's ID is still known, but its outcome is not.
var ErrOriginalDeleted = errors.New("is a duplicate and was not stored again; retention has deleted the original and its outcome")

// ReadSubmitted reads the current state of a stored input. It prefers the row, because finding a generated ID scans the run's
// inputs.
func ReadSubmitted(ctx context.Context, store *sqlite.Store, sent executor.Submitted) (in query.InputInfo, err error) {
	if sent.Row != 0 {
		in, err = query.ReadInput(ctx, store, sent.Row)
	} else {
		in, err = query.FindInput(ctx, store, sent.Tenant, sent.Run, sent.ID)
	}
	if sent.Duplicate && errors.Is(err, executor.ErrNotFound) {
		err = fmt.Errorf("%w: input %s of run %s %w", executor.ErrNotFound, sent.ID, sent.Run, ErrOriginalDeleted)
	}
	return in, err
}

// HandedOver returns the output of send --wait for an input that was handed over to another node.
func HandedOver(sent executor.Submitted, in *query.InputInfo) []byte {
	return Object(append(outcomePairs(sent, in.State), "node", in.Node)...)
}

// Blocked returns the outcome of an input that will not be consumed without an operator, or nil if the input can proceed. Unlike
// NotConsumed, it includes an agent that is not hosted, and a run that is paused at an earlier input.
func Blocked(sent executor.Submitted, in *query.InputInfo) []byte {
	outcome := in.State
	switch {
	case in.RunOver():
		outcome = "run-ended"
	case NotConsumed(in) != nil, in.State == query.InputUnhosted:
	case in.RunStatus == "paused":
		outcome = query.InputPaused
	default:
		return nil
	}
	return Object(append(outcomePairs(sent, outcome), "n", in.Row, "reason", cmp.Or(in.Reason, in.LastError, "the input is "+in.State))...)
}

func outcomePairs(sent executor.Submitted, outcome string) []any {
	return []any{"tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", sent.Duplicate, "outcome", outcome}
}

// NotConsumed returns the reason why waiting for an input is pointless: it has ended without a step, its run is paused at it, or
// its run has ended. Otherwise it returns nil.
func NotConsumed(in *query.InputInfo) error {
	what := fmt.Sprintf("input %s of run %s", in.ID, in.Run)
	switch {
	case in.State == query.InputDead:
		return fmt.Errorf("%s was dead-lettered: %s", what, in.Reason)
	case in.State == query.InputDropped:
		return fmt.Errorf("%s was dropped: %s", what, in.Reason)
	case in.State == query.InputCancelled:
		return fmt.Errorf("%s was cancelled by the agent that sent it", what)
	case in.State == query.InputPaused:
		return fmt.Errorf("%s was not consumed: the run is paused at this input: %s", what, in.LastError)
	case in.RunOver():
		return fmt.Errorf("%s was not consumed: run %s is %s", what, in.Run, in.RunStatus)
	}
	return nil
}
