package llm

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/internal/test/llmtest"
)

func sse(chunks ...string) llmtest.Reply {
	return llmtest.Reply{Body: ": keep-alive\r\n\r\ndata: " + strings.Join(chunks, "\r\n\r\ndata: ") + "\r\n\r\n"}
}

func withNativeReason(reason string) llmtest.Reply {
	return llmtest.Reply{Body: `{"choices":[{"message":{"content":"a"},"finish_reason":"stop","native_finish_reason":"` + reason + `"}]}`}
}

type oddReply struct {
	name  string
	reply llmtest.Reply
	want  string
}

// oddEndings end an input. want is the start of the event.
var oddEndings = []oddReply{
	{"parts", llmtest.Assistant(`{"content":[{"type":"thinking","text":"hm"},{"type":"text","text":"a"},"b"]}`, "STOP"), "answer: ab"},
	{"no role or finish reason", llmtest.Reply{Body: "\uFEFF\n" + `{"error":null,"choices":[{"message":{"content":"a","tool_calls":[]}}]}`}, "answer: a"},
	{"bad text", llmtest.Assistant(`{"content":"a\u0000\ud800`+"\xff"+`","reasoning":"\udc00\u0000"}`, "stop"), "answer: a\uFFFD\uFFFD\uFFFD"},
	{"bad extras", llmtest.Assistant(`{"content":"a","Role":7,"x":1e999,"y":`+strings.Repeat("[", 9990)+strings.Repeat("]", 9990)+`}`, "stop"), "answer: a"},
	{"think", llmtest.Text("<think>hm <tool_call>pay</think>\n\na"), "answer: a"},
	{"think opened by the template", llmtest.Text("hm\n</think>\na"), "answer: a"},
	{"tags mentioned", llmtest.Text("Close it with </think> or <tool_call> tags."), "answer: Close it with"},
	{"result tag mentioned", llmtest.Text("It is in the <tool_response> above."), "answer: It is"},
	{"JSON answer", llmtest.Text(`{"name":"Ann","parameters":1}`), `answer: {"name"`},
	{"tool mentioned", llmtest.Text(`I used pay(invoice="17") and [pay(x=1)] before.`), "answer: I used"},
	{"tool in brackets", llmtest.Text(`Use [pay(the tool)]`), "answer: Use"},
	{"call explained", llmtest.Text(`{"name":"pay","arguments":{}} is how a call looks.`), "answer: {"},
	{"other function", llmtest.Text(`Like this: {"name":"repay","arguments":{}}`), "answer: Like"},
	{"other code", llmtest.Text("```tool_code repay(x=1)``` [repay(x=1)]"), "answer: ```"},
	{"native reason", withNativeReason("FINISHED"), "answer: a"},
	{"stream", sse(`{"choices":[{"delta":{"role":"assistant","content":"a"}}]}`,
		`{"choices":[{"delta":{"content":"b"},"finish_reason":"stop"}]}`, "[DONE]"), "answer: ab"},

	{"null content", llmtest.Assistant(`{"content":null}`, "stop"), "error: the model's reply is empty"},
	{"blank", llmtest.Text(" \n\x00"), "error: the model's reply is empty"},
	{"number", llmtest.Assistant(`{"content":7}`, "stop"), "error: the model's reply is empty"},
	{"only reasoning", llmtest.Text("<think>hm"), "error: the model's reply is empty"},
	{"cut off", llmtest.Assistant(`{"content":"The valve is"}`, "length"), "error: the reply was cut off"},
	{"filtered", llmtest.Assistant(`{"content":"The"}`, "content_filter"), `error: the server stopped the reply with the finish reason "content_filter"`},
	{"filtered call", llmtest.Assistant(`{"tool_calls":[{"function":{"name":"pay"}}]}`, "SAFETY"), "error: the server stopped"},
	{"no message", llmtest.Assistant(`null`, "RECITATION"), "error: the server stopped"},
	{"refusal", llmtest.Assistant(`{"content":null,"refusal":"No."}`, "stop"), "error: the model refused: No."},
	{"announced call", llmtest.Assistant(`{"content":"Paying now."}`, "tool_calls"), "error: the server announced a tool call"},
	{"call in tags", llmtest.Text("Sure.\n<tool_call>{\"name\":\"pay\"}</tool_call>"), "error: the model wrote a tool call as text"},
	{"result in tags", llmtest.Text("<tool_response>Error: not performed</tool_response>"), "error: the model wrote a tool result"},
	{"result after prose", llmtest.Text("Paying.\n<tool_response>{\"paid\":true}</tool_response>"), "error: the model wrote a tool result"},
	{"repeated placeholder", llmtest.Text("[No answer was given.]"), "error: the model gave no answer"},
	{"dropped call", llmtest.Assistant(`{"content":""}`, "stop"), "error: the model's reply is empty; the server may have dropped"},
	{"call as JSON", llmtest.Text("```json\n{\"name\":\"pay\",\"parameters\":{}}\n```"), "error: the model wrote a tool call as text"},
	{"call after prose", llmtest.Text(`Paying {now}. {"name":"pay","arguments":{"to":{"name":"Ann"}}}`), "error: the model wrote a tool call as text"},
	{"fenced call after prose", llmtest.Text("Paying.\n```json\n[{\"arguments\": {},\n \"name\": \"pay\"}]\n```"), "error: the model wrote a tool call as text"},
	{"call in brackets", llmtest.Text(`Paying. [pay(invoice="17"), other()]`), "error: the model wrote a tool call as text"},
	{"bare call", llmtest.Text(`files.read_file(path="a")`), "error: the model wrote a tool call as text"},
	{"call in tool_code", llmtest.Text("```tool_code\nprint(api.pay(invoice=17))\n```\nIt is paid."), "error: the model wrote a tool call as text"},
	{"output limit", llmtest.Error(400, "max_tokens or model output limit was reached"), "error: the reply was cut off"},
	{"native filter", withNativeReason("SAFETY"), "error: the server stopped"},
	{"native limit", withNativeReason("MAX_TOKENS"), "error: the reply was cut off"},
	{"native filter in a stream", sse(`{"choices":[{"delta":{"content":"a"},"finish_reason":"stop","native_finish_reason":"SAFETY"}]}`),
		"error: the server stopped"},
	{"huge answer", llmtest.Text(strings.Repeat("x", 256<<10)), "error: the answer has 262155 bytes"},
	{"zero choices", llmtest.Reply{Body: `{"choices":[]}`}, "error: the model server fails on this input: the response is not"},
	{"HTML", llmtest.Reply{Body: "<html>\xff\n<h1>Blocked"}, "error: the model server fails on this input: the response is not"},
	{"error in 200", llmtest.Reply{Body: `{"error":"boom","choices":[{"message":{"content":"a"}}]}`}, "error: the model server fails on this input: status 200: boom"},
	{"error in choice", llmtest.Reply{Body: `{"choices":[{"error":{"code":502,"message":"boom"},"message":{"content":"a"}}]}`}, "error: the model server fails on this input: status 502"},
	{"error in array", llmtest.Reply{Body: `[{"error":{"code":400,"message":"boom"}}]`}, "error: the model server fails on this input: status 400: boom"},
	{"broken stream", sse(`{"choices":[{"delta":{"content":"a"}}]}`), "error: the model server fails"},
	{"error in stream", sse(`{"choices":[{"delta":{"content":"a"}}]}`, `{"error":{"message":"boom"}}`, "[DONE]"),
		"error: the model server fails"},
	{"500", llmtest.Error(500, "boom"), "error: the model server fails on this input: status 500: boom"},
	{"moderation", llmtest.Error(403, "flagged"), "error: the model server fails on this input: status 403: flagged"},
	{"crash", llmtest.Reply{Drop: true}, "error: the model server fails on this input: the connection failed"},
}

