// Package journal decodes and interprets the state of an SDK workflow. No other package walks its entries or splits
// the IDs of its operations. docs/reference/sdk-workflows.md describes its format.
package journal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

const key, newestVersion = "postrider_journal", 4

// Start is the type of the input that starts a workflow, and the kind of its entry.
const Start = "start"

// Cancel is the kind of the entry for a cancellation.
const Cancel = "cancel"

// Abort is the kind of the entry with which the SDK gives up the workflow's code, and performs the stored undo list. The
// entries before it may have been dropped.
const Abort = "abort"

// Journal is the state of a workflow.
type Journal struct {
	Summary
	Entries []Entry `json:"journal"`
	// Next is committed, but not yet applied. After ctx.restart, it is the new start.
	Next Entry
	// Undo is empty in a journal of version 1.
	Undo []Undo
	Open []Leftover
}

// Asker identifies the question that has started a workflow.
type Asker struct{ Node, Agent, Run, ID string }

// Asker returns who waits for the workflow's answer, or nil.
func (j *Journal) Asker() *Asker {
	for i := range j.Entries {
		if asker := j.Entries[i].Asker; asker != nil {
			return asker
		}
	}
	return j.Next.Asker
}

// Started reports whether the workflow no longer waits for its start.
func (j *Journal) Started() bool { return j.Has(Start) || j.Has(Abort) }

// Has reports whether there is an entry of a kind.
func (j *Journal) Has(kind string) bool {
	return slices.ContainsFunc(j.Entries, func(e Entry) bool { return e.Kind == kind })
}

// Empty reports whether there are no entries, as for any state that is no journal.
func (j *Journal) Empty() bool { return len(j.Entries) == 0 }

// FirstStep returns the step of the oldest entry, or 0.
func (j *Journal) FirstStep() int64 {
	if j.Empty() {
		return 0
	}
	return j.Entries[0].Step
}

// StartEntry returns the entry that has started the workflow. It is zero before the start, or if an abort has dropped it.
func (j *Journal) StartEntry() Entry {
	if i := slices.IndexFunc(j.Entries, func(e Entry) bool { return e.Kind == Start }); i >= 0 {
		return j.Entries[i]
	}
	return Entry{}
}

// Restarts reports whether the latest step has called ctx.restart, which discards the entries.
func (j *Journal) Restarts() bool { return j.Next.Kind == Start }

// Stopped reports whether the workflow has failed, or was cancelled or aborted.
func (j *Journal) Stopped() bool { return j.StoppedAt() > 0 }

// Compensates reports whether the workflow has stopped, or performs an undo and will then continue.
func (j *Journal) Compensates() bool {
	return j.Stopped() || slices.ContainsFunc(j.Open, func(op Leftover) bool { return op.Compensation })
}

// StoppedAt returns the step in which the workflow was first stopped, or 0.
func (j *Journal) StoppedAt() int64 {
	for i := range j.Entries {
		if e := &j.Entries[i]; e.Kind == Cancel || e.Kind == Abort || slices.Contains(e.Ops, "fail") {
			return e.Step
		}
	}
	return 0
}

// Undo is an item of the undo list.
type Undo struct {
	Field  string // the field of the reply that the effect belongs in
	Effect struct {
		Tool string
		Args json.RawMessage
	}
	// After is set in an unattended workflow. It is the call or the ask that the item probably reverses.
	After string
}

// UndoCalls returns the calls in the undo list. Once the code is given up, that list is in an entry.
func (j *Journal) UndoCalls() []Undo {
	items := slices.Clone(j.Undo)
	for i := range j.Entries {
		items = append(items, j.Entries[i].Undo...)
	}
	return slices.DeleteFunc(items, func(u Undo) bool { return u.Field != "calls" })
}

// UndoesUpTo reports whether a call is in the undo list, and every equal item reverses an action of a step up to last.
// An action whose entry was dropped counts as that old. An item that was registered before its action does not.
func (j *Journal) UndoesUpTo(tool string, args []byte, last int64) bool {
	isNewer := func(u Undo) bool {
		tag, _, _ := strings.Cut(u.After, ".")
		return tag == "" || slices.ContainsFunc(j.Entries, func(e Entry) bool { return e.Tag == tag && e.Step > last })
	}

	equal := slices.DeleteFunc(j.UndoCalls(), func(u Undo) bool {
		return u.Effect.Tool != tool || !bytes.Equal(u.Effect.Args, args)
	})
	return len(equal) > 0 && !slices.ContainsFunc(equal, isNewer)
}

// Summary is what the SDK says about the workflow after its latest step. A cancellation by force does not update it.
type Summary struct {
	Version int `json:"postrider_journal"`
	Waiting []string
	Unread  map[string]int64
	Outcome Outcome

	Progress json.RawMessage // the value of ctx.status
	Usage    *Usage          // nil unless a model has replied
}

