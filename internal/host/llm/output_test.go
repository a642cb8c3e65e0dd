package llm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/test/llmtest"
)

const (
	verdict = `output:
  required: [stop]
  properties:
    why: {type: string}
    stop: {$ref: "#/$defs/flag"}
  $defs: {flag: {type: boolean}}
`
	verdictJSON = `{"required":["stop"],"properties":{"why":{"type":"string"},"stop":{"$ref":"#/$defs/flag"}},` +
		`"$defs":{"flag":{"type":"boolean"}},"type":"object"}`
	stop = `{"stop":true}`
)

func hasFormat(r llmtest.Request) bool { return strings.Contains(r.Body, `"response_format"`) }

func TestStructuredAnswerHasItsData(t *testing.T) {
	t.Parallel()
	const data = `{"why":"<hot>","stop":true,"n":9007199254740993,"x":1.50}`
	for _, text := range []string{data, "```json\n" + data + "\n```", "<think>{}</think>\n```" + data + "```\n"} {
		c := newChat(t, verdict, llmtest.Script(llmtest.Text(text)))
		c.say("go")
		if want := `{"text":` + string(encode(data)) + `,"data":` + data + `}`; string(c.events[0].Data) != want {
			t.Errorf("%s gives %s", text, c.events[0].Data)
		}

		r := c.lastRequest()
		contains(t, "the request", r.Body, `"response_format":{"json_schema":{"name":"answer","schema":`+verdictJSON+`},"type":"json_schema"}`)
		contains(t, "the prompt", r.Messages[0].Content, verdictJSON)
	}
}

func TestOutputNeedNotBeAnObject(t *testing.T) {
	t.Parallel()
	for schema, data := range map[string]string{
		"{enum: [yes, no]}": `"no"`, "{type: array, items: {type: integer}}": `[]`, `{type: [string, "null"]}`: `null`,
	} {
		c := newChat(t, "output: "+schema, llmtest.Script(llmtest.Text("{}"), llmtest.Text(data)))
		c.say("go")
		contains(t, "the event", string(c.events[0].Data), `"data":`+data+"}")
	}
}

func TestMismatchedAnswerIsCorrectedOrAnError(t *testing.T) {
	t.Parallel()
	for _, tt := range []oddReply{
		{"prose", llmtest.Text("Stop it."), "not valid JSON"},
		{"JSON in prose", llmtest.Text("I would not say " + stop), "not valid JSON"},
		{"two answers", llmtest.Text("```\n" + stop + "\n```\n```\n" + stop + "\n```"), "not valid JSON"},
		{"missing", llmtest.Text(`{}`), "stop"},
		{"wrong type", llmtest.Text(`{"stop":"false"}`), "boolean"},
		{"no object", llmtest.Text(`"stop"`), "object"},
		{"contradiction", llmtest.Text(`{"stop":true,"stop":false}`), "occurs twice"},
		{"a call", withArguments(`{}`), "tool call"},
		{"rejected by the server", llmtest.Error(400, "json_validate_failed"), "json_validate_failed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newChat(t, verdict, llmtest.Script(tt.reply, tt.reply, llmtest.Text(stop), tt.reply))
			c.expect(c.say("go") + " answer: " + stop)
			contains(t, "the note", c.lastRequest().Last().Content, tt.want)

			c.say("next")
			contains(t, "the error", c.outcomes(), tt.want)
			c.expect("in-2 error: the answer does not match")
			if r := c.lastRequest(); len(c.server.Requests()) != 6 || r.Messages[1].Content != "go" || r.Messages[2].Content != stop {
				t.Errorf("%d requests, the last: %s", len(c.server.Requests()), r.Body)
			}

			c = newChat(t, verdict+"max_turns: 1", llmtest.Script(tt.reply))
			c.expect(c.say("go") + " error: the answer does not match")
		})
	}
}

