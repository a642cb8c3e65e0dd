// Package journal decodes the state of an SDK workflow. docs/reference/sdk.md describes its format.
package journal

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const key, version = "postrider_journal", 1

// Start is the type of the input that starts a workflow, and the kind of its entry.
const Start = "start"

// Journal is the state of a workflow.
type Journal struct {
	Summary
	Entries []Entry `json:"journal"`
}

// Summary is what the SDK says about the workflow after its latest step. A cancellation by force does not update it.
type Summary struct {
	Version int `json:"postrider_journal"`
	Waiting []string
	Unread  map[string]int64
	Outcome struct { // at most one field is set
		Result json.RawMessage
		Error  string
	}
}

// Ended reports whether the workflow has returned or failed.
func (s *Summary) Ended() bool { return s.Outcome.Result != nil || s.Outcome.Error != "" }

// Entry records one input, and the operations that it has caused.
type Entry struct {
	Step int64
	Now  time.Time
	Data json.RawMessage
	Ops  []string

	Tag, Kind, Type, Op, Status, Error, Reason string
}

// Is reports whether a state is a journal of any version. As in the SDKs, only a key of the outermost object counts.
func Is(state []byte) bool {
	var members map[string]json.RawMessage
	return bytes.HasPrefix(state, []byte(`{"`+key+`"`)) || // as the SDKs write it, which needs no decoding
		bytes.Contains(state, []byte(key)) && json.Unmarshal(state, &members) == nil && members[key] != nil
}

// Parse returns false unless the state is a journal of the version that this code knows.
func Parse(state []byte) (j Journal, ok bool) {
	ok = Is(state) && json.Unmarshal(state, &j) == nil && j.Version == version
	return j, ok
}

// Summarize is like Parse, but saves the time of decoding the entries.
func Summarize(state []byte) (s Summary, ok bool) {
	ok = Is(state) && json.Unmarshal(state, &s) == nil && s.Version == version
	return s, ok
}

// Statuses of an operation, besides those of a call's result.
const (
	Waiting   = "waiting"
	OK        = "ok"
	TimedOut  = "timed_out"
	Abandoned = "abandoned" // the workflow has stopped waiting for it
)

// Operation is something that a workflow has done or waits for. Its start and its cancellation count as operations too.
type Operation struct {
	ID      string
	Kind    string // start, cancel, call, run, sleep, receive, ask, send, publish or resume
	Name    string // a tool, a function, an input's type, a topic, or an agent and a type
	Timed   bool   // it has a timer
	Undo    bool   // it belongs to the compensation
	Started *Entry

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

	// No entry records that a receive has lost a race, but the summary then omits it. Of equal ones, the newest wait.
	raced, listed := j.Waiting != nil && len(r.open) > len(j.Waiting), slices.Clone(j.Waiting)
	for _, op := range slices.Backward(r.open) {
		if i := slices.Index(listed, op.Kind+" "+op.Name); i >= 0 {
			listed[i] = ""
		} else if raced && op.Kind == "receive" {
			op.Status = Abandoned
		}
	}
	r.abandon(func(*Operation) bool { return ended || j.Ended() })
	return r.list
}

// reader follows a journal as the SDKs do, but without the workflow's code.
type reader struct {
	list    []*Operation
	open    []*Operation
	byID    map[string]*Operation
	inputs  map[int64]*Entry // by step
	stopped bool             // after a failure or a cancellation, only compensations can start

	unmatched map[string]bool // the IDs of the operations whose timers are pending or have fired
}

// apply ends the operations that an entry concerns.
func (r *reader) apply(e *Entry) {
	switch op := r.byID[e.Op]; {
	case e.Kind == Start:
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Started: e, Status: OK, Result: e})
	case e.Kind == "cancel":
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Name: e.Reason, Started: e, Status: "cancelled"})
		r.stop()
	case e.Kind == "input":
		r.inputs[e.Step] = e
	case op == nil:
	case e.Kind == "timer" && op.Kind == "sleep":
		r.finish(op, OK, e)
	case e.Kind == "timer" || e.Status == "expired":
		r.finish(op, TimedOut, e)
	default:
		r.finish(op, e.Status, e)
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
		case "skip", "return", "restart":
		default:
			op.ID, op.Started, op.Undo = e.Tag+"."+strconv.Itoa(i), e, r.stopped
			r.list, r.byID[op.ID], latest = append(r.list, op), op, op
			if op.Status == Waiting {
				r.open = append(r.open, op)
			}
		}
	}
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
		case op.Kind != "receive" || op.Name != inputType:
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

// stop ends all waits. Calls stay open, because they may have started.
func (r *reader) stop() {
	r.stopped = true
	r.abandon(func(op *Operation) bool { return op.Kind != "call" && !op.Undo })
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
