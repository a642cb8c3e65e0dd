package durable

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/record/journal"
	"postrider/internal/units"
)

// maxRefusals limits the operations that end without a wait, because a loop over them would never end. Each branch may
// add one, up to maxBranchRefusals, since such a loop may also start branches.
const (
	maxRefusals       = 1000
	maxBranchRefusals = 10_000
)

// operation is something that a branch waits for.
type operation struct {
	opened

	effect func() json.RawMessage // for recordEffect, until the operation is open
	branch *branch
	block  *block

	// entry has the input, the message or the result that has ended the operation.
	entry *entry

	// accept is set if the operation waits for a result or a message.
	accept acceptor

	own bool // the result comes from a function of the app

	// cases is set for a receive or a select.
	cases []SelectCase

	// taken is the type of the input that has ended the operation.
	taken string

	// match is set if the operation waits for a message.
	match func(content) (bool, error)

	// hold is set if the operation waits for a device; see device.Question.
	hold int64

	// These are set for an operation of Run.
	function   func(context.Context) (any, error)
	resultType reflect.Type
	mayCapture bool // the function may reach the workflow's variables

	// These cache the results of label and snapshot, because each step lists all open operations.
	cachedLabel    string
	cachedSnapshot *opened

	withdrawn bool
	done      bool
	err       error
}

// acts reports whether the operation makes a tool or another run act.
func (o *opened) acts() bool { return o.Kind == "call" || o.Kind == "ask" }

// endsWithoutInput reports whether the operation needs a step without input.
func (o *opened) endsWithoutInput() bool {
	return o.Kind == "resume" || o.Kind == "turn" || o.Kind == "run"
}

// isOrdinaryCall reports whether the operation is a call that belongs neither to an undo nor to Cleanup.
func (op *operation) isOrdinaryCall() bool {
	return op.Kind == "call" && !op.Compensation && !op.isCleanup()
}

// end lets the operation's branch continue. err is nil after a success.
func (op *operation) end(err error) {
	op.done = true
	op.err = err
}

func (o *opened) String() string { return strings.TrimSpace(o.Kind + " " + o.Name) }

func (op *operation) label() string {
	if op.cachedLabel == "" {
		op.cachedLabel = op.String()
	}
	return op.cachedLabel
}

// snapshot returns a copy of op.opened that never changes, with its JSON.
func (op *operation) snapshot() *opened {
	s := op.cachedSnapshot
	isCurrent := s != nil && s.Timer == op.Timer && s.Cancelling == op.Cancelling // no other field changes
	if !isCurrent {
		s = new(op.opened)
		s.text = value.MustEncode(s)
		op.cachedSnapshot = s
	}
	return s
}

// open records an operation. It returns false if the operation has ended at once, because of a cancellation.
func (x *execution) open(op *operation, details ...string) bool {
	b := x.running.Load()
	op.branch = b
	b.latest = op.String()
	op.block = b.block
	if b.panicking && !op.Compensation { // a wait would commit the step, and fixed code would not match it
		x.duringPanic = caller()
		x.refuse(op, newError(ErrCancelled, "the workflow has panicked"))
		return false
	}
	if err := x.refusalOf(b); err != nil && !op.Compensation {
		x.refuse(op, err)
		x.reportNotCalled(op)
		return false
	}

	if x.stop.hasBegun() && !op.Compensation {
		x.record(journal.OpCleanup)
	}
	words := slices.DeleteFunc(append([]string{b.latest}, details...), func(word string) bool { return word == "" })
	op.ID = x.recordEffect(strings.Join(words, " "), op.effect)
	op.effect = nil
	x.ops = append(x.ops, op)
	if op.function != nil {
		if x.functions == nil {
			x.functions = map[string]bool{}
		}
		x.functions[op.ID] = true
	}
	return true
}

// refuse ends an operation that has not been opened.
func (x *execution) refuse(op *operation, err error) {
	x.refusals++
	limit := maxRefusals + min(len(x.branches)+x.growth.endedBranches, maxBranchRefusals)
	if x.refusals > limit {
		x.halt(bug("the loop at %s ignores the error of %s; return it", caller(), op))
	}
	op.end(err)
}

func (x *execution) reportNotCalled(op *operation) {
	if op.acts() && x.refusals <= maxRefusals { // a step's events are limited
		x.emit("workflow.not_called", map[string]string{"operation": op.String()})
	}
}

func (x *execution) wait(op *operation) error {
	x.await(func() bool { return op.done })
	if op.err != nil && op.err == x.stop.err { //nolint:errorlint // a cancelled branch gets another ErrCancelled
		x.stop.interruption = op.err
	}
	return op.err
}

func (x *execution) call(op *operation, c agent.Call, checksum string) error {
	op.Kind = "call"
	op.Name = c.Tool
	op.effect = argumentsEffect(c.Args)
	if x.open(op, checksum) && x.live {
		c.ID = op.ID
		c.Parallel = true
		x.out.Calls = append(x.out.Calls, c)
	}
	return x.wait(op)
}

func (x *execution) sleep(d time.Duration, compensation bool) error {
	op := &operation{Kind: "sleep", Compensation: compensation}
	if x.open(op) {
		x.setTimer(op, d, "")
	}
	return x.wait(op)
}

// setTimer ends op after d. With a topic, the node sends the run the matching messages for as long as the timer exists.
func (x *execution) setTimer(op *operation, d time.Duration, topic string) {
	timer := agent.Command{Type: journal.TypeTimer, ID: op.ID, Data: []byte(`"` + op.ID + `"`), Topic: topic}
	switch {
	case d != Forever:
		timer.In = max(d, time.Millisecond)
	case topic != "":
		timer.At = units.Never()
	default:
		return
	}

	op.Timer = true
	x.command(timer)
}

func (x *execution) finish(op *operation, err error) {
	op.end(err)
	x.undo.sawUncertain = x.undo.sawUncertain || errors.Is(err, ErrUncertain)
	if i := slices.Index(x.ops, op); i >= 0 {
		x.ops = slices.Delete(x.ops, i, i+1)
	}
	delete(x.functions, op.ID)
	delete(x.state.Starts, op.ID)
	if op.Timer {
		x.cancelCommand(op.ID)
	}

	switch {
	case op.Cancelling:
		if x.request.Unattended && !x.awaitsChildren() {
			x.cancelCommand(journal.ChildrenTimer)
		}
	case op.Kind == "ask" && err != nil:
		outlivesWait := op.Detach && kindOf(err) == ErrCancelled //nolint:errorlint // a sentinel
		if !outlivesWait {
			x.cancelCommand(askPrefix + op.ID)
		}
	}
}

func (x *execution) byID(id string) *operation {
	return x.find(func(op *operation) bool { return op.ID == id })
}

func (x *execution) ofKind(kind string) *operation {
	return x.find(func(op *operation) bool { return op.Kind == kind })
}

func (x *execution) find(match func(*operation) bool) *operation {
	if i := slices.IndexFunc(x.ops, match); i >= 0 {
		return x.ops[i]
	}
	return nil
}
