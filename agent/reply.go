package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"postrider/internal/rawjson"
)

// Reply is one line of output from an agent that runs in another process. If Log is set, the line is a log message.
// Otherwise it refers to the step named by ID and carries a heartbeat, an Error or the step's Effects.
type Reply struct {
	ID        string
	Log       *string
	Heartbeat bool
	Error     *Error
	Effects   Effects
	// Defer makes the step that Continue requests wait for the resident process of an app. It is ignored for other
	// processes.
	Defer bool
}

// DecodeReply parses one line as strictly as DecodeEffects. On error it still sets ID if the line has one, even after the
// invalid field, so that the caller can attribute the error to that step. An error without an ID belongs to no step.
func DecodeReply(b []byte) (Reply, error) { return DecodeReplyAfter(b, nil) }

// DecodeReplyAfter is DecodeReply for a caller that has the state of the request, which must be empty or valid JSON. It is
// faster if the reply's state only appends to a list at the end of that state.
func DecodeReplyAfter(b []byte, previous json.RawMessage) (Reply, error) {
	start, end := findState(b, previous)
	if end-start <= len(b)/2 || !utf8.Valid(b[start:end]) {
		return decodeReply(b)
	}

	// decodeReply scans its input several times, so it gets a placeholder for a state that is most of the line.
	r, err := decodeReply(slices.Concat(b[:start], []byte("{}"), b[end:]))
	if err == nil {
		r.Effects.State = b[start:end]
	}
	return r, err
}

// findState returns the range of a reply's state. It is empty unless the state is valid JSON.
func findState(b, previous []byte) (start, end int) {
	for i, more, _ := rawjson.FirstMember(b); more; i, more, _ = rawjson.NextMember(b, end) {
		name, colon, err := rawjson.StringAt(b, i)
		if err == nil {
			start, err = rawjson.SkipColon(b, colon)
		}
		if err != nil {
			break
		}

		if start = rawjson.SkipSpace(b, start); string(name) == "state" {
			end, _ = rawjson.SkipMemberAfter(b, start, previous) // 0 after an error
			return start, max(start, end)
		}
		if end, err = rawjson.SkipValue(b, start); err != nil {
			break
		}
	}
	return 0, 0
}

func decodeReply(b []byte) (Reply, error) {
	var r Reply
	f := r.Effects.fields()
	f["id"] = text(&r.ID)
	f["defer"] = boolean(&r.Defer)
	f["heartbeat"] = boolean(&r.Heartbeat)
	f["log"] = func(path string, raw json.RawMessage) error {
		r.Log = new(string)
		return text(r.Log)(path, raw)
	}
	f["error"] = func(path string, raw json.RawMessage) (err error) {
		r.Error, err = decodeError(path, raw)
		return err
	}

	seen, err := document(b, f)
	if err == nil {
		err = r.check(seen)
	}
	if err != nil {
		return Reply{ID: r.ID}, err
	}

	if r.Log != nil || r.Heartbeat || r.Error != nil {
		r.Effects = Effects{} // drop a null state
	}
	return r, nil
}

// check rejects a line that mixes the forms of a reply. An agent that encodes one struct for all forms writes a null state
// and often empty lists and cancellable beside an error or a heartbeat. They are allowed there, because ignoring them loses
// nothing. So is usage, which counts only with a commit.
func (r *Reply) check(seen map[string]bool) error {
	e := &r.Effects
	if isNull(e.State) {
		delete(seen, "state")
	}
	items := len(e.Events) + len(e.Commands) + len(e.Messages) + len(e.Calls) + len(e.Cancel) + len(e.CancelCalls) +
		len(e.CancelUnapproved) + len(e.CancelUnstarted)
	hasEffects := seen["state"] || seen["next"] || e.Pause != "" || e.Withdraw != "" || items > 0
	switch {
	case seen["log"] && len(seen) > 1:
		return errors.New("log: must be the only field")
	case seen["log"]:
		return nil
	case r.ID == "":
		return errors.New("id: missing")
	case r.Defer && e.Next != Continue:
		return errors.New("defer: allowed only with next continue")
	case seen["heartbeat"] && (!r.Heartbeat || hasEffects || seen["error"]):
		return errors.New("heartbeat: must be true, with no other field except id")
	case seen["error"] && hasEffects:
		return errors.New("error: must be the only field besides id")
	}
	return nil
}

func decodeError(path string, raw json.RawMessage) (*Error, error) {
	var e Error
	var code string
	seen, err := object(path, raw, fields{
		"code":        text(&code),
		"message":     text(&e.Message),
		"detail":      text(&e.Detail),
		"mismatch":    mismatch(&e.Mismatch),
		"exhausted":   boolean(&e.Exhausted),
		"retry_after": duration(&e.RetryAfter, 0),
	})
	if err != nil {
		return nil, err
	}
	switch e.Code = Code(code); e.Code {
	case Retryable, Terminal, Busy, Pause, Broken:
	default:
		return nil, fmt.Errorf("%s.code: want retryable, terminal, busy, pause or broken, not %s", path, quote(code))
	}
	if seen["retry_after"] && e.Code != Busy {
		return nil, fmt.Errorf("%s.retry_after: allowed only with code busy", path)
	}
	return &e, nil
}

func mismatch(to **Mismatch) field {
	return func(path string, raw json.RawMessage) error {
		m := new(Mismatch)
		*to = m
		_, err := object(path, raw, fields{"id": text(&m.ID), "operation": text(&m.Operation), "effect": rawObject(&m.Effect)})
		return err
	}
}
