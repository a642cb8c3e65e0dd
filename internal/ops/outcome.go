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

// Outcome is what has become of an input, for a caller that waits for it.
type Outcome int

// The outcomes.
const (
	InProgress Outcome = iota
	Consumed
	HandedOver

	Dead
	Dropped
	Cancelled
	Paused      // the run is paused at this input
	RunEnded    // the run is done or failed
	Unhosted    // the node does not host the input's agent
	BehindPause // the run is paused, but not at this input
)

// Classify returns the outcome of an input.
func Classify(in *query.InputInfo) Outcome {
	switch in.State {
	case query.InputConsumed:
		return Consumed
	case query.InputHanded:
		return HandedOver
	case query.InputDead:
		return Dead
	case query.InputDropped:
		return Dropped
	case query.InputCancelled:
		return Cancelled
	case query.InputPaused:
		return Paused
	}

	switch {
	case in.RunOver():
		return RunEnded
	case in.State == query.InputUnhosted:
		return Unhosted
	case in.RunStatus == "paused":
		return BehindPause
	}
	return InProgress
}

// Delivered reports whether a step has consumed the input, or it was queued for another node.
func (o Outcome) Delivered() bool { return o == Consumed || o == HandedOver }

// NeedsOperator reports whether the input will not be consumed unless an operator acts.
func (o Outcome) NeedsOperator() bool { return o != InProgress && !o.Delivered() }

// ErrOriginalDeleted means that an input's ID is still known, but its outcome is not.
var ErrOriginalDeleted = errors.New("is a duplicate and was not stored again; retention has deleted the original and its outcome")

// ReadSubmitted reads the current state of a stored input. It prefers the row, because finding a generated ID scans the run's
// inputs.
func ReadSubmitted(ctx context.Context, store *sqlite.Store, sent executor.Submitted) (in query.InputInfo, err error) {
	if sent.Row != 0 {
		in, err = query.ReadInputState(ctx, store, sent.Row)
	} else {
		in, err = query.FindInput(ctx, store, sent.Tenant, sent.Run, sent.ID)
	}
	if sent.Duplicate && errors.Is(err, executor.ErrNotFound) {
		err = fmt.Errorf("%w: input %s of run %s %w", executor.ErrNotFound, sent.ID, sent.Run, ErrOriginalDeleted)
	}
	return in, err
}

// HandOver returns the output of send --wait for an input that was handed over to another node.
func HandOver(sent executor.Submitted, in *query.InputInfo) []byte {
	return Object(append(outcomePairs(sent, in.State), "node", in.Node)...)
}

// Blocked returns the outcome of an input that needs an operator, as the HTTP API reports it.
func Blocked(sent executor.Submitted, in *query.InputInfo) []byte {
	outcome := in.State
	switch Classify(in) {
	case RunEnded:
		outcome = "run-ended"
	case BehindPause:
		outcome = query.InputPaused
	}

	reason := cmp.Or(in.Reason, in.LastError, "the input is "+in.State)
	pairs := append(outcomePairs(sent, outcome), "n", in.Row, "reason", reason)
	if outcome == query.InputPaused {
		pairs = append(pairs, queuePairs(in.RunPending, in.RunOldestDueUS)...)
	}
	return Object(pairs...)
}

func outcomePairs(sent executor.Submitted, outcome string) []any {
	return []any{"tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", sent.Duplicate, "outcome", outcome}
}

// NotConsumed returns the error, with its remedy, that ends send --wait. It returns nil for the other outcomes. These
// include Unhosted and BehindPause, which that command waits out. canReopen is CanReopen for the input's run.
func NotConsumed(in *query.InputInfo, canReopen func() bool) error {
	explain := func(advice Advice, what string) error {
		err := fmt.Errorf("input %s of run %s %s", in.ID, in.Run, what)
		return &remedyError{err, Remedy{Advice: advice, Run: in.Run, Queue: Inbox, Row: in.Row, Backlog: PausedQueue(in)}}
	}

	switch Classify(in) {
	case Dead:
		return explain(RequeueOrDrop, "was dead-lettered: "+Cause(in.Reason))
	case Dropped:
		return explain(NoAdvice, "was dropped: "+in.Reason)
	case Cancelled:
		return explain(NoAdvice, "was cancelled by the agent that sent it")
	case Paused:
		return explain(ResumeOrDrop, "was not consumed: the run is paused at this input: "+Cause(in.LastError))
	case RunEnded:
		what := "was not consumed: run " + in.Run + " is " + in.RunStatus
		if canReopen() {
			return explain(ReopenOrDrop, what)
		}
		return explain(DropRow, what)
	}
	return nil
}
