package durable

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
)

// This file converts an input into an entry, and applies an entry to the operations.

const (
	maxTimedOut = 100

	// maxDepth limits the nesting of data. It leaves room for the levels that the journal adds.
	maxDepth = rawjson.MaxDepth - 10

	// statusUnconfirmed is the status of a cancelled child that may still act.
	statusUnconfirmed = "unconfirmed"
)

// readInput returns the entry for the step's input, or nil if the workflow does not need it. refused says that the node
// has refused the undo whose turn it is.
func (x *execution) readInput(refused bool) *entry {
	switch in := x.request.Input; {
	case in == nil:
		return x.readNext(refused)
	case in.Type == journal.TypeSkipUndo:
		return x.readSkip(in)
	case x.request.Cancelled:
		x.state.Next = nil
		return &entry{Kind: journal.Cancel, Reason: new(reasonOf(in))}
	case in.Type == journal.TypeTimer:
		return x.readTimer(in)
	case in.Type == ingress.TypeHoldAnswer && in.ReplyTo != "":
		return x.readHoldAnswer(in)
	case in.Type == agent.TypeCallResult || in.ReplyTo != "":
		return x.readResult(in)
	case rawjson.Depth(in.Data) > maxDepth:
		x.report(refusal("the input is nested more than %d levels deep", maxDepth))
		return nil
	case in.Type == journal.TypeMessage:
		return x.offerMessage(in)
	case in.Type != journal.Start:
		return &entry{Kind: kindInput, Type: in.Type, content: contentOf(in, nil)}
	default:
		return x.readStart(in)
	}
}

func (x *execution) readNext(refused bool) *entry {
	next := x.state.Next
	x.state.Next = nil

	if op := cmp.Or(x.ofKind("resume"), x.ofKind("turn")); op != nil {
		if refused {
			return &entry{Kind: kindResult, Op: op.ID, Status: string(agent.CallError), Error: "the node has refused it"}
		}
		return &entry{Kind: kindResult, Op: op.ID, Status: journal.OK}
	}

	isResult := next != nil && next.Kind == kindResult
	if isResult && x.byID(next.Op) == nil { // an input has ended the wait meanwhile
		return nil
	}
	return next
}

// readSkip ignores a skip unless the run has paused at its undo. No other sender's input reaches a run in that state.
func (x *execution) readSkip(in *agent.Input) *entry {
	var skip journal.SkipUndo
	if err := json.Unmarshal(in.Data, &skip); err != nil {
		return nil
	}

	op := x.ofKind("resume")
	if op == nil || op.ID != skip.Op {
		return nil
	}
	return &entry{Kind: kindResult, Op: op.ID, Status: journal.Skipped}
}

func (x *execution) readTimer(in *agent.Input) *entry {
	id := strings.Trim(string(in.Data), `"`)
	op := x.byID(id)
	isAwaited := op != nil && op.Timer
	if isAwaited || id == journal.ChildrenTimer {
		return &entry{Kind: kindTimer, Op: id}
	}
	return nil // it has lost a race with its cancellation
}

func (x *execution) readResult(in *agent.Input) *entry {
	e := resultOf(in)
	if x.byID(e.Op) != nil {
		return e
	}
	if in.Type != typeCancelledAnswer {
		x.emit("workflow.late_result", map[string]string{"type": in.Type, "id": e.Op})
	}
	return nil
}

func (x *execution) readStart(in *agent.Input) *entry {
	if x.start != nil {
		x.report(refusal("the workflow has already started in this run; use another run name"))
		return nil
	}

	e := &entry{Kind: journal.Start, content: contentOf(in, messageOf(in)), Asker: askerOf(in)}
	if e.Topic != "" || in.Source == "schedule" {
		e.LateMS = x.request.Late.Milliseconds()
	}
	return e
}

func reasonOf(cancel *agent.Input) string {
	var data struct{ Reason string }
	_ = json.Unmarshal(cancel.Data, &data) // the node has written it
	return data.Reason
}

// resultOf returns the entry for the result of a call, or the answer to a question.
func resultOf(in *agent.Input) *entry {
	e := &entry{Kind: kindResult, Op: strings.TrimPrefix(in.ReplyTo, askPrefix), Status: journal.OK}

	// Any agent may answer, and a malformed answer only lacks its details.
	switch in.Type {
	case agent.TypeCallResult:
		return callResultOf(in)
	case typeFailedAnswer:
		var a failedAnswer
		if json.Unmarshal(in.Data, &a) != nil && a.Error == "" {
			_ = json.Unmarshal(in.Data, &a.Error)
		}
		e.Status = string(agent.CallError)
		e.Error = a.Error
		e.Failure = a.Failure
	case typeCancelledAnswer:
		var a struct{ Confirmed bool }
		_ = json.Unmarshal(in.Data, &a)
		if a.Confirmed {
			e.Status = string(agent.CallCancelled)
		} else {
			e.Status = statusUnconfirmed
		}
	default:
		e.content = contentOf(in, nil)
	}
	return e
}

func callResultOf(in *agent.Input) *entry {
	var r agent.CallResult
	_ = json.Unmarshal(in.Data, &r) // the node has written it

	e := &entry{Kind: kindResult, Op: r.ID, Status: string(r.Status), Error: r.Error}
	switch {
	case r.Status == agent.CallOK && r.Structured != nil:
		e.Data = r.Structured
	case r.Status == agent.CallOK:
		e.Data = r.Result
	case r.ErrorCode != "": // the tool has acted, but its result is unusable
		e.Failure.Retry = new(false)
	default:
		var structured map[string]json.RawMessage
		if json.Unmarshal(r.Structured, &structured) == nil {
			_ = json.Unmarshal(structured[failureKey], &e.Failure) // only the tools of apps have it
		}
	}
	return e
}

