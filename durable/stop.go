package durable

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/record"
	"postrider/internal/record/journal"
)

// This file ends the operations of a workflow or a branch that is cancelled, or has ended.

const (
	typeCancelChild = "postrider.ask.cancel"

	// childDeadline is how long an unattended workflow waits for the children that it has cancelled.
	childDeadline = 5 * time.Minute
)

// phase says how far a run has come toward its end. It never decreases in an execution. An abort takes a new one.
//
//	                  running
//	                     │
//	    ┌────────────────┼─────────────────────┐
//	    │ the function   │ a cancellation, or  │ the function fails,
//	    │ returns, or    │ a rollback gives    │ or an abort
//	    │ restarts       │ up an undo          │ replaces it
//	    ▼                ▼                     ▼
//	returning ─(1)─▶ unwinding ────(2)────▶ failing ──(3)──▶ compensating
//	    │  │             │                     ▲                  │
//	    │  └─────────────│─────────(4)─────────┘                  │ the undo list is empty
//	    ▼                ▼ (5)                                    ▼
//	DONE or RESTART     DONE                                    FAILED
//
//	(1) A cancellation arrives while calls, children or branches remain.
//	(2) The function fails, restarts or has ignored the stop, or a function of Cleanup has failed.
//	(3) The calls, children and other branches have ended.
//	(4) A function of Cleanup has failed in a branch that the return has cancelled.
//	(5) The function has succeeded before any wait has returned the stop's error.
//
// The words in capitals are not phases: stopState.outcome and stopState.restart record them. A run that is cancelled
// before its start has no function, and goes from unwinding straight to FAILED.
type phase int

const (
	// phaseRunning is the only phase in which the code can open operations outside Cleanup.
	phaseRunning phase = iota

	// phaseReturning waits for the remaining calls and branches of a function that has returned. Holds stay.
	phaseReturning

	// phaseUnwinding lets the function return after the run has been stopped by an error. From this phase on, children
	// are cancelled and waited for, and cleanup first releases the holds.
	phaseUnwinding

	// phaseFailing waits for the remaining calls, children and branches. No rollback begins, because the whole undo list
	// will be performed.
	phaseFailing

	// phaseCompensating performs the undo list. A cancellation changes nothing now.
	phaseCompensating
)

// stopState says how far a run has come toward its end, and why.
type stopState struct {
	// phase changes only through moveTo.
	phase phase

	// err is the error of the first stop, which new operations return. It is nil exactly in phaseRunning.
	err error

	// cancellation is set if the run has been cancelled, even if an earlier stop has set err.
	cancellation error

	// interruption is set once the code has been told of the stop. A function that returns after that fails.
	interruption error

	// cleanupErr is the first error of a function of Cleanup. It can be set in any phase.
	cleanupErr error

	// outcome is the JSON of the run's result or failure, once the run has ended.
	outcome json.RawMessage

	// result is agent.Done or agent.Fail. It is set together with outcome.
	result agent.Next

	// restart is the data of the next start, once the run is ready to restart.
	restart json.RawMessage
}

// moveTo enters a phase, unless the run is already past it. Only the first error counts.
func (s *stopState) moveTo(to phase, err error) {
	s.phase = max(s.phase, to)
	s.err = cmp.Or(s.err, err)
}

func (s *stopState) hasBegun() bool { return s.phase > phaseRunning }

// appliesTo reports whether the run has stopped, and op has no Cleanup to protect it.
func (s *stopState) appliesTo(op *operation) bool { return s.hasBegun() && !op.isCleanup() }

// isComplete reports whether the run has ended, or is ready to restart.
func (s *stopState) isComplete() bool { return s.outcome != nil || s.restart != nil }

func cancellation(reason *string) error {
	return newError(ErrCancelled, "%s", strings.TrimSuffix("cancelled: "+*cmp.Or(reason, new("")), ": "))
}

func (x *execution) cancel(e *entry) {
	if x.stop.phase == phaseCompensating {
		return
	}

	x.stop.cancellation = cmp.Or(x.stop.cancellation, cancellation(e.Reason))
	x.stopWaits(phaseUnwinding, x.stop.cancellation)
	for _, op := range x.ops {
		if op.isOrdinaryCall() && x.live {
			x.out.CancelCalls = append(x.out.CancelCalls, op.ID)
		}
	}

	if x.start == nil {
		x.start = &entry{}
		if x.restarted != nil {
			x.start.Asker = x.restarted.Asker
		}
		x.fail(x.stop.cancellation, "")
	}
}

// stopWaits enters a phase, ends all waits, and refuses new operations. Calls and children stay open, because they may be
// acting. An undo continues, and so does cleanup. That delays the undo list, so the holds end now.
func (x *execution) stopWaits(to phase, err error) {
	x.stop.moveTo(to, err)

	cancelChildren := to >= phaseUnwinding
	if cancelChildren {
		x.ops = append(x.ops, x.timedOut...)
		x.timedOut = nil
	}

	for _, op := range slices.Clone(x.ops) {
		switch {
		case op.Cancelling || op.Compensation:
		case op.isCleanup():
			x.record(journal.OpKeep + " " + op.ID)
		case op.Kind == "call":
		case cancelChildren && x.hasStartedChild(op):
			x.cancelChild(op)
		default:
			if x.isNew(op) && !op.Detach {
				x.reportNotCalled(op)
			}
			x.finish(op, x.stop.err)
		}
	}

	if x.find((*operation).isCleanup) != nil {
		x.releaseHolds()
	}
}

