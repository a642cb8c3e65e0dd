package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/record/journal"
)

// This file keeps and performs the undo list. Its items are JSON, so performing them needs none of the workflow's code.

const fieldCalls = "calls"

// callEffect is the effect of an undo that is a call.
type callEffect struct {
	Tool     string          `json:"tool"`
	Args     json.RawMessage `json:"args"`
	Parallel bool            `json:"parallel"`
}

// register adds an item. After a restore, the node needs to know which action an unattended workflow's item follows.
func (x *execution) register(u undo, followsAction bool) {
	if last := len(x.acted) - 1; followsAction && x.request.Unattended && last >= 0 {
		u.After, x.acted = x.acted[last], x.acted[:last]
	}
	if x.undo = append(x.undo, u); x.live {
		x.registered = append(x.registered, u)
	}
}

// compensate stops the workflow, performs the list and fails the run. started is the call of the latest item, if that is
// already in flight.
func (x *execution) compensate(err error, cause string, started *operation) {
	isEarlierCall := func(op *operation) bool { return op.Kind == "call" && !op.Compensation && !x.isNew(op) }
	if x.live && x.cancelled == nil && x.find(isEarlierCall) != nil {
		x.out.Withdraw = agent.WithdrawUnstarted
	}

	x.stop(newError(ErrCancelled, "the workflow has failed"), true)
	if started == nil {
		x.drain()
	}

	for x.compensating = true; len(x.undo) > 0; started = nil {
		u := x.undo[len(x.undo)-1]
		switch err := x.perform(u, started); {
		case err == nil:
		case x.decide("resume "+u.Name, !x.request.Unattended):
			_ = x.awaitStep("resume", u) // the next attempt fails again if nothing has changed
			continue
		default:
			status := agent.CallError
			if errors.Is(err, ErrUncertain) {
				status = agent.CallUncertain
			}
			x.emit(journal.TypeUndoFailed, map[string]string{"operation": u.Name, "status": string(status)})
			x.incomplete = true
		}
		x.undo = x.undo[:len(x.undo)-1]
	}
	x.fail(err, cause)
}

// awaitStep waits for the run's next step without input. With the kind resume, the run pauses before it.
func (x *execution) awaitStep(kind string, u undo) error {
	op := &operation{opened: opened{Kind: kind, Name: u.Name, Compensation: true}}
	x.open(op)
	return x.wait(op)
}

func (x *execution) perform(u undo, started *operation) error {
	if x.start.Singly && started == nil { // so that an item which the node refuses does not block the others
		if err := x.awaitStep("turn", u); err != nil {
			return err
		}
	}

	stored, err := agent.DecodeEffects(fmt.Appendf(nil, `{%q:[%s]}`, u.Field, u.Effect))
	if err != nil {
		return &Failure{Text: err.Error()}
	}
	if len(stored.Calls) == 0 {
		if x.record(u.Name + " " + u.Checksum); x.live {
			x.out.Messages = append(x.out.Messages, stored.Messages...)
			x.out.Commands = append(x.out.Commands, stored.Commands...)
		}
		return nil
	}

	return x.repeat(u.Retry, time.Duration(u.Backoff*float64(time.Second)), true, func() error {
		if op := started; op != nil {
			started = nil
			return x.wait(op)
		}
		return x.call(&operation{opened: opened{Compensation: true}}, stored.Calls[0], x.checksumOf(u))
	})
}

// checksumOf returns the recorded checksum if the recorded call has failed. Such a call has not acted, so new code may
// correct its arguments before the run is resumed.
func (x *execution) checksumOf(u undo) string {
	recorded, isCall := strings.CutPrefix(x.expected(), "call "+u.Name+" ")
	if !isCall || recorded == u.Checksum {
		return u.Checksum
	}

	id := x.nextID()
	if slices.ContainsFunc(x.state.entries, func(e *entry) bool {
		return e.Op == id && (e.Status == string(agent.CallError) || e.Status == string(agent.CallRejected))
	}) {
		return recorded
	}
	return u.Checksum
}

// leftover returns what must be finished if the code is given up.
func (x *execution) leftover() leftover {
	left := leftover{Undo: slices.Clone(x.undo), NotUndone: x.incomplete || x.sawUncertain}
	for _, op := range x.ops {
		if op.Timer || op.Kind == "call" || op.Kind == "ask" {
			left.Open = append(left.Open, op.opened)
		}
	}
	for _, ask := range x.timedOut {
		left.Open = append(left.Open, ask.opened)
	}
	return left
}

// finishLeftover takes the place of the workflow's function after an abort.
func (x *execution) finishLeftover(b *branch) {
	abort := x.start
	x.undo = slices.Clone(abort.Undo)

	var started *operation
	for _, stored := range abort.Open {
		op := &operation{opened: stored, branch: b}
		if x.ops = append(x.ops, op); op.Kind == "call" && op.Compensation {
			started = op
		}
	}
	x.compensate(&Failure{Text: abort.Error}, abort.Cause, started)
}
