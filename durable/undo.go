package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/durable/internal/value"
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

// Undo is an item of a workflow's undo list.
type Undo struct {
	w    *Workflow
	item *undoItem
}

// Withdraw takes the item off the list, for example because a capture has replaced the authorization that it would void. It
// does nothing if the item has been withdrawn, if its turn has come, or if u is the zero value.
func (u Undo) Withdraw() {
	if u.w != nil {
		u.w.enter()
		u.item.withdrawn = true
	}
}

// UndoEffects puts messages and commands on a workflow's undo list.
type UndoEffects struct{ w *Workflow }

// Publish registers a message, which is published as by [Effects.Publish] when its turn comes.
func (e UndoEffects) Publish(m Message) Undo { return e.w.register(e.w.publishEffect(m).asUndo()) }

// Send registers a command, which is sent as by [Effects.Send] when its turn comes.
func (e UndoEffects) Send(c Command) Undo { return e.w.register(e.w.sendEffect(c).asUndo()) }

// undoList has the actions that a failure must reverse, and what is known of those that it cannot.
type undoList struct {
	// items has the undos that have not had their turn, or are having it, oldest first.
	items []*undoItem

	// current is the item whose turn it is, or nil.
	current *undoItem

	// registered has the items that this step has added.
	registered []*undoItem

	// acted has the IDs of the calls and asks that have succeeded, and that no undo has followed.
	acted []string

	// holds has the holds on devices that cleanup may have to release before the items do.
	holds []hold

	// incomplete means that an action may remain: an undo has been given up or skipped, or an abort has missed one.
	incomplete bool

	// sawUncertain means that an operation has ended with ErrUncertain. The code may have dealt with that, so a parent
	// is told of it only after a plain error or an abort.
	sawUncertain bool
}

// popAction removes the latest of acted and returns it, or "" if there is none.
func (l *undoList) popAction() string {
	last := len(l.acted) - 1
	if last < 0 {
		return ""
	}

	id := l.acted[last]
	l.acted = l.acted[:last]
	return id
}

// contains reports whether an item has that effect.
func (l *undoList) contains(effect json.RawMessage) bool {
	return slices.ContainsFunc(l.items, func(u *undoItem) bool { return bytes.Equal(u.Effect, effect) })
}

// endTurn takes u off the list.
func (l *undoList) endTurn(u *undoItem) {
	l.current = nil
	l.items = slices.DeleteFunc(l.items, func(other *undoItem) bool { return other == u })
}

// leftover returns the list as an abort needs it.
func (l *undoList) leftover() leftover {
	return leftover{Undo: storedUndos(l.items, l.current), NotUndone: l.incomplete || l.sawUncertain}
}

// undoItem is an undo with what only the running code knows of it.
type undoItem struct {
	undo
	scope *scope // nil: only the end of the workflow performs it

	// A withdrawn item stays on the list, because the journal may show that older code has performed it.
	withdrawn bool

	sent bool // it is a message or a command, and has been performed
}

// snapshot returns the undo, which never changes, with its JSON.
func (u *undoItem) snapshot() *undo {
	if u.text == nil {
		u.text = value.MustEncode(&u.undo)
	}
	return &u.undo
}

// register adds an item. After a restore, the node needs to know which action an unattended workflow's item follows.
func (w *Workflow) register(u undo) Undo {
	x := w.enter()
	if x.request.Unattended {
		u.After = x.undo.popAction()
	}

	item := &undoItem{undo: u, scope: x.running.Load().scope}
	x.addUndo(item)
	return Undo{w, item}
}

func (x *execution) addUndo(item *undoItem) {
	x.checkUndo(item)
	x.undo.items = append(x.undo.items, item)
	if x.live {
		x.undo.registered = append(x.undo.registered, item)
	}
}

// storedUndos returns a list as an abort needs it. The item whose turn it is comes last, even if it has been withdrawn.
func storedUndos(items []*undoItem, current *undoItem) (list []*undo) {
	list = slices.Grow(list, len(items))
	for _, u := range items {
		if u != current && !u.withdrawn {
			list = append(list, u.snapshot())
		}
	}
	if current != nil {
		list = append(list, current.snapshot())
	}
	return list
}

// compensate stops the workflow, performs the list and fails the run. started is the call of the latest item, if that was
// already in flight.
func (x *execution) compensate(err error, cause string, started *operation) {
	x.withdrawUnstarted()
	x.stopWaits(phaseFailing, newError(ErrCancelled, "the workflow has failed"))
	x.drain()

	x.stop.moveTo(phaseCompensating, x.stop.err)
	for len(x.undo.items) > 0 {
		x.settle(x.undo.items[len(x.undo.items)-1], started)
		started = nil
	}
	x.fail(x.stop.finalError(err), cause)
}