func TestOnlyACompleteReplyIsAnAnswer(t *testing.T) {
	t.Parallel()
	endless := oddReply{"endless", llmtest.Reply{Body: strings.Repeat(" ", maxResponse+1)}, "error: the model server fails on this input: the response is longer"}
	for _, tt := range append(slices.Clip(oddEndings), endless) {
		t.Run(tt.name, func(t *testing.T) {
			c := newChat(t, payTool, callThenAnswer(tt.reply))
			c.say("go")
			c.say("again")
			c.expect("in-1 "+tt.want, "in-2 answer: done")
		})
	}
}

// laxCalls are performed. want is their arguments, separated by spaces.
var laxCalls = []oddReply{
	{"object", withArguments(`{"amount":1.50}`), `{"amount":1.50}`},
	{"empty string", withArguments(`""`), `{}`},
	{"null", withArguments(`null`), `{}`},
	{"encoded twice", withArguments(llmtest.Quote(llmtest.Quote(`{"amount":1}`))), `{"amount":1}`},
	{"no ID, type or wrapper", withCalls(`{"name":"pay","parameters":{"amount":1}}`), `{"amount":1}`},
	{"bad IDs", withCalls(`[{"id":"a","name":"pay"},{"id":"a","name":"files_read_file"},{"id":7,"name":"pay"},{"id":"\n","name":"pay"}]`), `{} {} {} {}`},
	{"listed twice", withCalls(`[{"id":"a","name":"pay"},{"id":"a","name":"pay","arguments":"{ }"}]`), `{}`},
	{"the node's name", llmtest.Calls("files.read_file", "{}"), `{}`},
	{"finish reason stop", llmtest.Assistant(`{"content":" ","tool_calls":[{"id":"","function":{"name":"pay"}}]}`, "stop"), `{}`},
	{"function_call", llmtest.Assistant(`{"function_call":{"name":"pay","arguments":"{}"}}`, "function_call"), `{}`},
	{"stream", sse(`{"choices":[{"delta":{"tool_calls":[{"index":0,"id":"a","function":{"name":"pay","arguments":"{\"amo"}}]}}]}`,
		`{"choices":[{"delta":{"tool_calls":[{"index":0,"function":{"arguments":"unt\":1}"}},`+
			`{"index":0,"id":"b","function":{"name":"pay"}}]}}]}`,
		finishChunk, "[DONE]"), `{"amount":1} {}`},
	{"hundreds", llmtest.Calls(slices.Repeat([]string{"pay", "{}"}, 1200)...), strings.TrimSpace(strings.Repeat("{} ", maxCalls))},
}

