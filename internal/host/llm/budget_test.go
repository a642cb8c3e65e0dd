package llm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testsize"
)

var serverErrors = map[string]llmtest.Reply{"500": llmtest.Error(500, "boom"), "502": llmtest.Error(502, "bad gateway"),
	"lost connection": {Drop: true}}

// checkNothingIsLost sends inputs to a healthy server that answers with failure whenever fails says so.
func checkNothingIsLost(t *testing.T, inputs int, failure llmtest.Reply, fails func() bool) {
	t.Helper()
	var mu sync.Mutex
	flaky := false
	setFlaky := func(to bool) { mu.Lock(); defer mu.Unlock(); flaky = to }
	c := newChat(t, payTool, func(llmtest.Request) llmtest.Reply {
		mu.Lock()
		defer mu.Unlock()
		if flaky && fails() {
			return failure
		}
		return llmtest.Assistant(`{"content":"ok","reasoning":"why"}`, "stop")
	})
	c.expect(c.say("first")+" answer", c.say("second")+" answer")
	setFlaky(true)
	for range inputs {
		c.expect(c.say("go") + " answer")
	}
	setFlaky(false)
	c.expect(c.say("last") + " answer")
	r := c.lastRequest()
	if strings.Count(r.Body, `"reasoning"`) != inputs+2 || !strings.Contains(r.Body, "multipleOf") ||
		!strings.Contains(r.Body, "Read a file.") {
		t.Errorf("the history or a tool was simplified: %s", r.Body)
	}
}

func TestIntermittentFailuresLoseNothing(t *testing.T) {
	t.Parallel()
	for name, failure := range serverErrors {
		for _, pattern := range []string{"FFFFFF.FF", "FFFFFF.FFF", "FFFFFF.FFFF", "FFFFFF.F.F.F", "FFFFF.FF",
			"FFFFF.FF.FFFFFF", "FFFFFF.FFFFFFFFFFFFFFF", "FFFFF.FF.FF.FF.FF.FF"} {
			t.Run(name+" "+pattern, func(t *testing.T) {
				checkNothingIsLost(t, 1, failure, func() bool {
					fails := strings.HasPrefix(pattern, "F")
					pattern = pattern[min(1, len(pattern)):]
					return fails
				})
			})
		}
	}
}

func TestRandomFailuresLoseNothing(t *testing.T) {
	t.Parallel()
	for name, failure := range serverErrors {
		for _, percent := range []uint64{20, 50, 80} {
			t.Run(fmt.Sprint(name, " ", percent), func(t *testing.T) {
				random := rand.New(rand.NewPCG(1, percent))
				checkNothingIsLost(t, testsize.Full(15, 40), failure, func() bool { return random.Uint64N(100) < percent })
			})
		}
	}
}

// faults holds failures that say nothing about the request.
var faults = map[string]llmtest.Reply{
	"500": llmtest.Error(500, "boom"), "502": {Status: 502, Body: "<html>"}, "504": {Status: 504}, "524": {Status: 524},
	"409": llmtest.Error(409, "conflict"), "lost connection": {Drop: true}, "HTML": {Body: "<html>"},
	"Envoy": {Status: 503, Body: "upstream connect error or disconnect/reset before headers. " +
		"reset reason: connection termination"},
	"full cache":        llmtest.Error(500, "Context size has been exceeded."),
	"400 in a 200":      {Body: `{"error":{"code":400,"message":"Provider returned error"}}`},
	"error in a stream": sse(chunk(`"content":"a"`), `{"error":{"code":422,"message":"boom"}}`),
	"broken stream":     sse(chunk(`"content":"a"`)),
	"aborted":           llmtest.Assistant(`{"content":"a"}`, "abort"),
}

// requestsOf returns the number of requests that act causes.
func (c *chat) requestsOf(act func()) int {
	before := len(c.server.Requests())
	act()
	return len(c.server.Requests()) - before
}

// Each server fails only for the whole conversation, so that any shorter form would pass.
func TestFaultsNeverShortenTheHistory(t *testing.T) {
	t.Parallel()
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			var broken atomic.Bool
			c := newChat(t, payTool, func(r llmtest.Request) llmtest.Reply {
				if broken.Load() && strings.Contains(r.Body, "oldest") && strings.Contains(r.Body, "receipt") {
					return fault
				}
				return callThenAnswer(llmtest.Assistant(`{"reasoning":"why","tool_calls":[{"name":"pay"}]}`, "stop"))(r)
			})
			c.expect(c.say("oldest") + " answer")
			c.say("go")

			broken.Store(true)
			want := 13
			if fault.Status == 504 || fault.Status == 524 {
				want = 8 // five generations
			}
			if n := c.requestsOf(func() { c.finishCall(0, agent.CallOK, `"receipt"`) }); n != want {
				t.Errorf("%d requests, want %d", n, want)
			}
			c.expect("in-2 error", c.say("still broken")+" error")

			broken.Store(false)
			c.expect(c.say("next") + " answer")
			for _, want := range []string{"oldest", "receipt", `"why"`, "multipleOf"} {
				contains(t, "the request", c.lastRequest().Body, want)
			}
		})
	}
}