// withdrawUnstarted withdraws the calls of earlier steps that have not started, except that of an undo.
func (x *execution) withdrawUnstarted() {
	if !x.live || x.stop.cancellation != nil { // a cancellation has already withdrawn them
		return
	}

	var calls []string
	for _, op := range x.ops {
		if op.isOrdinaryCall() && !x.isNew(op) {
			calls = append(calls, op.ID)
		}
	}
	if calls == nil {
		return
	}

	if x.find(func(op *operation) bool { return op.Compensation || op.isCleanup() }) != nil {
		x.out.CancelUnstarted = calls
	} else {
		x.out.Withdraw = agent.WithdrawUnstarted
	}
}

// settle performs an item and takes it off the list. It returns false if an unattended workflow has given the item up.
func (x *execution) settle(u *undoItem, started *operation) (ok bool) {
	x.undo.current = u
	ok = x.performUntilDecided(u, started)
	x.undo.endTurn(u)
	return ok
}

func (x *execution) performUntilDecided(u *undoItem, started *operation) (ok bool) {
	withdrawn := journal.OpWithdrawn + " " + u.Name
	for ; ; started = nil {
		if x.decide(withdrawn, u.withdrawn) {
			x.record(withdrawn)
			return true
		}

		err := x.perform(u, started)
		if err == nil {
			return true
		}

		if !x.pausesAt(u) {
			status := agent.CallError
			if errors.Is(err, ErrUncertain) {
				status = agent.CallUncertain
			}
			x.emit(journal.TypeUndoFailed, map[string]string{"operation": u.Name, "status": string(status)})
			x.undo.incomplete = true
			return false
		}

		if skipped := x.awaitStep("resume", u.undo); skipped != nil {
			x.emit(journal.TypeUndoSkipped, map[string]string{"operation": u.Name})
			x.undo.incomplete = true
			return true
		}
	}
}

// pausesAt reports whether the run waits for an operator after an item has failed.
func (x *execution) pausesAt(u *undoItem) bool {
	resume, ops := "resume "+u.Name, x.entry.Ops
	if x.live || x.stop.phase == phaseCompensating {
		return x.decide(resume, !x.request.Unattended)
	}
	return x.position+1 < len(ops) && ops[x.position] == journal.OpUndo && ops[x.position+1] == resume
}

// awaitStep waits for the run's next step without input. With the kind resume, the run pauses before it.
func (x *execution) awaitStep(kind string, u undo) error {
	op := &operation{Kind: kind, Name: u.Name, Compensation: true}
	x.markRollback()
	x.open(op)
	return x.wait(op)
}

func (x *execution) perform(u *undoItem, started *operation) error {
	if x.start.Singly && started == nil { // so that an item which the node refuses does not block the others
		if err := x.awaitStep("turn", u.undo); err != nil {
			return err
		}
	}

	stored, err := agent.DecodeEffects(fmt.Appendf(nil, `{%q:[%s]}`, u.Field, u.Effect))
	if err != nil {
		return &Failure{Text: err.Error()}
	}
	if len(stored.Calls) == 0 {
		x.markRollback()
		u.sent = true
		x.recordEffect(u.Name+" "+u.Checksum, func() json.RawMessage { return u.Effect })
		if x.live {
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

		x.markRollback()
		return x.call(&operation{Compensation: true}, stored.Calls[0], x.checksumOf(u.undo))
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
	left := x.undo.leftover()
	left.Open = slices.Grow(left.Open, len(x.ops))
	for _, op := range x.ops {
		if op.Timer || op.acts() {
			left.Open = append(left.Open, op.snapshot())
		}
	}
	for _, ask := range x.timedOut {
		left.Open = append(left.Open, ask.snapshot())
	}
	return left
}

// finishLeftover takes the place of the workflow's function after an abort.
func (x *execution) finishLeftover(b *branch) {
	abort := x.start
	for _, u := range abort.Undo {
		x.undo.items = append(x.undo.items, &undoItem{undo: *u})
	}

	var started *operation
	for _, stored := range abort.Open {
		op := &operation{opened: *stored, branch: b}
		op.Compensation = op.Compensation && op.Kind == "call" // the delay before a retry ends with the abort
		x.ops = append(x.ops, op)
		if op.Compensation {
			started = op
		}
	}
	x.compensate(&Failure{Text: abort.Error}, abort.Cause, started)
}
