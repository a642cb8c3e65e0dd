package llm

import (
	"fmt"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/test/llmtest"
)

// part is a piece of a streamed call. A negative index and empty strings are left out.
type part struct {
	index          int
	id, name, args string
}

func (p part) String() string {
	c, function := object{}, object{"arguments": p.args}
	if c["function"] = function; p.index >= 0 {
		c["index"] = p.index
	}
	if p.id != "" {
		c["id"] = p.id
	}
	if p.name != "" {
		function["name"] = p.name
	}
	return chunk(`"tool_calls":[` + string(encode(c)) + `]`)
}

func chunksOf(parts ...part) (chunks []string) {
	for _, p := range parts {
		chunks = append(chunks, p.String())
	}
	return chunks
}

// twoWays is a model whose reply to a user message depends on whether it is streamed.
func twoWays(chunks []string, plain llmtest.Reply) llmtest.Model {
	return func(r llmtest.Request) llmtest.Reply {
		switch {
		case r.Last().Role == "tool":
			return llmtest.Text("done")
		case r.Stream:
			return llmtest.Reply{Body: streamOf(chunks)}
		}
		return plain
	}
}

// performed returns the alias and the arguments of each unfinished call.
func (c *chat) performed() string {
	var words []string
	for _, call := range c.calls {
		words = append(words, aliasOf(call.Tool), string(call.Args))
	}
	return strings.Join(words, " ")
}

const (
	pay1, pay12, pay5 = `{"amount":1}`, `{"amount":12}`, `{"amount":5}`
	read, readA       = "files_read_file", `{"path":"a"}`
)

var onlyStreams = llmtest.Error(400, "This model only works in stream mode.")

func TestClearStreamTakesOneRequest(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		parts []part
		want  string
	}{
		"repeated under a new index": {[]part{{0, "a", "pay", pay1}, {1, "a", "pay", pay1}}, "pay " + pay1},
		"repeated in another layout": {[]part{{0, "a", read, `{"a":1,"b":"é"}`}, {1, "a", read, `{"b": "\u00e9", "a": 1.0}`}},
			read + ` {"a":1,"b":"é"}`},
		"equal with their own IDs": {[]part{{0, "a", "pay", pay1}, {1, "b", "pay", pay1}}, "pay " + pay1 + " pay " + pay1},
		"different with one ID":    {[]part{{0, "a", "pay", pay1}, {1, "a", "pay", pay5}}, "pay " + pay1 + " pay " + pay5},
		"two tools with one ID":    {[]part{{0, "a", "pay", pay1}, {1, "a", read, pay1}}, "pay " + pay1 + " " + read + " " + pay1},
		"large numbers": {[]part{{0, "a", read, `{"n":9007199254740992}`}, {1, "a", read, `{"n":9007199254740993}`}},
			read + ` {"n":9007199254740992} ` + read + ` {"n":9007199254740993}`},
		"no index":                 {[]part{{-1, "a", "pay", pay1}, {-1, "b", "pay", pay5}}, "pay " + pay1 + " pay " + pay5},
		"a tool without arguments": {[]part{{0, "a", "unlisted", ""}}, "unlisted {}"},
	} {
		c := newChat(t, payTool+"  - {name: unlisted, parameters: {properties: {}}}", twoWays(chunksOf(tt.parts...), onlyStreams))
		if c.say("go"); c.performed() != tt.want || len(c.server.Requests()) != 1 {
			t.Errorf("%s: performed %q after %d requests", name, c.performed(), len(c.server.Requests()))
		}
	}
}

func objectArgs(args string) string {
	return callDelta(`"index":0,"id":"a","function":{"name":"files_read_file","arguments":` + args + `}`)
}

