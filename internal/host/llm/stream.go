package llm

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// maxResponse limits a plain response, one event of a stream, and the reply that a stream adds up to.
const maxResponse = 16 << 20

// largeResponse is more than a model usually writes in one reply.
const largeResponse = 1 << 20

var errOversized = fmt.Errorf("the response is longer than %d bytes", maxResponse)

// readBody reads a response, which is either server-sent events or a plain body. The Content-Type does not decide, because
// servers and proxies get it wrong. Without an error, exactly one of the results describes the response.
//
// As it reads, it passes the number of bytes that it holds to reserve, which may block or fail.
func readBody(r io.Reader, reserve func(inMemory int) error) (plain []byte, _ *stream, _ error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxResponse)

	var s *stream
	lines.Split(func(buffered []byte, atEOF bool) (int, []byte, error) {
		inMemory := len(buffered) + len(plain)
		if s != nil {
			inMemory += s.size + len(s.data)
		}
		if err := reserve(inMemory); err != nil {
			return 0, nil, err
		}
		return bufio.ScanLines(buffered, atEOF)
	})

	for isFirst := true; (s == nil || !s.ended()) && lines.Scan(); isFirst = false {
		line := lines.Bytes()
		if isFirst {
			line = bytes.TrimPrefix(line, []byte("\uFEFF"))
		}
		if s == nil && len(plain) == 0 && isEventField(line) {
			s = &stream{message: map[string]any{}, byIndex: map[string]map[string]any{}, ids: map[string]bool{}}
		}

		if s != nil {
			s.addLine(line)
		} else if len(plain) > 0 || len(bytes.TrimSpace(line)) > 0 {
			plain = append(append(plain, line...), '\n')
		}
		if len(plain) > maxResponse || s != nil && s.size+len(s.data) > maxResponse {
			return nil, nil, errOversized
		}
	}

	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, nil, errOversized
	case s != nil && (s.done || s.failed != nil):
	case err != nil:
		return nil, nil, err
	case s != nil:
		s.addLine(nil)
	}
	return plain, s, nil
}

func isEventField(line []byte) bool {
	name, _, found := bytes.Cut(line, []byte(":"))
	return found && slices.Contains([]string{"", "data", "event", "id", "retry", "error"}, string(name))
}

// stream assembles the chunks of a streamed reply.
type stream struct {
	event string // the type of the current event
	data  []byte // the lines of the current event so far

	message map[string]any
	calls   []any
	byIndex map[string]map[string]any // the newest call with each index
	ids     map[string]bool           // the IDs of the calls
	origin  origin                    // where the newest call came from
	usage   any
	size    int // bytes of message and calls

	finish    string
	continued bool   // text or a call has followed the finish reason, which some servers send after each call
	done      bool   // the stream has ended with [DONE]
	garbled   bool   // an event was not JSON, so a part of the reply may be missing
	failed    object // the chunk that reported an error

	irregular bool // the stream is not one sequence of deltas whose calls are numbered from 0, so its assembly is a guess
	mixed     bool // a call has parts that cannot belong to it, or the calls are alternatives
}

func (s *stream) ended() bool { return s.done || s.garbled || s.failed != nil }

// result returns the body that the server would have sent without streaming, or nil if the reply is not complete. A gateway may
// append [DONE] to a stream that broke, so that mark replaces a finish reason only if trustDone is set.
func (s *stream) result(trustDone bool) object {
	isComplete := s.finish != "" && !s.continued || s.done && (s.finish != "" || trustDone)
	if s.failed != nil || s.garbled || !isComplete {
		return s.failed
	}

	s.message["tool_calls"] = s.calls
	choice := map[string]any{"finish_reason": s.finish, "message": joined(s.message)}
	return object{"usage": s.usage, "choices": []any{choice}}
}