// hasStartedChild reports whether an earlier entry has sent the start of op's child.
func (x *execution) hasStartedChild(op *operation) bool { return op.Child != nil && !x.isNew(op) }

// cancelBranches is stopWaits for some branches and those that they have started.
func (x *execution) cancelBranches(roots ...*branch) {
	err := newError(ErrCancelled, "the branch was cancelled")
	for _, b := range x.branches {
		for _, root := range roots {
			if b.isWithin(root) {
				b.cancelled = cmp.Or(b.cancelled, err)
				b.cancelledAt = max(b.cancelledAt, root.firstBlock.level())
			}
		}
	}

	x.withdrawCancelled()
	if x.stop.hasBegun() {
		return
	}

	x.timedOut = slices.DeleteFunc(x.timedOut, func(ask *operation) bool {
		isCancelled := slices.ContainsFunc(roots, ask.branch.isWithin)
		if isCancelled {
			x.ops = append(x.ops, ask)
			x.cancelChild(ask)
		}
		return isCancelled
	})
}

// withdrawCancelled withdraws the operations of the cancelled branches, unless the stop has already dealt with them.
func (x *execution) withdrawCancelled() {
	for _, op := range slices.Clone(x.ops) {
		isEnding := op.withdrawn || op.Cancelling || x.stop.appliesTo(op)
		if isEnding || op.Compensation {
			continue
		}
		if err := x.refusalOf(op.branch); err != nil {
			x.withdraw(op, err)
		}
	}
}

// withdraw ends an operation. A call or a child of an earlier step may be acting, so its result decides.
func (x *execution) withdraw(op *operation, err error) {
	op.withdrawn = true
	if op.acts() {
		x.record("withdraw " + op.ID)
	}

	awaitsOutcome := op.Kind == "call" || op.Child != nil
	switch {
	case x.isNew(op) || !awaitsOutcome:
		x.out.Calls = slices.DeleteFunc(x.out.Calls, func(c agent.Call) bool { return c.ID == op.ID })
		x.finish(op, err)
	case op.Child != nil:
		x.cancelChild(op)
	case x.live:
		x.out.CancelCalls = append(x.out.CancelCalls, op.ID)
	}
}

func (x *execution) cancelChild(op *operation) {
	x.record("cancel " + op.ID)
	if op.Timer {
		x.cancelCommand(op.ID)
	}
	x.cancelCommand(askPrefix + op.ID)

	reason := "its parent no longer waits for it"
	if x.stop.hasBegun() {
		reason = record.Truncate("its parent has stopped ("+x.stop.err.Error()+")", 200)
	}
	x.command(agent.Command{
		Agent: op.Child.Agent, Run: op.Child.Run, Type: typeCancelChild, ID: "cancel:" + op.ID,
		Data: value.MustEncode(map[string]string{"id": askPrefix + op.ID, "reason": reason}),
	})

	if x.request.Unattended && !x.awaitsChildren() { // one timer serves all, because a step's commands are limited
		const id = journal.ChildrenTimer
		x.command(agent.Command{Type: journal.TypeTimer, ID: id, Data: []byte(`"` + id + `"`), In: childDeadline})
	}
	op.Cancelling = true
	op.Timer = false
}

func (x *execution) awaitsChildren() bool {
	return x.find(func(op *operation) bool { return op.Cancelling }) != nil
}

// endChild ends the ask of a cancelled child that has not succeeded.
func (x *execution) endChild(op *operation, e *entry) {
	if e.Status == statusUnconfirmed {
		x.emit(journal.TypeCancelUnconfirmed, op.Child)
	}

	err := errorOf(op.String(), e)
	if x.stop.appliesTo(op) || kindOf(err) != ErrUncertain { //nolint:errorlint // a sentinel
		err = cmp.Or(x.refusalOf(op.branch), err)
	}
	x.finish(op, err)
}

// abandonChildren follows childDeadline.
func (x *execution) abandonChildren() {
	for _, op := range slices.Clone(x.ops) {
		if op.Cancelling {
			x.endChild(op, &entry{Status: statusUnconfirmed})
		}
	}
}

// drain waits until the calls and children have ended, and the other branches have returned.
func (x *execution) drain() {
	self := x.running.Load()
	x.await(func() bool {
		return len(x.ops) == 0 && !slices.ContainsFunc(x.branches, func(b *branch) bool { return b != self && !b.done })
	})

	for _, b := range x.futures {
		if a, _ := publicForm(b.err); !b.waited && kindOf(b.err) != ErrCancelled { //nolint:errorlint // a sentinel
			text := record.Shorten(a.Error, maxErrorText) // thousands of branches may fail in one step
			x.emit("workflow.unawaited_failure", map[string]string{"operation": b.latest, "error": text})
			x.reportPlainError(b, b.err)
		}
	}
	x.futures = nil
}
