package journal

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Statuses of an operation, besides those of a call's result.
const (
	Waiting   = "waiting"
	OK        = "ok"
	TimedOut  = "timed_out"
	Abandoned = "abandoned" // the workflow has stopped waiting for it
	NotSent   = "not_sent"  // a send or publish after the workflow was stopped
	Skipped   = "skipped"   // a resume whose undo an operator has given up
)

// ChildrenTimer is the ID of the timer after which an unattended workflow stops waiting for its cancelled children.
const ChildrenTimer = "children"

// Deadline is the name of the sleep that stands for a timeout of asyncio.
const Deadline = "timeout"

// Operation is something that a workflow has done or waits for. Its start, cancellation and abort count as operations too.
type Operation struct {
	ID      string
	Kind    string   // start, cancel, abort, call, run, sleep, receive, select, message, ask, device, send, publish, release, resume or turn
	Name    string   // a tool, a function, an input's type, a topic, or an agent and a type
	Types   []string // the input types of a receive, a select or a message
	Timed   bool     // the operation has a timer
	Undo    bool     // the operation belongs to the compensation
	Started *Entry

	Cancelling bool // the operation is an ask whose child is being cancelled

	Status string
	Result *Entry // the entry that has ended it, with any data or error; nil: none
}

// Operations derives the operations from the entries, in the order of their start. timers has the IDs of the operations
// whose timers are pending. If the run has ended, no operation is waiting.
func (j *Journal) Operations(timers []string, ended bool) []*Operation {
	r := reader{byID: map[string]*Operation{}, inputs: map[int64]*Entry{}, unmatched: map[string]bool{}}
	for _, id := range timers {
		r.unmatched[id] = true
	}
	for i := range j.Entries {
		if e := &j.Entries[i]; e.Kind == "timer" {
			r.unmatched[e.Op] = true
		}
	}

	for i := range j.Entries {
		r.apply(&j.Entries[i])
		r.start(&j.Entries[i])
	}

	if j.Waiting != nil && len(r.open) > len(j.Waiting) {
		r.abandonUnlisted(slices.Clone(j.Waiting))
	}
	r.abandon(func(*Operation) bool { return ended || j.Ended() })
	return r.list
}

// AwaitedTypes returns the types of the inputs that the workflow is waiting for.
func (j *Journal) AwaitedTypes() (types []string) {
	if !j.Started() {
		return []string{Start}
	}

	for _, op := range j.Operations(nil, false) {
		if op.Status == Waiting {
			types = append(types, op.Types...)
		}
	}
	return types
}

// FailedUndo returns the operation resume with which the workflow has paused at an undo, or nil.
func (j *Journal) FailedUndo() *Operation {
	for _, op := range j.Operations(nil, false) {
		if op.Kind == "resume" && op.Name != "" && op.Status == Waiting { // without a name, it follows a gather
			return op
		}
	}
	return nil
}

// FollowsFrom reports whether a chain of operations leads from the success of one of the calls to the latest entry. A
// parallel branch has no such chain.
func (j *Journal) FollowsFrom(callIDs []string) bool {
	sorted := slices.Sorted(slices.Values(callIDs))
	follows := map[int64]bool{}
	for _, op := range j.Operations(nil, false) {
		if op.Result == nil || op.Result.Step <= op.Started.Step {
			continue
		}
		if _, found := slices.BinarySearch(sorted, op.ID); found && op.Status == OK || follows[op.Started.Step] {
			follows[op.Result.Step] = true
		}
	}
	return !j.Empty() && follows[j.Entries[len(j.Entries)-1].Step]
}

// reader follows a journal as the SDKs do, but without the workflow's code.
type reader struct {
	list    []*Operation
	open    []*Operation
	byID    map[string]*Operation
	inputs  map[int64]*Entry // by step
	stopped bool             // after a failure or a cancellation, only compensations and cleanup can start

	unmatched map[string]bool // the IDs of the operations whose timers are pending or have fired
}