func TestLaxCallsArePerformed(t *testing.T) {
	t.Parallel()
	for _, tt := range laxCalls {
		t.Run(tt.name, func(t *testing.T) {
			c := newChat(t, payTool, callThenAnswer(tt.reply))
			for range 2 { // the second reply repeats the IDs of the first
				id := c.say("go")
				var args []string
				for len(c.calls) > 0 {
					args = append(args, string(c.calls[0].Args))
					c.finishCall(0, agent.CallOK, "null")
				}
				if got := strings.Join(args, " "); got != tt.want {
					t.Errorf("arguments: %s, want %s", got, tt.want)
				}
				c.expect(id + " answer: done")
			}
		})
	}
}

// badCalls are not performed. want is a part of the tool message.
var badCalls = []oddReply{
	{"unlisted", llmtest.Calls("unlisted", "{}"), `no tool "unlisted"; the tools are: files_read_file, pay`},
	{"unlisted on a server", llmtest.Calls("files.write_file", "{}"), "no tool"},
	{"publish without topics", llmtest.Calls("publish", `{"topic":"a","payload":1}`), "no tool"},
	{"odd name", llmtest.Calls("pay<|x|>\n"+strings.Repeat("é", 500), "{}"), "no tool"},
	{"not a call", withCalls(`[null]`), `no tool ""`},
	{"malformed", llmtest.Calls("pay", `{"amount":`), "not valid JSON"},
	{"two objects", llmtest.Calls("pay", `{}{}`), "not valid JSON"},
	{"array", withArguments(`[1]`), "must be a JSON object"},
	{"schema", llmtest.Calls("pay", `{"amount":"all"}`), "do not match the schema"},
	{"made-up argument", llmtest.Calls("pay", `{"argument":"value"}`),
		`; the schema is {"additionalProperties":false,"properties":{"amount"`},
	{"duplicate key", llmtest.Calls("pay", `{"amount":1000,"amount":1}`), "occurs twice"},
	{"lone surrogate", llmtest.Calls("files_read_file", `{"path":"\ud800"}`), "invalid Unicode"},
	{"NUL", llmtest.Calls("files_read_file", `{"path":"a\u0000"}`), "NUL"},
	{"invalid UTF-8", withArguments(`"{\"a\":\"` + "\xff" + `\"}"`), "invalid Unicode"},
	{"huge number", llmtest.Calls("files_read_file", `{"n":1e999}`), "unusable"},
	{"deep", llmtest.Calls("files_read_file", `{"a":`+strings.Repeat("[", 500)+strings.Repeat("]", 500)+`}`), "nested too deeply"},
	{"huge", llmtest.Calls("files_read_file", `{"a":"`+strings.Repeat("x", 256<<10)+`"}`), "at most 262144"},
	{"cut off", llmtest.Assistant(`{"tool_calls":[{"id":"a","function":{"name":"pay","arguments":""}}]}`, "length"), "cut off"},
}