// Like a real one, this server cannot call a tool while it enforces a format.
func TestOutputLeavesToolsUsableAndACorrectionCannotAct(t *testing.T) {
	t.Parallel()
	formatted := llmtest.Script(withArguments(pay1), llmtest.Text(stop))
	c := newChat(t, payTool+verdict, func(r llmtest.Request) llmtest.Reply {
		switch {
		case hasFormat(r) == (len(r.Tools) > 0):
			t.Errorf("want either tools or a format: %s", r.Body)
		case hasFormat(r):
			return formatted(r)
		case r.Last().Role == "user":
			return llmtest.Calls("pay", pay1)
		}
		return llmtest.Text("I have paid.")
	})

	for range 2 {
		id := c.say("go")
		c.finishCall(0, agent.CallOK, "1")
		c.expect(id + " answer: " + stop)
		contains(t, "the note", c.lastRequest().Last().Content, "I have paid.")
	}
}

func TestOutputWorksIfTheServerRefusesTheFormat(t *testing.T) {
	t.Parallel()
	for _, refusal := range []llmtest.Reply{
		llmtest.Error(400, "This response_format type is unavailable now"),
		llmtest.Error(400, "streaming is not supported with this option"),
		llmtest.Error(500, "invalid JSON schema in format"),
		llmtest.Error(422, "Bad request"),
		llmtest.Error(404, "No provider has these parameters"),
		llmtest.Error(500, "Internal error"),
	} {
		c := newChat(t, verdict, func(r llmtest.Request) llmtest.Reply {
			if hasFormat(r) {
				return refusal
			}
			return llmtest.Text(stop)
		})
		c.expect(c.say("go") + " answer: " + stop)
		contains(t, "the log", c.log.String(), "refuses response_format")
		if _, p := c.agent.Check(t.Context()); p == nil || p.Fatal || !strings.Contains(p.Hint, "additionalProperties") {
			t.Errorf("%s: the check reports %+v", refusal.Body, p)
		}
	}
}

const closedVerdict = "output: {properties: {stop: {type: boolean}}, required: [stop], additionalProperties: false}"

func isStrict(r llmtest.Request) bool { return strings.Contains(r.Body, `"strict":true`) }

func TestFormatIsStrictOnlyIfEveryObjectIsClosed(t *testing.T) {
	t.Parallel()
	for inner, want := range map[string]bool{
		"{enum: [a, b]}": true,
		"{type: object, properties: {a: {type: string}}, required: [a], additionalProperties: false}": true,
		"{type: object, properties: {a: {type: string}}, additionalProperties: false}":                false,
		"{type: object, properties: {a: {type: string}}, required: [a]}":                              false,
		"{type: object, patternProperties: {a: {type: string}}, additionalProperties: false}":         false,
		`{type: [object, "null"]}`: false,
		"{type: array}":            false,
		"{}":                       false,
		"true":                     false,
	} {
		for _, outer := range []string{
			"{properties: {x: %s}, required: [x], additionalProperties: false}",
			"{type: array, items: %s}",
			"{anyOf: [{type: string}, %s]}",
			`{$ref: "#/$defs/x", $defs: {x: {type: array, items: %s}}}`,
			"{type: string, definitions: {unused: %s}}",
		} {
			c := newChat(t, "output: "+fmt.Sprintf(outer, inner), llmtest.Script(llmtest.Text(stop)))
			if c.say("go"); isStrict(c.lastRequest()) != want {
				t.Errorf("want strict to be %v: %s", want, c.lastRequest().Body)
			}
		}
	}
}

func TestRefusedStrictModeIsDroppedBeforeTheFormat(t *testing.T) {
	t.Parallel()
	for _, refusal := range []llmtest.Reply{
		llmtest.Error(400, "Invalid schema for response_format: oneOf is not permitted"),
		llmtest.Error(400, "Invalid schema for response_format: an enum is too long, and exceeds the maximum length"),
		llmtest.Error(400, "The compiled grammar is too large"),
		llmtest.Error(400, "unknown field strict"),
		llmtest.Error(404, "No provider has these parameters"),
		llmtest.Error(500, "Internal error"),
	} {
		for keepsFormat, refuses := range map[bool]func(llmtest.Request) bool{true: isStrict, false: hasFormat} {
			server := func(r llmtest.Request) llmtest.Reply {
				if refuses(r) {
					return refusal
				}
				return llmtest.Text(stop)
			}

			c := newChat(t, closedVerdict, server)
			c.expect(c.say("go") + " answer: " + stop)
			_, p := newChat(t, closedVerdict, server).agent.Check(t.Context())
			if hasFormat(c.lastRequest()) != keepsFormat || (p == nil) != keepsFormat || p != nil && p.Fatal {
				t.Errorf("%s: the check reports %+v; the last request: %s", refusal.Body, p, c.lastRequest().Body)
			}
		}
	}
}