// damagedStreams never act, even if there is no better reply.
var damagedStreams = map[string][]string{
	"arguments repeated at the end":  chunksOf(part{0, "a", "pay", `{"amount"`}, part{0, "", "", `:12}`}, part{0, "", "", pay12}),
	"cumulative arguments":           chunksOf(part{0, "a", "pay", `{"amount"`}, part{0, "", "", pay12}),
	"a placeholder first":            chunksOf(part{0, "a", "pay", `{}`}, part{0, "", "", pay12}),
	"one index and ID for two tools": chunksOf(part{0, "a", "pay", pay12}, part{0, "a", read, readA}),
	"lost arguments":                 chunksOf(part{0, "a", "pay", ""}),
	"null as arguments":              chunksOf(part{0, "a", "pay", "null"}),
	"alternative choices": {part{0, "a", "pay", pay5}.String(),
		strings.Replace(part{0, "b", "pay", pay12}.String(), `"delta"`, `"index":1,"delta"`, 1)},
	"lost name":                     chunksOf(part{0, "", "", pay12}),
	"a second call without its end": chunksOf(part{0, "a", "pay", pay1}, part{1, "b", "pay", `{"amount":1`}),
	"an index for each piece":       chunksOf(part{0, "a", "pay", ""}, part{1, "", "", pay12}),
	"an empty draft":                chunksOf(part{0, "a", "pay", `{}`}, part{1, "a", "pay", pay12}),
	"a draft with half a number":    chunksOf(part{0, "a", "pay", pay1}, part{1, "a", "pay", pay12}),
	"a draft with half a list":      chunksOf(part{0, "a", read, `{"z":["a"]}`}, part{1, "a", read, `{"n":1,"z":["ab","c"]}`}),
	"repeated without an ID":        chunksOf(part{0, "a", "pay", pay12}, part{1, "", "pay", pay12}),
	"arguments with another call's ID": chunksOf(part{0, "a", "pay", ""}, part{1, "b", read, ""},
		part{0, "b", "", pay1}, part{1, "a", "", pay12}),
	"two objects as arguments": {objectArgs(readA), objectArgs(`{"path":"b"}`)},
	"text and an object":       {objectArgs(llmtest.Quote(readA)), objectArgs(`{}`)},
	"a wrong type":             chunksOf(part{0, "a", "pay", `{"amount":"12"}`}),
	"empty":                    {chunk(`"content":""`)},
	"only reasoning":           {chunk(`"content":"<think>hm</think>"`)},
	"a call as text":           {chunk(`"content":"<tool_call>pay"`)},
}

// irregularStreams are how some servers always send these calls, so they act if there is no better reply.
var irregularStreams = map[string][]string{
	"an index used twice":  chunksOf(part{0, "a", "pay", pay5}, part{0, "b", "pay", pay12}),
	"a call after the end": {part{0, "a", "pay", pay5}.String(), finishChunk, part{1, "b", "pay", pay5}.String()},
	"a second completion":  {part{0, "a", "pay", pay5}.String(), `{"id":"other",` + part{1, "b", "pay", pay5}.String()[1:]},
	"a missing index":      chunksOf(part{1, "b", "pay", pay5}),
	"a call in the text":   {part{0, "a", "pay", pay5}.String(), chunk(`"content":"<tool_call>pay"`)},
	"a whole message at the end": {part{0, "a", "pay", pay5}.String(),
		`{"choices":[{"message":{"tool_calls":[{"id":"b","function":{"name":"pay","arguments":` + pay5 + `}}]}}]}`},
	"two choices": {strings.TrimSuffix(part{0, "a", "pay", pay5}.String(), "]}") + `,{"delta":{}}]}`},
}

func TestDoubtfulStreamIsRequestedAgainWithoutStreaming(t *testing.T) {
	t.Parallel()
	for _, streams := range []map[string][]string{damagedStreams, irregularStreams} {
		for name, chunks := range streams {
			t.Run(name, func(t *testing.T) {
				c := newChat(t, payTool, twoWays(chunks, llmtest.Calls("pay", pay12)))
				if c.say("go"); c.performed() != "pay "+pay12 || len(c.server.Requests()) != 2 {
					t.Fatalf("performed %q after %d requests", c.performed(), len(c.server.Requests()))
				}

				c.finishCall(0, agent.CallOK, "1")
				c.expect("in-1 answer: done")
				if usage, _ := UsageOf(c.state); !c.lastRequest().Stream || usage != (Usage{2, 300, 30}) {
					t.Errorf("the usage is %+v, and the next request is %s", usage, c.lastRequest().Body)
				}
			})
		}
	}
}

