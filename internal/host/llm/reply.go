package llm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// reply is a model's response, with the differences between servers removed.
type reply struct {
	content string // may contain reasoning in <think> tags
	refusal string
	finish  string // in lower case
	problem string // the server's error, if it has sent one instead of what the model wrote
	extra   extra
	calls   []proposal
	usage   Usage

	streamed  bool
	irregular bool   // the assembly of the stream is a guess; see stream.irregular
	ambiguity string // why the stream does not show which calls the model has made
}

// proposal is a tool call that has not been checked.
type proposal struct {
	id, name string
	args     any // a string of JSON, unless the server is lax
	extra    extra
	hadKey   bool // args contained the API key, and were removed
}

// parseResponse interprets the results of readBody. streams says whether the request asked for a stream. hide removes secrets
// from the server's error messages.
func parseResponse(request []byte, streams bool, status int, body []byte, events *stream, hide func(string) string) (*reply, *failure) {
	v, _ := decode(body)
	if list, ok := v.([]any); ok && len(list) > 0 {
		v = list[0]
	}
	root := asObject(v)
	if events != nil {
		if root = events.result(!streams); root == nil && status == http.StatusOK {
			return nil, &failure{cause: brokenStream, text: "the stream ended before the reply was complete",
				hint: "see the model server's log, or set stream: false"}
		}
	}

	choice := firstChoice(root)
	for _, o := range []object{root, choice} {
		if message, inner, found := errorIn(o); found {
			return parseError(status, inner, hide(message), request)
		}
	}

	m := choice.object("message")
	finish := finishReason(choice)
	switch {
	case status != http.StatusOK:
		r, f := parseError(status, 0, hide(cmp.Or(root.text("message"), root.text("detail"), string(body))), request)
		if f != nil {
			f.notJSON = !json.Valid(body)
		}
		return r, f
	case finish == "insufficient_system_resource": // DeepSeek
		return nil, &failure{cause: unavailable, text: "the server ended the reply for lack of capacity"}
	case finish == "error", finish == "network_error", finish == "abort":
		return nil, &failure{cause: faulty, text: fmt.Sprintf("the reply ended with the finish reason %q", finish)}
	case m == nil && finish == "":
		return nil, &failure{cause: faulty, text: "the response is not a complete chat completion: " + cmp.Or(oneLine(hide(string(body)), 200), "it is empty"),
			hint: "check that base_url is an OpenAI-compatible API, and any proxy in between"}
	}

	r := &reply{content: contentText(m["content"]), refusal: refusalText(m), finish: finish, usage: parseUsage(root.object("usage")),
		extra: extraOf(m, "role", "content", "refusal", "tool_calls", "function_call", "tool_call_id")}
	calls := m.list("tool_calls")
	if len(calls) == 0 {
		calls = m.list("function_call")
	}
	for _, c := range calls {
		r.calls = append(r.calls, parseProposal(asObject(c)))
	}
	r.calls = withoutRepeats(r.calls)
	if len(calls) == 0 && m.text("tool_calls") != "" {
		r.finish = "tool_calls" // the model meant to call a tool, so its text is no answer
	}
	return r, nil
}

// abnormalEnd matches the providers' own reasons for an incomplete reply. Their names for a normal end are too many to list.
var abnormalEnd = regexp.MustCompile(`malformed|unexpected|too_many|safety|filter|guardrail|block|prohibited|recitation|spii|refusal|error|incomplete|length|max_|exceeded|^other$|^language$`)

// invalidOutput is the finish reason of a reply that the server has replaced by an error, because it could not parse or validate it.
const invalidOutput = "invalid_output"

// invalidEnd matches the finish reasons of such replies.
var invalidEnd = anyOf(invalidOutput, `malformed_`, `unexpected_tool_call`, `too_many_tool_calls`)

// finishReason returns a choice's finish reason in lower case. Routers report "stop" for reasons that they do not know, and
// forward the provider's own.
func finishReason(choice object) string {
	finish, native := strings.ToLower(choice.text("finish_reason")), strings.ToLower(choice.text("native_finish_reason"))
	if slices.Contains(normalEnds, finish) && abnormalEnd.MatchString(native) || invalidEnd.MatchString(native) {
		return native
	}
	return finish
}

func firstChoice(root object) object {
	if choices := root.list("choices"); len(choices) > 0 {
		return asObject(choices[0])
	}
	return nil
}

// argumentFields may hold a call's arguments. Ignoring the unusual ones would run the call without them.
var argumentFields = []string{"arguments", "parameters", "args", "input"}

