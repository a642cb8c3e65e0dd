package llm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// assembleStream converts server-sent events, which some servers send unasked, to the body of an ordinary response. It
// returns nil if b is not a complete stream.
func assembleStream(b []byte) object {
	message := newMerger()
	var usage any
	var calls []*streamedCall
	byIndex := map[string]*streamedCall{}
	finish, done := "", false
	for line := range bytes.Lines(b) {
		data, isData := bytes.CutPrefix(line, []byte("data:"))
		if data = bytes.TrimSpace(data); !isData || len(data) == 0 {
			continue
		}
		if done = string(data) == "[DONE]"; done {
			break
		}
		v, _ := decode(data)
		chunk := asObject(v)
		choice := firstChoice(chunk)
		_, _, chunkFailed := errorIn(chunk)
		if _, _, choiceFailed := errorIn(choice); chunk == nil || chunkFailed || choiceFailed {
			return chunk
		}
		if chunk["usage"] != nil {
			usage = chunk["usage"]
		}
		if reason := finishReason(choice); reason != "" && slices.Contains(normalEnds, finish) {
			finish = reason
		}
		delta := choice.object("delta")
		if delta == nil {
			delta = choice.object("message")
		}
		for _, item := range delta.list("tool_calls") {
			part := asObject(item)
			index, id := fmt.Sprint(part["index"]), part.text("id")
			c := byIndex[index]
			if c == nil || id != "" && id != c.id { // some servers give all calls the same index, or none
				c = &streamedCall{id, newMerger(), newMerger()}
				byIndex[index], calls = c, append(calls, c)
			}
			c.function.add(part.object("function"))
			c.fields.add(part)
		}
		message.add(delta)
	}
	if finish == "" && !done {
		return nil
	}
	var list []any
	for _, c := range calls {
		fields := c.fields.result()
		fields["function"] = c.function.result()
		list = append(list, fields)
	}
	whole := message.result()
	whole["tool_calls"] = list
	return object{"usage": usage, "choices": []any{map[string]any{"finish_reason": finish, "message": whole}}}
}

type streamedCall struct {
	id               string
	fields, function merger
}

// merger joins the parts of a streamed object. It appends texts and arrays, and replaces other values.
type merger struct {
	texts  map[string]*strings.Builder
	values map[string]any
}

func newMerger() merger { return merger{map[string]*strings.Builder{}, map[string]any{}} }

func (m merger) add(part object) {
	for key, value := range part {
		switch v := value.(type) {
		case nil:
		case string:
			if m.texts[key] == nil {
				m.texts[key] = &strings.Builder{}
			}
			if isRepeated := (key == "id" || key == "name") && m.texts[key].String() == v; !isRepeated {
				m.texts[key].WriteString(v)
			}
		case []any:
			earlier, _ := m.values[key].([]any)
			m.values[key] = append(earlier, v...)
		default:
			m.values[key] = v
		}
	}
}

// result returns the joined object.
func (m merger) result() map[string]any {
	for key, text := range m.texts {
		m.values[key] = text.String()
	}
	return m.values
}
