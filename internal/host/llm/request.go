package llm

import (
	"fmt"
	"maps"
	"slices"
)

// request is the variable part of a chat request.
type request struct {
	history   history
	tools     toolset
	maxTokens int64 // 0: the server's default
	hasCalled bool  // a call was made for this input
}

// hasFormat reports whether the request has the file's output as its response_format. Together with tools, some servers
// refuse that field, and in others it keeps the model from calling any.
func (r request) hasFormat(f *File, d dialect) bool {
	return f.output != nil && len(r.tools) == 0 && !d.has(noFormat)
}

// body returns the JSON of a request.
func (r request) body(f *File, d dialect) []byte {
	body := map[string]any{}
	maps.Copy(body, f.options)
	if len(r.tools) == 0 && d.has(callsNeedTools) {
		r.history = r.history.withoutCalls()
	}
	messages := r.messages(f.prompt)
	addReasoning(messages, d.has(needsReasoning))
	body["model"], body["messages"] = f.Model, messages

	if r.maxTokens > 0 && d.has(completionLimit) {
		body["max_completion_tokens"] = r.maxTokens
	} else if r.maxTokens > 0 {
		body["max_tokens"] = r.maxTokens
	}

	if !d.has(noStream) {
		body["stream"] = true
	}
	if d.has(noStream) || d.has(noStreamUsage) {
		delete(body, "stream_options")
	} else if body["stream_options"] == nil {
		body["stream_options"] = object{"include_usage": true}
	}

	if r.hasFormat(f, d) {
		body["response_format"] = f.output.responseFormat(d)
	}
	if choice := body["tool_choice"]; choice != nil && r.hasCalled {
		body["tool_choice"] = unforced(choice)
	}

	var tools []object
	for _, t := range r.tools {
		function := object{"name": t.alias, "parameters": t.parameters}
		if t.description != "" {
			function["description"] = t.description
		}
		tools = append(tools, object{"type": "function", "function": function})
	}
	if len(tools) > 0 {
		body["tools"] = tools
	} else { // servers reject these without tools
		delete(body, "tool_choice")
		delete(body, "parallel_tool_calls")
	}
	return encode(body)
}

// unforced returns a tool_choice that lets the model answer. Otherwise it would have to act again in every turn.
func unforced(choice any) any {
	if allowed := maps.Clone(asObject(choice).object("allowed_tools")); allowed != nil {
		allowed["mode"] = "auto"
		return object{"type": "allowed_tools", "allowed_tools": allowed}
	}
	if choice == "none" {
		return choice
	}
	return "auto"
}

func (r request) messages(prompt string) (all []object) {
	if prompt != "" {
		all = append(all, object{"role": "system", "content": prompt})
	}
	for _, e := range r.history {
		if e.Omitted > 0 {
			e.User += fmt.Sprintf("\n\n[Your first %d turns of tool calls for this message have taken place, but are no longer shown.]", e.Omitted)
		}
		all = append(all, object{"role": "user", "content": e.User})
		for _, t := range e.Turns {
			all = append(all, t.message())
			for _, c := range t.Calls {
				all = append(all, object{"role": "tool", "tool_call_id": c.ID, "content": c.Result})
			}
		}
	}
	return all
}

func (t turn) message() object {
	m := t.Extra.with(object{"role": "assistant", "content": t.Text})
	if t.Text == "" {
		m["content"] = nil
	}
	var calls []object
	for _, c := range t.Calls {
		calls = append(calls, c.Extra.with(object{"id": c.ID, "type": "function", "function": object{"name": c.Name, "arguments": c.Args}}))
	}
	if len(calls) > 0 {
		m["tool_calls"] = calls
	}
	return m
}

// reasoningField is the field that DeepSeek and Kimi require in every assistant message while their models think.
const reasoningField = "reasoning_content"

// addReasoning gives the field to all assistant messages if it is required, or if any message has it.
func addReasoning(messages []object, isRequired bool) {
	if !isRequired && !slices.ContainsFunc(messages, func(m object) bool { return m[reasoningField] != nil }) {
		return
	}
	for _, m := range messages {
		if m["role"] == "assistant" && m[reasoningField] == nil {
			m[reasoningField] = " " // some servers take an empty text for a missing one
		}
	}
}

// reasoning returns only reasoningField, truncated to limit. Other fields may be signed, so they cannot be shortened.
func (x extra) reasoning(limit int) extra {
	v, _ := decode(x[reasoningField])
	if text, ok := v.(string); ok {
		return extra{reasoningField: encode(truncate(text, limit))}
	}
	return nil
}

// with adds the fields to o and returns it.
func (x extra) with(o object) object {
	for key, value := range x {
		o[key] = value
	}
	return o
}
