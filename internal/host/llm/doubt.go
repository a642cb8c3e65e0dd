package llm

import (
	"encoding/json"
	"math/big"
	"slices"
	"strings"
)

// A tool acts only on a call that the model has completely and unambiguously made, and once. Servers parse calls twice: in
// one piece for a plain reply, and incrementally for a stream, which they get wrong in many ways. This file does not repair
// such streams. It finds the reasons to ask again without streaming.

// doubt returns why the reply should be requested once more, or "".
func (r *reply) doubt(tools toolset) string {
	switch {
	case !r.isComplete(), strings.TrimSpace(r.refusal) != "":
		return ""
	case r.ambiguity != "":
		return r.ambiguity
	case r.irregular:
		return "the stream's parts are missing, repeated or out of order"
	case len(r.calls) == 0:
		return r.absence(tools)
	case !r.streamed:
		return ""
	case isCallAsText(r.answer(), tools):
		return "the stream also has a call as text"
	}

	for _, p := range r.usableCalls() {
		args, err := parseArguments(p.args, maxResponse)
		if tool := tools.find(p.name); tool == nil || err != nil || tool.check(args) != nil {
			return "a streamed call matches no tool"
		}
	}
	return ""
}

// usableCalls leaves out the calls that are refused for their number.
func (r *reply) usableCalls() []proposal { return r.calls[:min(len(r.calls), maxCalls)] }

// noteStream records what is suspicious about the stream that r was assembled from. requested is false if the server streams
// whatever it is asked for.
func (r *reply) noteStream(s *stream, req request, requested bool) {
	if r.streamed, r.irregular = true, s.irregular; len(r.calls) == 0 || !r.isComplete() {
		return
	}

	calls := r.usableCalls()
	lacksArguments := func(p proposal) bool { return isBlank(p.args) && req.tools.find(p.name).takesArguments() }
	switch {
	case s.mixed:
		r.ambiguity = "the parts of several calls are mixed"
	case slices.ContainsFunc(calls, func(p proposal) bool { return p.value() == nil }):
		r.ambiguity = "the arguments of a call are not one JSON object"
	case requested && slices.ContainsFunc(calls, lacksArguments):
		r.ambiguity = "a call has no arguments"
	case hasDraft(calls):
		r.ambiguity = "a call may be a copy of another"
	case req.maxTokens > 0 && r.usage.OutputTokens >= req.maxTokens: // vLLM reports a normal end, and may close the JSON
		r.ambiguity = "a call may have been cut off at max_tokens"
	}
}

func isBlank(args any) bool {
	text, isString := args.(string)
	return args == nil || isString && slices.Contains([]string{"", "null"}, strings.TrimSpace(text))
}

// value returns the decoded arguments, or nil if they are not an object.
func (p proposal) value() map[string]any {
	v, _ := decode([]byte(argumentText(p.args)))
	return asObject(v)
}

// withoutRepeats removes each call that has the ID, the tool and the arguments of an earlier one.
func withoutRepeats(calls []proposal) []proposal {
	seen := map[[3]string]bool{}
	return slices.DeleteFunc(calls, func(p proposal) bool {
		args := p.value()
		if p.id == "" || args == nil {
			return false
		}

		key := [3]string{p.id, p.name, string(encode(normalize(args)))}
		isRepeat := seen[key]
		seen[key] = true
		return isRepeat
	})
}

// normalize gives equal numbers the same text, in place. It keeps more digits than a float64, because a number may be an ID.
func normalize(v any) any {
	switch v := v.(type) {
	case json.Number:
		if f, err := v.Float64(); err == nil && f == 0 {
			return json.Number("0")
		} else if err == nil && len(v) < 64 {
			exact, _, _ := big.ParseFloat(string(v), 10, 256, big.ToNearestEven) // it parses as a float64
			return json.Number(exact.Text('f', -1))
		}
	case map[string]any:
		for key, member := range v {
			v[key] = normalize(member)
		}
	case []any:
		for i, item := range v {
			v[i] = normalize(item)
		}
	}
	return v
}

// hasDraft reports whether one call is the start or the whole of another, and no ID tells them apart. Some servers send what
// they have parsed so far as a call of its own.
func hasDraft(calls []proposal) bool {
	args := make([]any, len(calls))
	for i, p := range calls {
		args[i] = normalize(p.value())
		for j, q := range calls[:i] {
			mayBeOne := p.name == q.name && (p.id == q.id || p.id == "" || q.id == "")
			if mayBeOne && (isStartOf(args[i], args[j]) || isStartOf(args[j], args[i])) {
				return true
			}
		}
	}
	return false
}

// isStartOf reports whether a JSON value could grow into another.
func isStartOf(start, whole any) bool {
	switch start := start.(type) {
	case string:
		text, _ := whole.(string)
		return strings.HasPrefix(text, start)
	case json.Number:
		number, _ := whole.(json.Number)
		return strings.HasPrefix(string(number), string(start))
	case map[string]any:
		for key, member := range start {
			if !isStartOf(member, asObject(whole)[key]) {
				return false
			}
		}
		return true
	case []any:
		list, _ := whole.([]any)
		return len(start) <= len(list) && slices.EqualFunc(start, list[:len(start)], isStartOf)
	}
	return start == nil || start == whole
}