func TestBadCallsAreExplainedToTheModel(t *testing.T) {
	t.Parallel()
	for _, tt := range badCalls {
		t.Run(tt.name, func(t *testing.T) {
			c := newChat(t, payTool, callThenAnswer(tt.reply))
			if c.say("go"); len(c.calls)+len(c.messages) > 0 {
				t.Fatalf("performed: %.200s", describeCalls(c.calls))
			}
			c.expect("in-1 answer: done")
			contains(t, "the tool message", c.lastRequest().Last().Content, tt.want)
		})
	}
}

func TestReasoningAndSignaturesAreSentBack(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, callThenAnswer(llmtest.Assistant(`{"reasoning_content":"why","reasoning_details":[{"n":1.0}],
		"tool_calls":[{"id":"a","extra_content":{"google":{"thought_signature":"c2ln"}},"function":{"name":"pay"}}]}`, "stop")))
	c.say("go")
	c.finishCall(0, agent.CallOK, "1")
	for _, want := range []string{`"reasoning_content":"why"`, `"reasoning_details":[{"n":1.0}]`, `"extra_content":{"google":{"thought_signature":"c2ln"}}`} {
		contains(t, "the request", c.lastRequest().Body, want)
	}
}

func TestImplausibleUsageIsEstimated(t *testing.T) {
	t.Parallel()
	for usage, want := range map[string]Usage{
		`{"prompt_tokens":"7","completion_tokens":2.5}`:                 {1, 7, 3},
		`{"prompt_tokens":7,"completion_tokens":1,"total_tokens":20}`:   {1, 7, 13},
		`{"prompt_tokens":-5,"completion_tokens":99999999999999999999}`: {},
		`{"prompt_tokens":0,"completion_tokens":"NaN"}`:                 {},
		`[]`: {},
	} {
		c := newChat(t, "", llmtest.Script(llmtest.Reply{Body: `{"choices":[{"message":{"content":"0123456789"}}],"usage":` + usage + `}`}))
		if c.say("hi"); want == (Usage{}) {
			want = Usage{1, estimateTokens(len(c.lastRequest().Body)), 4}
		}
		if got, _ := UsageOf(c.state); got != want {
			t.Errorf("%s counts as %+v, want %+v", usage, got, want)
		}
	}
}

func TestSilentlyTruncatedPromptIsLogged(t *testing.T) {
	t.Parallel()
	c := newChat(t, "", llmtest.Script(llmtest.Text("ok")))
	c.say("short")
	if c.log.String() != "" {
		t.Errorf("log: %s", &c.log)
	}
	c.say(strings.Repeat("word ", 4000))
	contains(t, "the log", c.log.String(), "may have truncated the prompt")
}

var oddResults = []string{`null`, `""`, `" "`, `"\u0000\ud800"`, `{"a":"\ud800"}`, `1e999`, `"` + strings.Repeat(`\u0001`, 20_000) + `"`,
	strings.Repeat("[", 5000) + strings.Repeat("]", 5000)}

func TestLargeResultsAreTruncatedVisibly(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, callThenAnswer(llmtest.Calls("pay", "{}")))
	c.say("go")
	c.finishCall(0, agent.CallOK, `"`+strings.Repeat("€", 1<<20)+`"`)
	if got := c.lastRequest().Last().Content; len(got) > 16<<10 || !strings.HasSuffix(got, "€ [truncated]") {
		t.Errorf("the tool message has %d bytes and ends with %q", len(got), got[len(got)-20:])
	}
}

func TestResultThatIsNestedTooDeeplyIsDelivered(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, callThenAnswer(llmtest.Calls("pay", "{}")))
	c.say("go")
	c.finishCall(0, agent.CallOK, strings.Repeat("[", 10_000)+strings.Repeat("]", 10_000))
	c.expect("in-1 answer: done")
}

