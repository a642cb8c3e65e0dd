package durable

import (
	"cmp"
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

func cancellation(reason *string) error {
	return newError(ErrCancelled, "%s", strings.TrimSuffix("cancelled: "+*cmp.Or(reason, new("")), ": "))
}

func (x *execution) cancel(e *entry) {
	if x.compensating {
		return
	}

	x.cancelled = cmp.Or(x.cancelled, cancellation(e.Reason))
	x.stop(x.cancelled, true)
	for _, op := range x.ops {
		if op.Kind == "call" && !op.Compensation && !op.isCleanup() && x.live {
			x.out.CancelCalls = append(x.out.CancelCalls, op.ID)
		}
	}

	if x.start == nil {
		x.start = &entry{}
		if x.restarted != nil {
			x.start.Asker = x.restarted.Asker
		}
		x.fail(x.cancelled, "")
	}
}

// stop ends all waits, and refuses new operations. Calls and children stay open, because they may be acting. An undo
// continues, and so does cleanup. That delays the undo list, so the holds end now.
func (x *execution) stop(err error, cancelChildren bool) {
	x.stopped = cmp.Or(x.stopped, err)
	if cancelChildren {
		x.stoppedByError = true
		x.ops, x.timedOut = append(x.ops, x.timedOut...), nil
	}

	for _, op := range slices.Clone(x.ops) {
		switch {
		case op.Cancelling || op.Compensation:
		case op.isCleanup():
			x.record(journal.OpKeep + " " + op.ID)
		case op.Kind == "call":
		case op.Child != nil && cancelChildren && !x.isNew(op):
			x.cancelChild(op)
		default:
			if x.isNew(op) && !op.Detach {
				x.reportNotCalled(op)
			}
			x.finish(op, x.stopped)
		}
	}

	if x.find((*operation).isCleanup) != nil {
		x.releaseHolds()
	}
}

// cancelBranches is stop for some branches and those that they have started.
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
	if x.stopped != nil {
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
		isStopped := x.stopped != nil && !op.isCleanup()
		if op.withdrawn || op.Cancelling || op.Compensation || isStopped {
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
	if op.Kind == "call" || op.Kind == "ask" {
		x.record("withdraw " + op.ID)
	}

	switch {
	case x.isNew(op) || op.Kind != "call" && op.Child == nil:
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
	if x.stopped != nil {
		reason = record.Truncate("its parent has stopped ("+x.stopped.Error()+")", 200)
	}
	x.command(agent.Command{
		Agent: op.Child.Agent, Run: op.Child.Run, Type: typeCancelChild, ID: "cancel:" + op.ID,
		Data: value.MustEncode(map[string]string{"id": askPrefix + op.ID, "reason": reason}),
	})

	if x.request.Unattended && !x.awaitsChildren() { // one timer serves all, because a step's commands are limited
		const id = journal.ChildrenTimer
		x.command(agent.Command{Type: journal.TypeTimer, ID: id, Data: []byte(`"` + id + `"`), In: childDeadline})
	}
	op.Cancelling, op.Timer = true, false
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
	isStopped := x.stopped != nil && !op.isCleanup()
	if isStopped || kindOf(err) != ErrUncertain { //nolint:errorlint // a sentinel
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
