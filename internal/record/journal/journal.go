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

// Journal is the state of a workflow.
type Journal struct {
	Version int              `json:"postrider_journal"`
	Entries []Entry          `json:"journal"`
	Waiting []string         `json:"waiting"`
	Unread  map[string]int64 `json:"unread"`
	Outcome *struct {
		Result json.RawMessage `json:"result"`
		Error  *string         `json:"error"`
	} `json:"outcome"`
}

// Entry records one input, and the operations that it has caused.
type Entry struct {
	Step   int64           `json:"step"`
	Tag    string          `json:"tag"`
	Now    time.Time       `json:"now"`
	Kind   string          `json:"kind"`
	Type   string          `json:"type"`
	Op     string          `json:"op"`
	Status string          `json:"status"`
	Error  string          `json:"error"`
	Reason string          `json:"reason"`
	Data   json.RawMessage `json:"data"`
	Ops    []string        `json:"ops"`
}

// Is is a cheap test for whether a state may be a journal. Both SDKs write the version first.
func Is(state []byte) bool {
	return bytes.Contains(state[:min(len(state), 64)], []byte(`"postrider_journal"`))
}

// Parse returns nil unless the state is a journal of the version that this code knows.
func Parse(state []byte) *Journal {
	var j Journal
	if !Is(state) || json.Unmarshal(state, &j) != nil || j.Version != 1 {
		return nil
	}
	return &j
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

	if ended || j.Outcome != nil {
		r.abandon(func(*Operation) bool { return true })
	}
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
	case e.Kind == "start":
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Started: e, Status: OK, Result: e})
	case e.Kind == "cancel":
		r.list = append(r.list, &Operation{ID: e.Tag, Kind: e.Kind, Name: e.Reason, Started: e, Status: "cancelled"})
		r.stop()
	case e.Kind == "input":
		r.inputs[e.Step] = e
	case op == nil:
	case e.Kind == "timer" && op.Kind == "sleep":
		r.finish(op, OK, e)
	case e.Kind == "timer":
		r.finish(op, TimedOut, e)
	case e.Status == "expired":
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
	if i := slices.Index(r.open, op); i >= 0 {
		r.open = slices.Delete(r.open, i, i+1)
	}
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