// Whatever the model and the tools return, the strict server accepts every request, every input ends in one event, and the
// next input is answered.
func TestConversationSurvivesAnySequenceOfOddities(t *testing.T) {
	t.Parallel()
	replies := slices.DeleteFunc(slices.Concat(oddEndings, laxCalls, badCalls, rejectedOutputs),
		func(r oddReply) bool { return len(r.reply.Body) > 10_000 })
	rapid.Check(t, func(t *rapid.T) {
		var script []llmtest.Reply
		for _, i := range rapid.SliceOfN(rapid.IntRange(0, len(replies)-1), 1, 20).Draw(t, "replies") {
			script = append(script, replies[i].reply)
		}
		model := llmtest.Script(append(script, llmtest.Text("done"))...)
		c := newChat(t, payTool+"max_turns: 3\nmax_history: "+rapid.SampledFrom([]string{"1KiB", "64KiB"}).Draw(t, "history"), model)
		for len(c.server.Requests()) <= len(script) || c.paused != "" || len(c.calls) > 0 {
			switch {
			case c.paused != "":
				c.resume()
			case len(c.calls) == 0 || c.inputs < 10 && rapid.IntRange(0, 3).Draw(t, "interrupt") == 3:
				c.say("hi")
			default:
				status := rapid.SampledFrom([]agent.CallStatus{agent.CallOK, agent.CallError, agent.CallRejected}).Draw(t, "status")
				c.finishCall(rapid.IntRange(0, len(c.calls)-1).Draw(t, "call"), status, oddResults[rapid.IntRange(0, len(oddResults)-1).Draw(t, "result")])
			}
		}
		want := make([]string, c.inputs)
		for i := range want {
			want[i] = "in-" + string(encode(i+1)) + " "
		}
		c.expect(append(want, c.say("last")+" answer: done")...)
	})
}

// Any response leads to valid effects, and to a request that the strict server accepts.
func FuzzReply(f *testing.F) {
	for _, r := range slices.Concat(oddEndings, laxCalls, badCalls, rejectedOutputs) {
		if len(r.reply.Body) < 2000 {
			f.Add([]byte(r.reply.Body))
		}
	}
	for _, chunks := range damagedStreams {
		f.Add([]byte(streamOf(chunks)))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		r, failure := parseBody(bytes.NewReader(body))
		if failure != nil {
			return
		}
		a := newAgent(t, "http://127.0.0.1:1", payTool+"publish: a/#", Options{Tools: testTools()})
		tools, _ := a.catalog.current(context.Background())
		s := &step{Agent: a, state: &state{Version: stateVersion, Current: &progress{}, History: history{{User: "go"}}}}
		if _, events, _ := readBody(bytes.NewReader(body), unlimited); events != nil {
			r.noteStream(events, request{tools: tools}, true)
		}
		if r.doubt(tools) == "" && r.ambiguity != "" && r.refusal == "" {
			t.Errorf("no doubt although %s", r.ambiguity)
		}
		s.takeReply(r, tools)
		for _, c := range s.effects.Calls {
			s.takeResult(encode(agent.CallResult{ID: c.ID, Status: agent.CallOK}))
		}
		if s.Current == nil {
			s.History = append(s.History, exchange{User: "again"})
		}
		s.effects.State = encode(s.state)
		if err := checkEffects(s.effects); err != nil {
			t.Error(err)
		}
		if _, err := llmtest.Parse(request{history: s.History, tools: tools}.body(a.file, 0)); err != nil {
			t.Error(err)
		}
	})
}

func TestBinaryContentDoesNotHideText(t *testing.T) {
	t.Parallel()
	data := strings.Repeat("QUJD", 10_000)
	c := newChat(t, payTool, callThenAnswer(llmtest.Calls("pay", "{}")))
	c.say("go")
	c.finishCall(0, agent.CallOK, `{"content":[{"type":"image","mimeType":"image/png","data":"`+data+`"},{"type":"audio","data":"`+data+`"},
		{"type":"resource","resource":{"uri":"file:///a","blob":"`+data+`"}},{"type":"text","text":"the caption"},{"type":"row","data":"kept"},7]}`)
	for _, want := range []string{"image/png", "file:///a", "[binary data omitted]", "the caption", "kept"} {
		contains(t, "the tool message", c.lastRequest().Last().Content, want)
	}
}