func TestBrokenStreamIsRetriedWithoutStreaming(t *testing.T) {
	t.Parallel()
	broken, ok := faults["broken stream"], llmtest.Text("ok")
	c := newChat(t, "", llmtest.Script(broken, ok))
	if c.expect(c.say("oldest") + " answer: ok"); c.lastRequest().Stream {
		t.Error("the retry asks for a stream")
	}
	if c.expect(c.say("next") + " answer: ok"); !c.lastRequest().Stream {
		t.Error("the next turn does not ask for a stream")
	}

	c = newChat(t, "", func(r llmtest.Request) llmtest.Reply {
		switch {
		case !r.Stream:
			return llmtest.Error(400, "this model only has a stream mode")
		case len(r.Messages) > 2:
			return broken
		}
		return ok
	})
	c.expect(c.say("oldest")+" answer", c.say("next")+" error")
}

// manyTools returns n tools, of which those with the given indexes have a keyword that a server may refuse.
func manyTools(n int, odd ...int) agent.Tools {
	var infos []agent.ToolInfo
	for i := range n {
		keyword := `"minimum":1`
		if slices.Contains(odd, i) {
			keyword = `"not":{"const":0}`
		}
		infos = append(infos, agent.ToolInfo{Name: fmt.Sprintf("files.t%03d", i), Description: "A tool.",
			Schema: []byte(`{"properties":{"n":{"type":"integer",` + keyword + `}}}`)})
	}
	return testTools(infos...)
}

func TestOneRefusedToolIsFoundAmongMany(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		status, tools int
		refused       string
		offered       int
		rateLimited   bool
	}{
		{400, 128, `"not"`, 128, false}, {400, 128, `"not"`, 128, true}, {400, 128, "files_t013", 127, false},
		{500, 16, `"not"`, 16, false},
	} {
		var n atomic.Int64
		c := newChatWith(t, "tools: files.*", manyTools(tt.tools, 13), func(r llmtest.Request) llmtest.Reply {
			switch {
			case tt.rateLimited && n.Add(1)%2 == 0:
				return llmtest.Error(429, "slow down")
			case strings.Contains(r.Body, tt.refused):
				return llmtest.Error(tt.status, "no")
			}
			return llmtest.Text("ok")
		})
		c.expect(c.say("go") + " answer")
		if r := c.lastRequest(); len(r.Tools) != tt.offered || strings.Count(r.Body, "minimum") != tt.tools-1 {
			t.Errorf("%+v: %d tools, %d of them unchanged", tt, len(r.Tools), strings.Count(r.Body, "minimum"))
		}
	}
}