// abandonUnlisted ends the waits that have lost a race, or whose task was cancelled. No entry records that, but the summary
// omits them. Of equal ones, those with a pending timer still wait, and then the newest.
func (r *reader) abandonUnlisted(listed []string) {
	for _, timed := range []bool{true, false} {
		for _, op := range slices.Backward(r.open) {
			switch i := slices.Index(listed, strings.TrimSuffix(op.Kind+" "+op.Name, " ")); {
			case r.unmatched[op.ID] != timed:
			case i >= 0:
				listed[i] = ""
			case op.Types != nil || slices.Contains([]string{"sleep", "run", OpDevice}, op.Kind):
				op.Status = Abandoned
			}
		}
	}
}

// apply ends the operations that an entry concerns.
func (r *reader) apply(e *Entry) {
	switch op := r.byID[e.Op]; {
	case e.Kind == Start:
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Started: e, Status: OK, Result: e})
	case e.Kind == Cancel:
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Name: e.Reason, Started: e, Status: "cancelled"})
		r.stop()
	case e.Kind == Abort:
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Name: e.Cause, Started: e, Status: "failed", Result: e})
		r.abort(e)
	case e.Kind == "timer" && e.Op == ChildrenTimer:
		for _, ask := range slices.Clone(r.open) {
			if ask.Cancelling {
				r.finish(ask, "unconfirmed", e)
			}
		}
	case e.Kind == "input":
		r.inputs[e.Step] = e
	case e.Kind == "message":
		for _, id := range e.Waits {
			if wait := r.byID[id]; wait != nil {
				r.finish(wait, OK, e)
			}
		}
	case op == nil:
	case e.Kind == "timer" && op.Kind == "sleep":
		r.finish(op, OK, e)
	case e.Kind == "timer" || e.Status == "expired":
		r.finish(op, TimedOut, e)
	case op.Kind == OpDevice:
		r.finishOlder(op, e)
		r.finish(op, e.Status, e)
	default:
		r.finish(op, e.Status, e)
	}
}

// finishOlder gives the result of an operation to the older ones of its kind and name.
func (r *reader) finishOlder(op *Operation, e *Entry) {
	older := r.open[:max(0, slices.Index(r.open, op))]
	for _, other := range slices.Clone(older) {
		if other.Kind == op.Kind && other.Name == op.Name {
			r.finish(other, e.Status, e)
		}
	}
}

// start adds the operations that an entry has caused.
func (r *reader) start(e *Entry) {
	var latest *Operation
	for i, recorded := range e.Ops {
		switch op := parseOperation(recorded); op.Kind {
		case "take":
			r.take(op.Name, latest)
		case "fail":
			r.stop()
		case "cancel":
			r.cancelChild(r.byID[op.Name])
		case "withdraw": // a call of an earlier step may have started
			r.abandon(func(open *Operation) bool { return open.ID == op.Name && (open.Kind != "call" || open.Started == e) })
		case "expire":
			if sleep := r.byID[op.Name]; sleep != nil {
				r.finish(sleep, OK, &Entry{Step: e.Step, Now: e.Now}) // the entry's data belongs to another operation
			}
		case OpKeep:
			r.reopen(r.byID[op.Name])
		case "interrupt":
			r.endWaits()
		case "skip", "return", "restart", "race", OpPass, OpUnread, OpCleanup, OpRollback, OpUndo, OpWithdrawn:
		default:
			rollsBack := i > 0 && e.Ops[i-1] == OpUndo
			cleansUp := i > 0 && parseOperation(e.Ops[i-1]).Kind == OpCleanup && op.Kind != OpRelease
			op.ID, op.Started = e.Tag+"."+strconv.Itoa(i), e
			op.Undo = rollsBack || r.stopped && op.Status != NotSent && !cleansUp
			r.list, r.byID[op.ID], latest = append(r.list, op), op, op
			if op.Status == Waiting {
				r.open = append(r.open, op)
			}
		}
	}
}

// abort ends all waits, except for calls and cancelled children. It adds those whose entries the abort has dropped.
func (r *reader) abort(e *Entry) {
	for _, left := range e.Open {
		if r.byID[left.ID] == nil {
			op := &Operation{
				ID: left.ID, Kind: left.Kind, Name: left.Name, Started: e, Status: Waiting,
				Undo: left.Compensation, Cancelling: left.Cancelling,
			}
			r.list, r.open, r.byID[op.ID] = append(r.list, op), append(r.open, op), op
		}
	}

	r.stopped = true
	r.abandon(func(op *Operation) bool { return op.Kind != "call" && !op.Cancelling })
}

