package executor

import (
	"context"
	"errors"

	"postrider/executor/internal/calls"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// A step's commit stores its calls as started if their tools are ready, which saves each call a commit. The runner finds
// the other calls in the database.

// reservingRunner is a CallRunner that can prepare a tool for a call that is not stored yet.
type reservingRunner interface {
	Reserve(tool, agent string) *calls.Reservation
}

// reservation is the runner's place for a call of a plan.
type reservation struct {
	*calls.Reservation
	request *calls.Request
	isLast  bool // the plan has no further call
}

// reservations are for the first calls of a plan. Their owner must call await before the write, and end after it.
type reservations []reservation

func (e *Executor) reserveCalls(a *attempt) (list reservations) {
	runner, ok := e.o.Calls.(reservingRunner)
	if !ok {
		return nil
	}

	for i := range a.plan.calls {
		request := &a.plan.calls[i]
		mustWait := request.Unknown || request.NeedsApproval || i > 0 && !request.Parallel
		if mustWait {
			break
		}

		r := runner.Reserve(request.Tool, a.claim.agent)
		if r == nil {
			break
		}
		list = append(list, reservation{r, request, i == len(a.plan.calls)-1})
	}
	return list
}

// await lets the write start the calls whose tools are ready before limit ends.
func (list reservations) await(limit context.Context) {
	for _, r := range list {
		select {
		case <-r.Prepared:
		case <-limit.Done():
		}

		if retry.Closed(r.Prepared) {
			r.request.Terms = r.Terms
		}
	}
}

// end gives the runner the calls that the write has started, and frees the other places. hasStep says whether the write
// has included the step, and err is its error. end reports whether all calls of the plan have started.
func (list reservations) end(hasStep bool, err error) (allStarted bool) {
	mayBeStored := hasStep && (err == nil || errors.Is(err, sqlite.ErrCommitUnknown))
	allStarted = len(list) > 0 && list[len(list)-1].isLast

	for _, r := range list {
		started := r.request.Started
		if !mayBeStored {
			started = nil
		}
		r.request.Terms = nil
		r.request.Started = nil

		r.Outcome <- calls.StartOutcome{Call: started, Args: r.request.Args, Err: err}
		allStarted = allStarted && started != nil
	}
	return allStarted
}