// A server is any mix of reasons to fail. The test counts its requests, except those that it has answered as busy.
func TestFailingTurnStaysWithinItsBudget(t *testing.T) {
	t.Parallel()
	replies := slices.Concat([]llmtest.Reply{llmtest.Error(400, "no"), llmtest.Error(400, "context length exceeded"),
		llmtest.Error(403, "no")},
		[]llmtest.Reply{faults["500"], faults["504"], faults["lost connection"], faults["broken stream"]})
	triggers := []string{"message 0", "message 29", "poison", "receipt", "tool_call_id", `"not"`, "minimum", "files_t000", `"tools"`}
	dialects := [][2]string{{`"max_tokens"`, "use max_completion_tokens"}, {"stream_options", "stream_options?"}, {`"stream"`, "no"}}

	rapid.Check(t, func(t *rapid.T) {
		rules := rapid.MapOfN(rapid.SampledFrom(triggers), rapid.IntRange(0, len(replies)-1), 1, 3).Draw(t, "rules")
		refusedFields := rapid.SliceOfN(rapid.SampledFrom(dialects), 0, 3).Draw(t, "refused fields")
		busyEvery := rapid.SampledFrom([]int64{2, 5, 1000}).Draw(t, "busy every")
		tools := manyTools(rapid.SampledFrom([]int{1, 7, 40}).Draw(t, "tools"),
			rapid.SliceOfN(rapid.IntRange(0, 39), 0, 9).Draw(t, "odd")...)

		var all, counted atomic.Int64
		c := newChatWith(t, "tools: files.*\nmax_tokens: 9", tools, func(r llmtest.Request) llmtest.Reply {
			if all.Add(1)%busyEvery == 0 {
				return llmtest.Error(429, "slow down")
			}
			counted.Add(1)
			for _, d := range refusedFields {
				if strings.Contains(r.Body, d[0]) {
					return llmtest.Error(400, d[1])
				}
			}
			for _, trigger := range triggers {
				if i, ok := rules[trigger]; ok && strings.Contains(r.Body, trigger) {
					return replies[i]
				}
			}
			return llmtest.Text("ok")
		})

		var h history
		for i := range 30 {
			h = append(h, exchange{User: fmt.Sprint("message ", i), Turns: []turn{{Text: "ok"}}})
		}
		result := call{ID: "a", Name: "pay", Args: "{}", Result: "receipt" + strings.Repeat(".", 8000)}
		h = append(h, exchange{User: "poison", Turns: []turn{{Calls: []call{result}}}})
		c.state = encode(state{Version: stateVersion, Current: &progress{Input: "in"}, History: h})

		if c.run(nil); counted.Load() > 20 || len(c.events) != 1 && c.paused == "" {
			t.Fatalf("%d requests; events: %s", counted.Load(), c.outcomes())
		}
	})
}

// Overflow takes many forms to cure if the history is long, and the shortest must still be among those that are tried.
func TestLongestHistoryIsShortenedWithinTheBudget(t *testing.T) {
	t.Parallel()
	h := slices.Repeat(history{{User: "hi", Turns: []turn{{Text: "ok"}}}}, 8000)
	h = append(h, exchange{User: "go", Turns: []turn{{Calls: []call{{ID: "a", Name: "pay", Args: "{}",
		Result: strings.Repeat(".", 4000)}}}}})
	a := &attempt{history: h, requests: 10, last: &failure{cause: overflow}}
	for a.simplify(); !a.giveUp; a.simplify() {
		a.requests++
	}
	if a.requests > maxRequests-spareRequests || a.history.size() > minResult {
		t.Errorf("after %d requests, the history has %d bytes", a.requests, a.history.size())
	}
}

func TestOutageDoesNotUseTheBudget(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]llmtest.Reply{"500": faults["500"], "429": llmtest.Error(429, "slow down")} {
		ok := llmtest.Text("ok")
		script := slices.Repeat([]llmtest.Reply{outage}, 2*maxRequests)
		if name == "500" { // the server comes back only for single probes
			script = append(script, slices.Repeat([]llmtest.Reply{ok, outage, outage}, maxRequests)...)
		}
		script = append(script, ok)
		c := newChat(t, payTool, llmtest.Script(script...))
		c.expect(c.say("go") + " answer")
		for step := range c.agent.attempts.Range {
			t.Errorf("%s: the attempt of %s is still held", name, step)
		}
	}
}

// After each request with the conversation, the server restarts or is still generating, and its proxy fails the next request.
func TestConversationThatCausesAnOutageEnds(t *testing.T) {
	t.Parallel()
	for status, limit := range map[int]int64{502: maxFaultsWithOutages, 504: maxFaults} {
		var sent atomic.Int64
		var down atomic.Bool
		c := newChat(t, payTool, func(r llmtest.Request) llmtest.Reply {
			isPoison := strings.Contains(r.Body, "poison")
			if isPoison {
				sent.Add(1)
			}
			if down.Swap(isPoison) || isPoison {
				return llmtest.Reply{Status: status}
			}
			return llmtest.Text("ok")
		})
		c.expect(c.say("oldest")+" answer", c.say("poison")+" error", c.say("next")+" answer")
		if contains(t, "the request", c.lastRequest().Body, "oldest"); sent.Load() > limit {
			t.Errorf("status %d: the conversation was sent %d times", status, sent.Load())
		}
	}
}

// A busy server may reject only large requests. Its mention of a timeout does not make that a proxy's lost answer.
func TestBusyServerThatMentionsATimeoutIsAnOutage(t *testing.T) {
	t.Parallel()
	var n atomic.Int64
	c := newChat(t, "", func(r llmtest.Request) llmtest.Reply {
		if strings.Contains(r.Body, "large") && n.Add(1) <= 2*maxRequests {
			return llmtest.Error(503, "The server is overloaded, and the queue timed out")
		}
		return llmtest.Text("ok")
	})
	c.expect(c.say("large") + " answer")
}