// Usage is what the whole run has consumed, also before a ctx.restart.
type Usage struct {
	Turns        int64 `json:"turns"`
	InputTokens  int64 `json:"input_tokens"`
	OutputTokens int64 `json:"output_tokens"`
}

// Outcome is how a workflow has ended. It has either Result or Error. Cause and Code are as in the event workflow.failed,
// and may be missing.
type Outcome struct {
	Result, Code json.RawMessage
	Error, Cause string
}

// Ended reports whether the workflow has returned or failed.
func (s *Summary) Ended() bool {
	return s.Outcome.Result != nil || s.Outcome.Error != "" || s.Outcome.Cause != ""
}

// HasEnded reports whether a state is that of a workflow that has returned or failed, and so refuses every input.
func HasEnded(state []byte) bool {
	s, ok := Summarize(state)
	return ok && s.Ended()
}

func (s *Summary) known() bool { return s.Version >= 1 && s.Version <= newestVersion }

// Entry records one input, and the operations that it has caused.
type Entry struct {
	Step int64
	Now  time.Time
	Data json.RawMessage
	Ops  []string
	// Waits is set for a message. It has the IDs of the operations that have taken the message.
	Waits []string
	Asker *Asker     // set for a start or an abort
	Open  []Leftover // set for an abort
	Undo  []Undo     // set for an abort

	Tag, Kind, Type, Op, Status, Error, Reason, Cause string
}

// Leftover is an operation that is open, or was when the workflow was aborted.
type Leftover struct {
	ID, Kind, Name           string
	Compensation, Cancelling bool
	// Child is set for an ask that has started a workflow, unless that workflow is detached.
	Child struct{ Agent, Run string }
}

// OpenAsks returns the asks that a workflow waits for.
func OpenAsks(state []byte) []Leftover {
	var members struct{ Open []Leftover }
	if !Is(state) || !bytes.Contains(state, []byte(`"ask"`)) || json.Unmarshal(state, &members) != nil {
		return nil
	}

	if members.Open == nil { // an abort moves the list into its entry
		j, _ := Parse(state)
		for i := range j.Entries {
			members.Open = append(members.Open, j.Entries[i].Open...)
		}
	}
	return slices.DeleteFunc(members.Open, func(op Leftover) bool { return op.Kind != "ask" })
}

// Is reports whether a state is a journal of any version. As in the SDKs, only a key of the outermost object counts.
func Is(state []byte) bool {
	var members map[string]json.RawMessage
	return bytes.HasPrefix(state, []byte(`{"`+key+`"`)) || // as the SDKs write it, which needs no decoding
		bytes.Contains(state, []byte(key)) && json.Unmarshal(state, &members) == nil && members[key] != nil
}

// Parse returns false unless the state is a journal of a version that this code knows.
func Parse(state []byte) (j Journal, ok bool) {
	ok = Is(state) && json.Unmarshal(state, &j) == nil && j.known()
	return j, ok
}

// StartOf returns the entry that has started a workflow, without reading the entries after it.
func StartOf(state []byte) (start Entry, ok bool) {
	d := json.NewDecoder(bytes.NewReader(state))
	if _, err := d.Token(); err != nil || !Is(state) {
		return Entry{}, false
	}
	for name, _ := d.Token(); name != "journal"; name, _ = d.Token() {
		if d.Decode(new(json.RawMessage)) != nil {
			return Entry{}, false
		}
	}

	for open, _ := d.Token(); open == json.Delim('[') && d.Decode(&start) == nil; start = (Entry{}) {
		if start.Kind == Start {
			return start, true
		}
	}
	return Entry{}, false
}

// Summarize is like Parse, but saves the time of decoding the entries.
func Summarize(state []byte) (s Summary, ok bool) {
	ok = Is(state) && json.Unmarshal(state, &s) == nil && s.known()
	return s, ok
}

// OutcomeOnly returns the state of an ended workflow without its entries, or nil for any other state. The result has
// version 4, whose SDKs refuse every input after an outcome. An older SDK would take the run for one that has not started.
func OutcomeOnly(state []byte) []byte {
	var members struct{ Outcome, Progress, Usage json.RawMessage }
	if s, ok := Summarize(state); !ok || !s.Ended() || json.Unmarshal(state, &members) != nil {
		return nil
	}

	reduced := fmt.Appendf(nil, `{"%s":4,"outcome":%s,`, key, members.Outcome)
	if members.Progress != nil {
		reduced = fmt.Appendf(reduced, `"progress":%s,`, members.Progress)
	}
	if members.Usage != nil {
		reduced = fmt.Appendf(reduced, `"usage":%s,`, members.Usage)
	}
	return append(reduced, `"journal":[]}`...)
}