func TestDoubtfulStreamOfAServerThatOnlyStreams(t *testing.T) {
	t.Parallel()
	for _, plain := range []llmtest.Reply{onlyStreams, llmtest.Error(504, "Gateway Timeout")} {
		for name, chunks := range damagedStreams {
			c := newChat(t, payTool, twoWays(chunks, plain))
			if c.say("go"); len(c.calls) > 0 || len(c.events) != 1 || len(c.server.Requests()) > 4 {
				t.Errorf("%s: performed %q after %d requests: %s", name, c.performed(), len(c.server.Requests()), c.outcomes())
			}
		}
		for name, chunks := range irregularStreams {
			c := newChat(t, payTool, twoWays(chunks, plain))
			if c.say("go"); len(c.calls) == 0 {
				t.Errorf("%s: %s", name, c.outcomes())
			}
		}
	}
}

func TestErrorInAStreamIsRetriedWithoutStreaming(t *testing.T) {
	t.Parallel()
	for _, message := range []string{"list index out of range", "Invalid diff: now finding less tool calls!"} {
		c := newChat(t, payTool, twoWays([]string{llmtest.Error(500, message).Body}, llmtest.Calls("pay", pay12)))
		if c.say("go"); c.performed() != "pay "+pay12 || len(c.server.Requests()) != 2 {
			t.Errorf("%s: performed %q after %d requests", message, c.performed(), len(c.server.Requests()))
		}
	}
}

func TestDoubtOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	plain := llmtest.Script(llmtest.Error(429, "busy"), llmtest.Error(500, "boom"), llmtest.Calls("pay", pay12))
	c := newChat(t, payTool, func(r llmtest.Request) llmtest.Reply {
		if r.Stream {
			return llmtest.Reply{Body: streamOf(irregularStreams["an index used twice"])}
		}
		return plain(r)
	})
	if c.say("go"); c.performed() != "pay "+pay12 || len(c.server.Requests()) != 4 {
		t.Errorf("performed %q after %d requests", c.performed(), len(c.server.Requests()))
	}
}

// A server may close the JSON of a call that was cut off, and report a normal end.
func TestStreamedCallAtTheTokenLimitIsNotTrusted(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool+"max_tokens: 10", twoWays(chunksOf(part{0, "a", "pay", pay1}), llmtest.Assistant(`{}`, "length")))
	c.expect(c.say("go") + " error: the reply was cut off")
}

func TestMissingReplyIsRetriedOnce(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{"", "stream: false"} {
		for _, bad := range []llmtest.Reply{llmtest.Text(""), llmtest.Text(`[pay(amount=1)]`), llmtest.Assistant(`{}`, "tool_calls")} {
			c := newChat(t, payTool+settings, llmtest.Script(bad, llmtest.Text("ok"), bad))
			c.expect(c.say("first")+" answer: ok", c.say("second")+" error")
			if n := len(c.server.Requests()); n != 4 || c.lastRequest().Stream {
				t.Errorf("%s: %d requests, the last: %s", bad.Body, n, c.lastRequest().Body)
			}
		}
	}
}

func TestForcedToolChoiceEndsWithTheFirstCall(t *testing.T) {
	t.Parallel()
	for choice, after := range map[string]string{
		`"required"`: `"auto"`,
		`"any"`:      `"auto"`,
		`{"function":{"name":"pay"},"type":"function"}`:                            `"auto"`,
		`{"allowed_tools":{"mode":"required","tools":[1]},"type":"allowed_tools"}`: `{"allowed_tools":{"mode":"auto","tools":[1]}`,
	} {
		for _, status := range []agent.CallStatus{agent.CallOK, agent.CallRejected, agent.CallUncertain} {
			c := newChat(t, payTool+fmt.Sprintf("options: {tool_choice: %s}", choice), func(r llmtest.Request) llmtest.Reply {
				switch {
				case !strings.Contains(r.Body, `"tool_choice":`+choice):
					return llmtest.Text("done")
				case r.Last().Role == "user":
					return llmtest.Calls("unknown", "{}") // a refused call does not count
				}
				return llmtest.Calls("pay", pay1)
			})
			for range 2 {
				id := c.say("go")
				c.finishCall(0, status, "1")
				c.expect(id + " answer: done")
				contains(t, "the request", c.lastRequest().Body, `"tool_choice":`+after)
			}
		}
	}
}
