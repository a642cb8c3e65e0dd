package console

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// journal is the state of an SDK workflow. docs/reference/sdk.md describes its format.
type journal struct {
	Version int              `json:"postrider_journal"`
	Entries []journalEntry   `json:"journal"`
	Waiting []string         `json:"waiting"`
	Unread  map[string]int64 `json:"unread"`
	Outcome *struct {
		Result json.RawMessage `json:"result"`
		Error  *string         `json:"error"`
	} `json:"outcome"`
}

type journalEntry struct {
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

// isJournal is a cheap test for whether a state may be a journal. Both SDKs write the version first.
func isJournal(state []byte) bool {
	return bytes.Contains(state[:min(len(state), 64)], []byte(`"postrider_journal"`))
}

// parseJournal returns nil unless the state is a journal of the version that this code knows.
func parseJournal(state []byte) *journal {
	var j journal
	if !isJournal(state) || json.Unmarshal(state, &j) != nil || j.Version != 1 {
		return nil
	}
	return &j
}

// Statuses of an operation, besides those of a call's result.
const (
	opWaiting   = "waiting"
	opOK        = "ok"
	opTimedOut  = "timed_out"
	opAbandoned = "abandoned" // the workflow has stopped waiting for it
)

// operation is something that a workflow has done or waits for. Its start and its cancellation count as operations too.
type operation struct {
	id      string
	kind    string // start, cancel, call, run, sleep, receive, ask, send, publish or resume
	name    string // a tool, a function, an input's type, a topic, or an agent and a type
	timed   bool   // it has a timer
	undo    bool   // it belongs to the compensation
	started *journalEntry

	status string
	result *journalEntry // the entry that has ended it, with any data or error; nil: none
}

// operations derives the operations from the entries, in the order of their start. timers has the IDs of the operations
// whose timers are pending. If the run has ended, no operation is waiting.
func (j *journal) operations(timers []string, ended bool) []*operation {
	r := journalReader{byID: map[string]*operation{}, inputs: map[int64]*journalEntry{}, unmatched: map[string]bool{}}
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
		r.abandon(func(*operation) bool { return true })
	}
	return r.list
}

// journalReader follows a journal as the SDKs do, but without the workflow's code.
type journalReader struct {
	list    []*operation
	open    []*operation
	byID    map[string]*operation
	inputs  map[int64]*journalEntry // by step
	stopped bool                    // after a failure or a cancellation, only compensations can start

	unmatched map[string]bool // the IDs of the operations whose timers are pending or have fired
}

// apply ends the operations that an entry concerns.
func (r *journalReader) apply(e *journalEntry) {
	switch op := r.byID[e.Op]; {
	case e.Kind == "start":
		r.list = append(r.list, &operation{id: e.Tag, kind: e.Kind, started: e, status: opOK, result: e})
	case e.Kind == "cancel":
		r.list = append(r.list, &operation{id: e.Tag, kind: e.Kind, name: e.Reason, started: e, status: "cancelled"})
		r.stop()
	case e.Kind == "input":
		r.inputs[e.Step] = e
	case op == nil:
	case e.Kind == "timer" && op.kind == "sleep":
		r.finish(op, opOK, e)
	case e.Kind == "timer":
		r.finish(op, opTimedOut, e)
	case e.Status == "expired":
		r.finish(op, opTimedOut, e)
	default:
		r.finish(op, e.Status, e)
	}
}

// start adds the operations that an entry has caused.
func (r *journalReader) start(e *journalEntry) {
	var latest *operation
	for i, recorded := range e.Ops {
		switch op := parseOperation(recorded); op.kind {
		case "take":
			r.take(op.name, latest)
		case "fail":
			r.stop()
		case "skip", "return", "restart":
		default:
			op.id, op.started, op.undo = e.Tag+"."+strconv.Itoa(i), e, r.stopped
			r.list, r.byID[op.id], latest = append(r.list, op), op, op
			if op.status == opWaiting {
				r.open = append(r.open, op)
			}
		}
	}
}

// take gives the input of a step to a receive: the one that has just started, or else one that waits for its type.
func (r *journalReader) take(step string, latest *operation) {
	n, _ := strconv.ParseInt(step, 10, 64)
	input := r.inputs[n]
	if input == nil {
		return
	}

	if latest == nil {
		latest = r.receiverOf(input.Type)
	}
	if latest != nil {
		r.finish(latest, opOK, input)
	}
}

// receiverOf returns the receive that has taken an input. The journal does not say which of several has matched it. A
// match cancels the timer, so this prefers the oldest that is not known to have kept its timer.
func (r *journalReader) receiverOf(inputType string) (oldest *operation) {
	for _, op := range r.open {
		switch {
		case op.kind != "receive" || op.name != inputType:
		case !r.unmatched[op.id]:
			return op
		case oldest == nil:
			oldest = op
		}
	}
	return oldest
}

func (r *journalReader) finish(op *operation, status string, result *journalEntry) {
	op.status, op.result = status, result
	if i := slices.Index(r.open, op); i >= 0 {
		r.open = slices.Delete(r.open, i, i+1)
	}
}

// stop ends all waits. Calls stay open, because they may have started.
func (r *journalReader) stop() {
	r.stopped = true
	r.abandon(func(op *operation) bool { return op.kind != "call" && !op.undo })
}

func (r *journalReader) abandon(selected func(*operation) bool) {
	r.open = slices.DeleteFunc(r.open, func(op *operation) bool {
		if selected(op) {
			op.status = opAbandoned
		}
		return op.status == opAbandoned
	})
}

var argumentChecksum = regexp.MustCompile(`(^| )[0-9a-f]{12}$`)

// parseOperation splits a recorded operation, such as "ask credit check b005c535822f timeout". Its name may have spaces.
func parseOperation(recorded string) *operation {
	op := &operation{status: opWaiting}
	op.kind, op.name, _ = strings.Cut(recorded, " ")

	switch op.kind {
	case "sleep":
		op.timed = true
	case "receive":
		op.name, op.timed = strings.CutSuffix(op.name, " timeout")
	case "ask":
		op.name, op.timed = strings.CutSuffix(op.name, " timeout")
		op.name = argumentChecksum.ReplaceAllString(op.name, "")
	case "call", "run":
		op.name = argumentChecksum.ReplaceAllString(op.name, "")
	case "send", "publish":
		op.name, op.status = argumentChecksum.ReplaceAllString(op.name, ""), opOK
	}
	return op
}