// addLine handles one line. Some servers omit the empty line after an event, so a first line with whole JSON ends it too.
func (s *stream) addLine(line []byte) {
	name, value, _ := bytes.Cut(line, []byte(":"))
	switch {
	case len(bytes.TrimSpace(line)) == 0:
		s.endEvent()
		return
	case string(name) == "event":
		s.event = string(bytes.TrimSpace(value))
		return
	case string(name) == "error": // llama.cpp
		s.event = "error"
	case line[0] == '{': // a plain error after the start of the stream
		value = line
	case string(name) != "data":
		return
	}

	isFirst := len(s.data) == 0
	s.data = append(append(s.data, value...), '\n')
	if isFirst && (json.Valid(value) || string(bytes.TrimSpace(value)) == "[DONE]") {
		s.endEvent()
	}
}

func (s *stream) endEvent() {
	event, data := s.event, bytes.TrimSpace(s.data)
	s.event, s.data = "", s.data[:0]
	if len(data) == 0 || event == "ping" {
		return
	}

	v, _ := decode(data)
	chunk := asObject(v)
	_, _, chunkFailed := errorIn(chunk)
	_, _, choiceFailed := errorIn(firstChoice(chunk))
	switch {
	case chunkFailed, choiceFailed:
		s.failed = chunk
	case event == "error" && len(chunk) > 0:
		s.failed = object{"error": v}
	case event == "error":
		s.failed = object{"error": string(data)}
	case string(data) == "[DONE]":
		s.done = true
	case chunk == nil:
		s.garbled = true
	default:
		s.addChunk(chunk)
	}
}

func (s *stream) addChunk(chunk object) {
	choice := firstChoice(chunk)
	for _, o := range []object{chunk.object("x_groq"), choice, chunk} {
		if len(o.object("usage")) > 0 {
			s.usage = o["usage"]
		}
	}

	delta := choice.object("delta")
	if delta == nil {
		delta = choice.object("message")
		s.irregular = s.irregular || delta != nil && len(s.message) > 0
	}
	s.irregular = s.irregular || len(chunk.list("choices")) > 1 || positiveInt(choice["index"]) > 0

	content, calls := contentText(delta["content"]), delta.list("tool_calls")
	for _, part := range calls {
		s.addCall(asObject(part), origin{chunk.text("id"), positiveInt(choice["index"])})
	}

	if reason := finishReason(choice); reason == "" {
		s.continued = s.continued || content != "" || len(calls) > 0
	} else if s.continued = false; slices.Contains(normalEnds, s.finish) {
		s.finish = reason
	}

	s.merge(s.message, "", map[string]any{"content": content, "refusal": refusalText(delta)})
	for _, key := range []string{"content", "refusal", "tool_calls", "index", "channel", "token_id"} { // the last three describe the chunk
		delete(delta, key)
	}
	s.merge(s.message, "", map[string]any(delta))
}

// origin identifies the generation that a chunk belongs to. A gateway may start another after a failure.
type origin struct {
	completion string
	choice     int64
}

func (s *stream) addCall(part object, from origin) {
	index, id := fmt.Sprint(part["index"]), part.text("id")
	c := s.byIndex[index]
	if c == nil || startsCall(part, c) {
		s.irregular = s.irregular || part["index"] != nil && index != strconv.Itoa(len(s.calls))
		if len(s.calls) > 0 {
			s.irregular = s.irregular || s.finish != "" || from.completion != s.origin.completion
			s.mixed = s.mixed || from.choice != s.origin.choice
		}

		c, s.ids[id], s.origin = map[string]any{}, id != "", from
		s.byIndex[index], s.calls, s.size = c, append(s.calls, c), s.size+len(index)+valueSize
	} else if function := part.object("function"); function.text("name") != "" && isBlank(function["arguments"]) {
		s.irregular = true // it may be the start of another call
	}

	if own := textOf(c["id"]); own != "" {
		s.mixed = s.mixed || id != own && s.ids[id]
		delete(part, "id")
	}
	s.merge(c, "", map[string]any(part))
}

