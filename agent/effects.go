package agent

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// maxItems limits the length of a list during decoding, because 32 MiB of "{}," would become gigabytes of Go values. The
// executor enforces the real limits of a step, which are much lower.
const maxItems = 10_000

// DecodeEffects parses the JSON object that an agent returns for a step.
//
// Parsing is strict, because ignoring a misspelled field would silently lose an effect. Unknown fields, duplicate fields
// and wrong types are errors that name the field's path. Trailing data is an error too. A field that is null counts as
// absent, except for state and data, where null is a value.
//
// The State and Data fields keep the sender's bytes and share memory with b. The executor, not DecodeEffects, validates
// names, sizes and counts.
func DecodeEffects(b []byte) (Effects, error) {
	var e Effects
	if _, err := document(b, e.fields()); err != nil {
		return Effects{}, fmt.Errorf("effects: %w", err)
	}
	return e, nil
}

// Reply is one line of output from an agent that runs in another process. If Log is set, the line is a log message.
// Otherwise it refers to the step named by ID and carries a heartbeat, an Error or the step's Effects.
type Reply struct {
	ID        string
	Log       *string
	Heartbeat bool
	Error     *Error
	Effects   Effects
}

// DecodeReply parses one line as strictly as DecodeEffects. On error it still sets ID if the line has one, even after the
// invalid field, so that the caller can attribute the error to that step. An error without an ID belongs to no step.
func DecodeReply(b []byte) (Reply, error) {
	var r Reply
	f := r.Effects.fields()
	f["id"] = text(&r.ID)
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
// and often empty lists beside an error or a heartbeat. They are allowed there, because ignoring them loses nothing.
func (r *Reply) check(seen map[string]bool) error {
	e := &r.Effects
	if isNull(e.State) {
		delete(seen, "state")
	}
	hasEffects := seen["state"] || seen["next"] || e.Pause != "" || len(e.Events)+len(e.Commands)+len(e.Messages)+len(e.Calls)+len(e.Cancel) > 0
	switch {
	case seen["log"] && len(seen) > 1:
		return errors.New("log: must be the only field")
	case seen["log"]:
		return nil
	case r.ID == "":
		return errors.New("id: missing")
	case seen["heartbeat"] && (!r.Heartbeat || hasEffects || seen["error"]):
		return errors.New("heartbeat: must be true, with no other field except id")
	case seen["error"] && hasEffects:
		return errors.New("error: must be the only field besides id")
	}
	return nil
}

func (e *Effects) fields() fields {
	return fields{
		"state":    rawJSON(&e.State),
		"events":   list(&e.Events, decodeEvent),
		"commands": list(&e.Commands, decodeCommand),
		"messages": list(&e.Messages, decodeMessage),
		"calls":    list(&e.Calls, decodeCall),
		"pause":    text(&e.Pause),
		"cancel":   list(&e.Cancel, decodeString),
		"next": func(path string, raw json.RawMessage) error {
			s, err := decodeString(path, raw)
			if err != nil {
				return err
			}
			switch e.Next = Next(s); e.Next {
			case Wait, Continue, Done, Fail:
				return nil
			}
			return fmt.Errorf("%s: want wait, continue, done or fail, not %s", path, quote(s))
		},
	}
}

func decodeEvent(path string, raw json.RawMessage) (e Event, err error) {
	_, err = object(path, raw, fields{
		"type":    text(&e.Type),
		"data":    rawJSON(&e.Data),
		"subject": text(&e.Subject),
	})
	return e, err
}

func decodeCommand(path string, raw json.RawMessage) (c Command, err error) {
	seen, err := object(path, raw, fields{
		"agent":      text(&c.Agent),
		"run":        text(&c.Run),
		"type":       text(&c.Type),
		"id":         text(&c.ID),
		"data":       rawJSON(&c.Data),
		"in":         duration(&c.In, 0),
		"at":         timestamp(&c.At),
		"expires_in": duration(&c.ExpiresIn, 1),
	})
	if err == nil && seen["in"] && seen["at"] {
		err = fmt.Errorf("%s: in and at are mutually exclusive", path)
	}
	return c, err
}

func decodeMessage(path string, raw json.RawMessage) (m Message, err error) {
	var data json.RawMessage
	var plain, encoded string
	seen, err := object(path, raw, fields{
		"topic":      text(&m.Topic),
		"data":       rawJSON(&data),
		"text":       text(&plain),
		"base64":     text(&encoded),
		"retain":     boolean(&m.Retain),
		"expires_in": duration(&m.ExpiresIn, 1),
	})
	if err != nil {
		return m, err
	}
	if isNull(data) && (seen["text"] || seen["base64"]) {
		delete(seen, "data") // null is the payload only if there is no other
	}
	switch [3]bool{seen["data"], seen["text"], seen["base64"]} {
	case [3]bool{true, false, false}:
		m.Payload = data
	case [3]bool{false, true, false}:
		m.Payload = []byte(plain)
	case [3]bool{false, false, true}:
		if m.Payload, err = base64.StdEncoding.Strict().DecodeString(encoded); err != nil {
			err = fmt.Errorf("%s.base64: %w", path, err)
		}
	default:
		err = fmt.Errorf("%s: needs exactly one of data, text, base64", path)
	}
	return m, err
}

func decodeError(path string, raw json.RawMessage) (*Error, error) {
	var e Error
	var code string
	seen, err := object(path, raw, fields{
		"code":        text(&code),
		"message":     text(&e.Message),
		"retry_after": duration(&e.RetryAfter, 0),
	})
	if err != nil {
		return nil, err
	}
	switch e.Code = Code(code); e.Code {
	case Retryable, Terminal, Busy:
	default:
		return nil, fmt.Errorf("%s.code: want retryable, terminal or busy, not %s", path, quote(code))
	}
	if seen["retry_after"] && e.Code != Busy {
		return nil, fmt.Errorf("%s.retry_after: allowed only with code busy", path)
	}
	return &e, nil
}

// A field decodes the value at path into its target variable. raw is valid JSON without surrounding white space.
type field func(path string, raw json.RawMessage) error

type fields map[string]field

func rawJSON(to *json.RawMessage) field {
	return func(_ string, raw json.RawMessage) error { *to = raw; return nil }
}

func text(to *string) field {
	return func(path string, raw json.RawMessage) (err error) {
		*to, err = decodeString(path, raw)
		return err
	}
}

func boolean(to *bool) field {
	return func(path string, raw json.RawMessage) error {
		if c := raw[0]; c != 't' && c != 'f' {
			return wrongType(path, "true or false", raw)
		}
		*to = raw[0] == 't'
		return nil
	}
}

func list[T any](to *[]T, one func(path string, raw json.RawMessage) (T, error)) field {
	return func(path string, raw json.RawMessage) error {
		if raw[0] != '[' {
			return wrongType(path, "an array", raw)
		}
		for part := range elements(raw) {
			if len(*to) == maxItems {
				return fmt.Errorf("%s: more than %d items", path, maxItems)
			}
			v, err := one(fmt.Sprintf("%s[%d]", path, len(*to)), part)
			if err != nil {
				return err
			}
			*to = append(*to, v)
		}
		return nil
	}
}

// document decodes b, which must be exactly one JSON object.
func document(b []byte, f fields) (seen map[string]bool, err error) {
	if !utf8.Valid(b) {
		return nil, errors.New("not UTF-8")
	}
	if !json.Valid(b) {
		return nil, fmt.Errorf("not JSON: %w", json.Unmarshal(b, new(json.RawMessage)))
	}
	return object("", bytes.TrimSpace(b), f)
}

// object decodes the members of an object and returns the first error. It continues after an error, so that DecodeReply
// still finds the ID. seen holds the members that are present, which excludes those for which null means absent.
func object(path string, raw json.RawMessage, f fields) (seen map[string]bool, err error) {
	if raw[0] != '{' {
		return nil, wrongType(path, "an object", raw)
	}
	seen = make(map[string]bool) // false for a null that means absent, until all duplicates have been found
	for part := range elements(raw) {
		end := endOfString(part, 0) + 1
		key, kerr := unquote(part[:end])
		if kerr != nil {
			return nil, kerr // unreachable, because part is valid JSON
		}
		at := join(path, key)
		set, known := f[key]
		_, duplicate := seen[key]
		var fault error
		switch {
		case !known:
			fault = fmt.Errorf("%s: unknown field", at)
		case duplicate:
			fault = fmt.Errorf("%s: duplicate field", at)
		default:
			colon := end + bytes.IndexByte(part[end:], ':')
			value := bytes.TrimSpace(part[colon+1:])
			if seen[key] = !isNull(value) || key == "state" || key == "data"; seen[key] {
				fault = set(at, value)
			}
		}
		if err == nil {
			err = fault
		}
	}
	maps.DeleteFunc(seen, func(_ string, present bool) bool { return !present })
	return seen, err
}

func isNull(raw json.RawMessage) bool { return string(raw) == "null" }

// elements yields the elements of an array or the members of an object, without surrounding white space. raw must be valid
// JSON.
func elements(raw json.RawMessage) iter.Seq[json.RawMessage] {
	return func(yield func(json.RawMessage) bool) {
		start, depth := 1, 0
		for i := 1; i < len(raw); i++ {
			switch c := raw[i]; {
			case c == '"':
				i = endOfString(raw, i)
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth == 0 && (c == ',' || c == '}' || c == ']'):
				part := bytes.TrimSpace(raw[start:i])
				if len(part) > 0 && !yield(part) {
					return
				}
				start = i + 1
			}
		}
	}
}

// endOfString returns the index of the closing quote of the string that opens at index i.
func endOfString(raw json.RawMessage, i int) int {
	for {
		i += 1 + bytes.IndexByte(raw[i+1:], '"')
		if backslashes := i - len(bytes.TrimRight(raw[:i], `\`)); backslashes%2 == 0 {
			return i
		}
	}
}

// unquote decodes a valid JSON string. It has a fast path, because most strings contain no escapes.
func unquote(raw []byte) (s string, err error) {
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1]), nil
	}
	err = json.Unmarshal(raw, &s)
	return s, err
}

// decodeString decodes a JSON string. It rejects lone surrogates, which UTF-8 cannot represent and which encoding/json
// would silently replace.
func decodeString(path string, raw json.RawMessage) (s string, err error) {
	if raw[0] != '"' {
		return "", wrongType(path, "a string", raw)
	}
	for i := 0; i < len(raw); i++ {
		if raw[i] != '\\' {
			continue
		}
		if i++; raw[i] != 'u' {
			continue
		}
		r := hex4(raw[i+1:])
		if i += 4; !utf16.IsSurrogate(r) {
			continue
		}
		rest := raw[i+1:]
		if !bytes.HasPrefix(rest, []byte(`\u`)) || utf16.DecodeRune(r, hex4(rest[2:])) == unicode.ReplacementChar {
			return "", fmt.Errorf("%s: lone surrogate \\u%04x", path, r)
		}
		i += 6
	}
	if s, err = unquote(raw); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

func hex4(b []byte) rune {
	n, _ := strconv.ParseUint(string(b[:4]), 16, 32) // four hex digits, because raw is valid JSON
	return rune(n)
}

func wrongType(path, want string, raw json.RawMessage) error {
	got := "a number"
	switch raw[0] {
	case '{':
		got = "an object"
	case '[':
		got = "an array"
	case '"':
		got = "a string"
	case 't', 'f':
		got = string(raw)
	case 'n':
		got = "null"
	}
	if path == "" {
		return fmt.Errorf("want %s, not %s", want, got)
	}
	return fmt.Errorf("%s: want %s, not %s", path, want, got)
}

func join(path, key string) string {
	needsQuotes := func(r rune) bool { return r == '.' || r == '[' || r == '"' || !unicode.IsPrint(r) }
	if key == "" || len(key) > maxQuote || strings.ContainsFunc(key, needsQuotes) {
		key = quote(key)
	}
	if path == "" {
		return key
	}
	return path + "." + key
}

const maxQuote = 64

// quote truncates and quotes an agent's text for an error message.
func quote(s string) string {
	if len(s) > maxQuote {
		return strconv.Quote(s[:maxQuote]) + "…"
	}
	return strconv.Quote(s)
}