// cancelChild makes an ask wait again, for the end of its child.
func (r *reader) cancelChild(ask *Operation) {
	if ask == nil {
		return
	}

	r.reopen(ask)
	ask.Cancelling, ask.Timed = true, false
}

// reopen makes an operation wait again.
func (r *reader) reopen(op *Operation) {
	if op == nil {
		return
	}

	if !slices.Contains(r.open, op) {
		r.open = append(r.open, op)
	}
	op.Status, op.Result = Waiting, nil
}

// take gives the input of a step to a receive: the one that has just started, or else one that waits for its type.
func (r *reader) take(step string, latest *Operation) {
	n, _ := strconv.ParseInt(step, 10, 64)
	input := r.inputs[n]
	if input == nil {
		return
	}

	if latest == nil {
		latest = r.receiverOf(input.Type)
	}
	if latest != nil {
		r.finish(latest, OK, input)
	}
}

// receiverOf returns the receive that has taken an input. The journal does not say which of several has matched it. A
// match cancels the timer, so this prefers the oldest that is not known to have kept its timer.
func (r *reader) receiverOf(inputType string) (oldest *Operation) {
	for _, op := range r.open {
		switch {
		case !slices.Contains(op.Types, inputType):
		case !r.unmatched[op.ID]:
			return op
		case oldest == nil:
			oldest = op
		}
	}
	return oldest
}

func (r *reader) finish(op *Operation, status string, result *Entry) {
	op.Status, op.Result = status, result
	r.open = slices.DeleteFunc(r.open, func(other *Operation) bool { return other == op })
}

func (r *reader) stop() {
	r.stopped = true
	r.endWaits()
}

// endWaits leaves the calls open, because they may have started. A deadline outlasts an interruption.
func (r *reader) endWaits() {
	r.abandon(func(op *Operation) bool {
		return op.Kind != "call" && !op.Undo && !op.Cancelling && (r.stopped || op.Kind != "sleep" || op.Name != Deadline)
	})
}

func (r *reader) abandon(selected func(*Operation) bool) {
	r.open = slices.DeleteFunc(r.open, func(op *Operation) bool {
		if selected(op) {
			op.Status = Abandoned
		}
		return op.Status == Abandoned
	})
}

var argumentChecksum = regexp.MustCompile(`(^| )[0-9a-f]{12}$`)

// parseOperation splits a recorded operation, such as "ask credit check b005c535822f timeout". Its name may have spaces.
func parseOperation(recorded string) *Operation {
	op := &Operation{Status: Waiting}
	op.Kind, op.Name, _ = strings.Cut(recorded, " ")

	switch op.Kind {
	case "sleep":
		op.Timed = true
	case "receive":
		op.Name, op.Timed = strings.CutSuffix(op.Name, " timeout")
		op.Types = []string{op.Name}
	case "message":
		op.Name, op.Timed = strings.CutSuffix(op.Name, " timeout")
		op.Types = []string{TypeMessage}
	case "select":
		op.Name, op.Timed = strings.CutSuffix(op.Name, " timeout")
		_ = json.Unmarshal([]byte(op.Name), &op.Types) // a malformed list matches no input
	case OpDevice:
		op.Name, op.Timed = strings.CutSuffix(op.Name, " timeout")
	case "unsent":
		op.Kind, op.Name, _ = strings.Cut(op.Name, " ")
		op.Status = NotSent
	case "ask":
		op.Name, op.Timed = strings.CutSuffix(op.Name, " timeout")
		op.Name = argumentChecksum.ReplaceAllString(op.Name, "")
	case "call", "run":
		op.Name = argumentChecksum.ReplaceAllString(op.Name, "")
	case "send", "publish":
		op.Name, op.Status = argumentChecksum.ReplaceAllString(op.Name, ""), OK
	}
	return op
}