// startsCall reports whether part is the start of another call than the current one with its index. Some servers give all
// calls the same index or none, some send no IDs, and some send a new ID with each part.
func startsCall(part, current object) bool {
	function, sofar := part.object("function"), current.object("function")
	name, args := function.text("name"), textOf(sofar["arguments"])
	if id, earlier := part.text("id"), textOf(current["id"]); id != "" && earlier != "" {
		return id != earlier && (name != "" || function.text("arguments") == "")
	}
	if name == "" || args == "" {
		return false
	}
	return name != textOf(sofar["name"]) || part["index"] == nil && strings.HasSuffix(args, "}") &&
		strings.HasPrefix(function.text("arguments"), "{")
}

// valueSize is the size that a value counts for, apart from its text.
const valueSize = 16

// textFields arrive in pieces, which may be equal. In other fields, a repeated value is not a new piece.
var textFields = []string{"content", "refusal", "arguments", "text", "summary", "thinking",
	"reasoning", "reasoning_content", "reasoning_text"}

// merge adds the next part of the member key to what has arrived before, and returns the sum. Its strings are builders.
func (s *stream) merge(sum any, key string, part any) any {
	if slices.Contains(argumentFields, key) && !canAppend(sum, part) {
		s.mixed = true
	}

	switch part := part.(type) {
	case nil:
		return sum
	case string:
		if sum != nil && part == "" {
			return sum
		}
		text, ok := sum.(*strings.Builder)
		if !ok {
			text = &strings.Builder{}
		}
		if text.String() != part || slices.Contains(textFields, key) {
			text.WriteString(part)
			s.size += len(part)
		}
		return text
	case map[string]any:
		members, ok := sum.(map[string]any)
		if !ok {
			members = map[string]any{}
		}
		for name, value := range part {
			if _, exists := members[name]; !exists {
				s.size += len(name) + valueSize
			}
			members[name] = s.merge(members[name], name, value)
		}
		return members
	case []any:
		list, ok := sum.([]any)
		if !ok {
			list = []any{}
		}
		for i, item := range part {
			if i > 0 || len(list) == 0 || !continuesBlock(asObject(item), asObject(list[len(list)-1])) {
				list, s.size = append(list, nil), s.size+valueSize
			}
			list[len(list)-1] = s.merge(list[len(list)-1], key, item)
		}
		return list
	case json.Number:
		earlier, _ := sum.(json.Number)
		s.size += len(part) - len(earlier)
	}
	return part
}

// canAppend reports whether part can continue a call's arguments. Only text arrives in pieces.
func canAppend(sum, part any) bool {
	text, isText := sum.(*strings.Builder)
	_, addsText := part.(string)
	return sum == nil || part == nil || part == "" || isText && (addsText || text.Len() == 0)
}

// continuesBlock reports whether an item of an array is the next piece of the last one. Reasoning arrives like that, and its
// signature is valid only for the whole block. A signature ends a block, and encrypted data is always whole.
func continuesBlock(item, last object) bool {
	isBlock := strings.HasPrefix(item.text("type"), "reasoning.") || item.text("type") == "thinking"
	id, lastID := item.text("id"), textOf(last["id"])
	return isBlock && item.text("type") == textOf(last["type"]) && positiveInt(item["index"]) == positiveInt(last["index"]) &&
		(id == "" || lastID == "" || id == lastID) && item["data"] == nil && textOf(last["signature"]) == ""
}

// textOf returns a string of a sum, or "" for any other value.
func textOf(v any) string {
	if text, ok := v.(*strings.Builder); ok {
		return text.String()
	}
	return ""
}

// joined replaces the builders in a sum by their strings.
func joined(v any) any {
	switch v := v.(type) {
	case *strings.Builder:
		return v.String()
	case map[string]any:
		for name, member := range v {
			v[name] = joined(member)
		}
	case []any:
		for i, item := range v {
			v[i] = joined(item)
		}
	}
	return v
}