func parseProposal(c object) proposal {
	function := c.object("function")
	if function == nil {
		function = c
	}
	var args any
	for _, key := range argumentFields {
		if args == nil {
			args = function[key]
		}
	}
	return proposal{id: c.text("id"), name: strings.TrimSpace(function.text("name")), args: args,
		extra: extraOf(c, "id", "type", "function", "index", "name", "arguments", "parameters", "args", "input")}
}

// contentText returns the text of a content member, which is a string or an array of parts.
func contentText(content any) string {
	parts, isList := content.([]any)
	if !isList {
		parts = []any{content}
	}
	var text strings.Builder
	for _, part := range parts {
		if s, ok := part.(string); ok {
			text.WriteString(s)
		} else if o := asObject(part); slices.Contains([]string{"", "text", "output_text"}, o.text("type")) {
			text.WriteString(o.text("text"))
		}
	}
	return text.String()
}

func refusalText(message object) string {
	var text strings.Builder
	text.WriteString(message.text("refusal"))
	for _, part := range message.list("content") {
		text.WriteString(asObject(part).text("refusal"))
	}
	return text.String()
}

// extraOf returns the members of o that are not known and not null. Known keys are compared without case, as some servers do.
func extraOf(o object, known ...string) extra {
	x := extra{}
	for key, value := range o {
		if value != nil && !slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, key) }) {
			x[clean(key)] = encode(portable(value, 0))
		}
	}
	return x
}

// normalEnds holds the finish reasons of a complete reply. An unknown reason is not taken for success.
var normalEnds = []string{"", "stop", "tool_calls", "tool_call", "function_call", "tool_use", "eos", "eos_token", "end", "end_turn", "stop_sequence", "complete", "completed"}

func (r *reply) isComplete() bool { return slices.Contains(normalEnds, r.finish) }

func (r *reply) isCutOff() bool {
	return slices.Contains([]string{"length", "model_length", "max_tokens", "max_output_tokens"}, r.finish)
}

// defect explains why neither the text nor the calls of the reply can be used. It returns "" if they can.
func (r *reply) defect(tools toolset) string {
	text := r.answer()
	switch {
	case strings.TrimSpace(r.refusal) != "":
		return "the model refused: " + oneLine(r.refusal, 1000)
	case r.isCutOff() && len(r.calls) == 0:
		return "the reply was cut off at the token limit; raise max_tokens or the server's context size. It begins: " + oneLine(text, 1000)
	case !r.isComplete() && !r.isCutOff():
		return fmt.Sprintf("the server stopped the reply with the finish reason %q", oneLine(r.finish, 100))
	case r.ambiguity != "":
		return "the server's stream is ambiguous, so none of its calls was performed: " + r.ambiguity
	case len(r.calls) > 0:
		return ""
	case isResultAsText(text):
		return "the model wrote a tool result itself instead of an answer: " + oneLine(text, 1000)
	case text == noAnswer: // small models copy it from the history
		return "the model gave no answer; it repeated the note that stands for an earlier error"
	}
	return r.absence(tools)
}

// absence explains why a reply without calls has no answer either. It returns "" if it has one. It never quotes the reply.
func (r *reply) absence(tools toolset) string {
	switch text := r.answer(); {
	case isCallAsText(text, tools):
		return "the model wrote a tool call as text, which is never performed; check the server's tool call parser or chat template"
	case strings.HasPrefix(r.finish, "tool_") || r.finish == "function_call":
		return "the server announced a tool call but sent none; check its tool call parser"
	case r.content == "" && len(tools) > 0: // Ollama drops the call of an unknown tool, and one with invalid arguments
		return "the model's reply is empty; the server may have dropped a tool call that it could not parse"
	case strings.Trim(text, "\uFFFD\uFEFF\u200B \t\r\n") == "":
		return "the model's reply is empty"
	}
	return ""
}

// answer returns the content without the reasoning at its start.
func (r *reply) answer() string {
	text := strings.TrimSpace(clean(r.content))
	// Some chat templates put the opening tag into the prompt.
	before, after, found := strings.Cut(text, "</think>")
	if found && !strings.Contains(before, "<think>") && (before == "" || after == "" || strings.HasSuffix(before, "\n") || after[0] == '\n') {
		text = strings.TrimSpace(after)
	}
	for {
		i := slices.IndexFunc(reasoningTags, func(tags [2]string) bool { return strings.HasPrefix(text, tags[0]) })
		if i < 0 {
			return text
		}
		_, after, _ := strings.Cut(text, reasoningTags[i][1]) // empty if the block is not closed
		text = strings.TrimSpace(after)
	}
}

var reasoningTags = [][2]string{{"<think>", "</think>"}, {"<thinking>", "</thinking>"}, {"<thought>", "</thought>"}, {"[THINK]", "[/THINK]"}}