// errorOf returns the error of an operation whose result is not ok.
func errorOf(op string, e *entry) error {
	switch status := agent.CallStatus(e.Status); {
	case status == agent.CallUncertain || status == statusUnconfirmed:
		return newError(ErrUncertain, "the outcome of %s is unknown", op)
	case status == agent.CallError && slices.Equal(e.Failure.Class, []string{classUncertain}):
		return newError(ErrUncertain, "%s", e.Error)
	case status == agent.CallError && e.Failure.Private:
		return &functionError{op, e.Error}
	case status == agent.CallError:
		return e.Failure.rebuild(e.Error)
	case status == agent.CallCancelled:
		return newError(ErrCancelled, "%s was cancelled", op)
	case status == agent.CallExpired:
		return newError(ErrTimeout, "%s timed out", op)
	}
	return &Failure{Text: strings.TrimSuffix(fmt.Sprintf("%s was %s: %s", op, e.Status, e.Error), ": "), Final: true}
}

// append applies a new entry. A rewind gives the step another ID, so the ID of an operation is never reused.
func (x *execution) append(e *entry, salt string) {
	e.Step = x.request.Number
	e.Tag = value.Hash([]byte(x.request.ID()+salt), 10)
	e.Now = x.request.Now
	e.ExactNames = value.HasCaseVariants(e.Data)
	e.Comparable = e.Kind == kindResult && e.Status != journal.OK
	x.state.entries = append(x.state.entries, e)
	x.apply(e, true)
}

// apply ends the operations that an entry concerns, and lets the branches continue.
func (x *execution) apply(e *entry, live bool) {
	x.replayCursor = replayCursor{entry: e, live: live}
	x.prepare(e, live)
	x.undo.incomplete = x.undo.incomplete || e.NotUndone

	switch op := x.byID(e.Op); {
	case e.Kind == journal.Start:
		x.begin(e)
	case e.Kind == journal.Abort:
		x.start = e
		x.spawn(x.finishLeftover)
	case e.Kind == journal.Cancel:
		x.cancel(e)
	case e.Kind == kindInput:
		x.deliverInput(e)
	case e.Kind == kindMessage:
		x.deliverMessage(e)
	case e.Op == journal.ChildrenTimer:
		x.abandonChildren()
	case op == nil:
		x.report(x.mismatch(x.waitingAt(), "does not wait for this "+e.Kind))
	case op.Cancelling && e.Status != journal.OK:
		x.endChild(op, e)
	case e.Kind == kindTimer:
		x.deliverTimer(op)
	case op.Kind == journal.OpDevice:
		x.deliverHoldAnswer(op, e)
	case e.Status != journal.OK:
		x.deliverError(op, e)
	default:
		x.deliverResult(op, e)
	}

	x.advance()
	if x.duringPanic != "" { // the panic has been recovered, or it would have been reported
		x.report(bug("%s waits during a panic; return an error, and wait after the deferred function", x.duringPanic))
	}
	if !live && x.expected() != "" {
		x.report(x.mismatch(x.waitingAt(), "waits"))
	}
}

// isNewInput reports whether the current entry has the step's input, and not a value from the journal.
func (x *execution) isNewInput() bool { return x.live && x.request.Input != nil }

// reject refuses an input that is new. For a recorded one, the code must have changed.
func (x *execution) reject(err error) {
	if x.isNewInput() {
		x.report(refusal("invalid input: %v", err))
	}
	x.report(x.mismatch(x.waitingAt(), fmt.Sprintf("refuses the input (%v)", err)))
}

func (x *execution) deliverTimer(op *operation) {
	op.Timer = false
	if op.Kind == "sleep" {
		x.finish(op, nil)
		return
	}

	if op.Child != nil {
		x.timedOut = append(x.timedOut[max(0, len(x.timedOut)+1-maxTimedOut):], &operation{opened: op.opened, branch: op.branch})
	}
	x.finish(op, newError(ErrTimeout, "%s timed out", op))
}

func (x *execution) deliverError(op *operation, e *entry) {
	err := errorOf(op.String(), e)
	if f, ok := errors.AsType[*Failure](err); ok {
		f.matchesNothing = !e.Comparable
	}
	if agent.CallStatus(e.Status) == agent.CallCancelled && !op.Compensation {
		err = cmp.Or(x.refusalOf(op.branch), err)
	}
	x.finish(op, err)
}

func (x *execution) deliverResult(op *operation, e *entry) {
	if op.accept != nil {
		// The app's own function may have returned the result before its type gained a field. But null is an operator's.
		isNew := x.isNewInput() && (!op.own || string(e.Data) == "null")
		if _, err := op.accept(e.content, isNew); err != nil {
			x.rejectResult(op, err)
			return
		}
	}

	if op.acts() {
		x.undo.acted = append(x.undo.acted, op.ID)
	}
	op.entry = e
	x.finish(op, nil)
}

// rejectResult makes a handler's answer a dead letter if a pause would also stop a timeout or another wait.
func (x *execution) rejectResult(op *operation, err error) {
	mayBeRequeued := op.Kind == "ask" && !x.request.Unattended && !strings.HasSuffix(op.Name, " "+journal.Start)
	hasOtherWait := op.Timer || len(x.ops) > 1
	if mayBeRequeued && hasOtherWait {
		x.reject(err)
	}
	x.report(bug("%s: the result of %s does not have its declared type: %v; change the type, then resume the run",
		lineOf(op.branch.site[:]), op, err))
}