func TestFormatSurvivesABriefFault(t *testing.T) {
	t.Parallel()
	for _, status := range []int{404, 500} {
		for n := range 6 {
			faults := slices.Repeat([]llmtest.Reply{llmtest.Error(status, "no")}, n)
			c := newChat(t, closedVerdict, llmtest.Script(append(faults, llmtest.Text(stop))...))
			for c.say("go"); c.paused != ""; {
				c.resume()
			}
			if c.expect("in-1 answer"); !isStrict(c.lastRequest()) {
				t.Errorf("no strict format after %d times status %d", n, status)
			}
		}
	}
}

func TestCorrectionWorksIfTheServerRefusesCallsWithoutTools(t *testing.T) {
	t.Parallel()
	withTools := callThenAnswer(llmtest.Calls("pay", pay1))
	c := newChat(t, payTool+verdict, func(r llmtest.Request) llmtest.Reply {
		if len(r.Tools) > 0 {
			return withTools(r)
		} else if strings.Contains(r.Body, "tool_calls") {
			return llmtest.Error(400, "The provider doesn't support tool calling without `tools=` param specified.")
		}
		return llmtest.Text(stop)
	})
	for range 2 {
		id := c.say("go")
		c.finishCall(0, agent.CallOK, `"receipt"`)
		c.expect(id + " answer: " + stop)
	}

	contains(t, "the last message", c.lastRequest().Last().Content, "receipt")
	if n := len(c.server.Requests()); n != 7 || len(c.lastRequest().Messages) != 4 {
		t.Errorf("%d requests, the last: %s", n, c.lastRequest().Body)
	}
}

func TestOlderAndNestedSchemasAreEnforced(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ schema, bad, good string }{
		{"{type: array, items: [{type: string}]}", `[1]`, `["a",1]`},
		{"{type: array, items: [{type: string}], additionalItems: false}", `["a",1]`, `["a"]`},
		{"{type: object, dependencies: {a: [b]}}", `{"a":1}`, `{"a":1,"b":1}`},
		{"{type: object, dependencies: {a: {required: [b]}}}", `{"a":1}`, `{}`},
		{"{properties: {x: {required: [y]}}}", `{"x":1}`, `{"x":{"y":1}}`},
		{`{type: [object, "null"], anyOf: [{required: [y]}]}`, `{}`, `null`},
	} {
		c := newChat(t, "output: "+tt.schema, llmtest.Script(llmtest.Text(tt.bad), llmtest.Text(tt.good)))
		c.expect(c.say("go") + " answer: " + tt.good)
	}
}

func TestUnusableOutputIsRefused(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		"output: schema.json":                                 "line 4: output: want a mapping with a JSON Schema",
		"output: {severity: string}":                          `"severity" is not a keyword`,
		"output: {properties: {a: {enun: [1]}}}":              `"enun" is not a keyword`,
		"output: {properties: {a: string}}":                   "must be a mapping",
		"output: {title: string}":                             "has no type",
		"output: {name: a, schema: {type: object}}":           "without the wrapper",
		"output: {required: [stop], properties: {stp: {}}}":   `required lists "stop"`,
		"output: {type: string, nullable: true}":              `add "null"`,
		"output: {type: string, pattern: '(?!a)'}":            "cannot use lookaround",
		"output: {type: bool}":                                `"bool" is not one of`,
		"output: {type: [string, null]}":                      "in quotes",
		"output: {properties: {a: {$ref: '#'}}}":              "recursive",
		"output: {title: " + strings.Repeat("x", 70000) + "}": "at most 65536",
		verdict + "options: {response_format: {type: text}}":  "remove that from options",
	} {
		_, err := parseFile("a.md", []byte("---\nmodel: m\nbase_url: http://127.0.0.1:1\n"+settings+"\n---\n"))
		contains(t, "the error", fmt.Sprint(err), want)
	}
}
