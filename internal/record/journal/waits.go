package journal

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// maxWaits is the number of open operations that ReadWaits reads.
const maxWaits = 20

// FreePlace words the wait of a run whose workflow is at its concurrency limit.
const FreePlace = "free place"

// Waits is the part of a Summary that a list of runs shows.
type Waits struct {
	PendingFailure string   // a failure that the workflow's code gets only after a wait
	PendingSummary string   // its operation, type and line, without its text
	Waiting        []string // the oldest open operations, such as "receive address"
}

// ReadWaits reads only the start of a state, so its cost does not grow with the journal. The SDKs write pending_failure
// before waiting, and pending_summary after it. It returns the zero value for any other state.
//
// The writer calls it twice for each step of a workflow, so it avoids a json.Decoder.
func ReadWaits(state []byte) (w Waits) {
	if !bytes.HasPrefix(state, []byte(`{"`+key+`"`)) {
		return w
	}

	for i, more := 1, true; more; {
		name, start, err := memberAt(state, i)
		if err != nil {
			return w
		}

		switch string(name) {
		case key, "progress", "usage":
		case "pending_failure":
			w.PendingFailure, _, _ = textAt(state, start)
		case "waiting":
			if w.Waiting = firstStrings(state, start, maxWaits); w.PendingFailure == "" {
				return w
			}
		case "pending_summary":
			w.PendingSummary, _, _ = textAt(state, start)
			return w
		default:
			return w
		}

		end, err := rawjson.SkipValue(state, start)
		if err != nil {
			return w
		}
		i, more, _ = rawjson.NextMember(state, end) // more is false after an error
	}
	return w
}

// HasStarted reports whether a state is that of a workflow which no longer waits for its start.
func HasStarted(state []byte) bool {
	waiting := ReadWaits(state).Waiting
	if waiting == nil { // it is empty, or follows a member that ReadWaits does not know
		s, ok := Summarize(state)
		if !ok {
			return false
		}
		waiting = s.Waiting
	}
	return !slices.Equal(waiting, []string{Start})
}

// memberAt returns the name of the member at b[i], and the index after its colon.
func memberAt(b []byte, i int) (name []byte, start int, err error) {
	if name, start, err = rawjson.StringAt(b, i); err == nil {
		start, err = rawjson.SkipColon(b, start)
	}
	return name, start, err
}

// firstStrings reads the start of the array at b[i].
func firstStrings(b []byte, i, limit int) (list []string) {
	for separator := byte('['); len(list) < limit; separator = ',' {
		if i = rawjson.SkipSpace(b, i); i == len(b) || b[i] != separator {
			break
		}
		item, end, ok := textAt(b, i+1)
		if !ok {
			break
		}
		list, i = append(list, item), end
	}
	return list
}

// textAt reads the string at b[i], which white space may precede. It repairs invalid text as encoding/json does.
func textAt(b []byte, i int) (text string, end int, ok bool) {
	i = rawjson.SkipSpace(b, i)
	plain, end, err := rawjson.StringAt(b, i)
	if err == nil && utf8.Valid(plain) {
		return string(plain), end, true
	}

	var repaired string
	end, err = rawjson.SkipValue(b, i)
	ok = err == nil && b[i] == '"' && json.Unmarshal(b[i:end], &repaired) == nil
	return repaired, end, ok
}

// OnlyActions reports whether the workflow waits only for calls and functions, which need no input to end.
func (w *Waits) OnlyActions() bool {
	return !slices.ContainsFunc(w.Waiting, func(label string) bool {
		kind, _, _ := strings.Cut(label, " ")
		return kind != "call" && kind != "run"
	})
}

// MayAsk reports whether an ask is open, or may be among the operations that were not read.
func (w *Waits) MayAsk() bool {
	return len(w.Waiting) == maxWaits ||
		slices.ContainsFunc(w.Waiting, func(label string) bool { return strings.HasPrefix(label, "ask ") })
}

// DescribeCall words the wait for an unfinished call with a status.
func DescribeCall(status, tool string) string {
	switch status {
	case "awaiting_approval":
		return "approval of " + tool
	case "uncertain":
		return "uncertain call " + tool
	}
	return "call " + tool
}

// JoinWaits returns the first three distinct descriptions as one line.
func JoinWaits(descriptions []string) string {
	const shown = 3
	var distinct []string
	for _, text := range descriptions {
		switch text = record.Shorten(text, 100); {
		case slices.Contains(distinct, text):
		case len(distinct) == shown:
			return strings.Join(distinct, ", ") + " and more"
		default:
			distinct = append(distinct, text)
		}
	}
	return strings.Join(distinct, ", ")
}

// Describe words the open operations for an operator. It leaves out those of which the node knows more: calls, and pauses.
func (w *Waits) Describe() (list []string) {
	for _, label := range w.Waiting {
		switch op := parseOperation(label); op.Kind {
		case Start:
			list = append(list, "input "+Start)
		case "receive", "select":
			list = append(list, "input "+strings.Join(op.Types, " or "))
		case "message":
			list = append(list, "message on "+op.Name)
		case "ask":
			agent, _, _ := strings.Cut(op.Name, " ")
			list = append(list, "answer of "+agent)
		case OpDevice:
			list = append(list, "device "+op.Name)
		case "sleep":
			list = append(list, "timer")
		case "run":
			list = append(list, strings.TrimSpace("function "+op.Name))
		}
	}
	return list
}
