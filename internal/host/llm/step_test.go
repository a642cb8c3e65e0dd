package llm

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/internal/test/llmtest"
)

func TestToolLoopEndsInAnAnswer(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, callThenAnswer(llmtest.Calls("files_read_file", `{"n": 12345678901234567890}`, "pay", `{"amount":19.99}`)))
	c.say("go")
	if got := describeCalls(c.calls); got != `[{call_0 files.read_file {"n": 12345678901234567890}} {call_1 pay {"amount":19.99}}]` {
		t.Fatalf("calls: %s", got)
	}
	c.finishCall(1, agent.CallRejected, "too much")
	if n := len(c.server.Requests()); n != 1 {
		t.Fatalf("%d requests before the last result", n)
	}
	c.finishCall(0, agent.CallOK, `"line 1\nline 2"`)
	if got := string(c.events[0].Data); got != `{"text":"done"}` {
		t.Errorf("the answer's data is %s", got)
	}
	c.expect("in-1 answer: done")
	r := c.lastRequest()
	if len(r.Tools) != 2 || r.Tools[1].Function.Description != "Pay an invoice." || r.Messages[0].Content != "You look after pumps." || r.Messages[3].Content != "line 1\nline 2" {
		t.Errorf("request: %s", r.Body)
	}
	contains(t, "the rejection", r.Last().Content, "not performed. Reason: too much")
	if usage, _ := UsageOf(c.state); usage != (Usage{2, 200, 20}) {
		t.Errorf("usage: %+v", usage)
	}
}

func TestUserMessageIsTheTextOrElseTheJSON(t *testing.T) {
	t.Parallel()
	c := newChat(t, "", llmtest.Script(llmtest.Text("ok")))
	for data, want := range map[string]string{
		`{"text":"hi"}`: "hi", `"hi"`: "hi", `{"text": "Bearing hot", "pump": "pump-73"}`: "", `{"topic":"alarms/p3","text":"hot"}`: "",
		`{"bar": 7.0}`: "", `{"text":7}`: "", `{"text":" "}`: "", `{"Text":"hi"}`: "", `null`: "", `""`: "",
		`{"text":"a\u0000\ud800"}`: "a\uFFFD\uFFFD",
	} {
		if c.send(data); want == "" {
			want = data
		}
		if got := c.lastRequest().Last().Content; got != want {
			t.Errorf("%s is sent as %q, want %q", data, got, want)
		}
	}
	if body := c.lastRequest().Body; strings.Contains(body, "tools") || strings.Contains(body, "temperature") || strings.Contains(body, "max_tokens") {
		t.Errorf("the request has fields that the file does not set: %s", body)
	}
}

func TestInputsDuringCallsAreAnsweredInOrder(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, func(r llmtest.Request) llmtest.Reply {
		if r.Last().Content == "go" {
			return llmtest.Calls("pay", "{}")
		}
		return llmtest.Text("re " + r.Last().Content)
	})
	for _, text := range []string{"go", "second", "go", "fourth"} {
		c.say(text)
	}
	c.run(&agent.Input{Type: agent.TypeCallResult, Data: []byte(`{"id":"unknown","status":"ok"}`)})
	c.expect()
	c.finishCall(0, agent.CallOK, "1")
	c.expect("in-1 answer: re 1", "in-2 answer: re second")
	c.finishCall(0, agent.CallError, "broken")
	c.expect("in-3 answer: re Error: broken", "in-4 answer: re fourth")
}

func TestInputThatCannotBeHeldGetsAnError(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool+"max_history: 1MiB", callThenAnswer(llmtest.Calls("pay", "{}")))
	c.say(strings.Repeat("x", 1<<20+1))
	c.expect("in-1 error: the input has 1048577 bytes, but max_history allows 1048576")
	c.say("go")
	for range 3 {
		c.say(strings.Repeat("x", 1<<20))
	}
	c.expect("in-5 error: the input was not answered")
}

func TestTurnBudgetPausesAndResumes(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, llmtest.Script(llmtest.Calls("pay", "{}")))
	c.say("go")
	for round := 1; round <= 2; round++ {
		for c.paused == "" && len(c.server.Requests()) < 100 {
			c.finishCall(0, agent.CallOK, "1")
		}
		if n := len(c.server.Requests()); n != 20*round {
			t.Fatalf("paused after %d requests, want %d", n, 20*round)
		}
		contains(t, "the reason", c.paused, "turn budget exhausted: 20 turns")
		c.resume()
	}
	c.expect()
}

func TestTokenBudgetCountsAllInputsOfARun(t *testing.T) {
	t.Parallel()
	c := newChat(t, "max_run_tokens: 200", llmtest.Script(llmtest.Text("ok")))
	c.say("1")
	for range 2 {
		c.say("within the budget")
		c.events = nil
		id := c.say("over the budget")
		contains(t, "the reason", c.paused, "token budget exhausted: 220 of 200")
		c.expect()
		c.resume()
		c.expect(id + " answer: ok")
	}
}

func TestHistoryIsBoundedInWholeTurns(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool+"max_history: 4KiB\nmax_turns: 100", func(r llmtest.Request) llmtest.Reply {
		if len(r.Body) > 8<<10 {
			t.Errorf("a request has %d bytes", len(r.Body))
		}
		if strings.HasPrefix(r.Last().Content, "last") {
			return llmtest.Text("the previous answer")
		}
		return llmtest.Calls("pay", "{}", "pay", "{}")
	})
	for range 3 {
		id := c.say("go")
		contains(t, "the request", c.lastRequest().Body, map[bool]string{true: "go", false: "the previous answer"}[id == "in-1"])
		for range 2*10 + 1 {
			c.finishCall(0, agent.CallOK, llmtest.Quote(strings.Repeat("é", 300)))
		}
		c.finishCall(0, agent.CallOK, `"last"`)
		contains(t, "the request", c.lastRequest().Body, "no longer shown")
		c.expect(id + " answer")
	}
}

func TestPublishIsLimitedToListedTopics(t *testing.T) {
	t.Parallel()
	var calls []string
	for _, topic := range []string{"pumps/1/set", "pumps/1/other", "pumps/+/set", "pumps/\x07/set", "", "postrider/v1/log", "$SYS/v1/log"} {
		calls = append(calls, "publish", `{"topic":`+llmtest.Quote(topic)+`,"payload":{"b": 1.0, "a": 2}}`)
	}
	calls = append(calls, "publish", `{"topic":"a/v1/log","payload":"ON"}`, "publish", `{"topic":"a/v1/log"}`)
	c := newChat(t, "publish: pumps/+/set, +/v1/#", callThenAnswer(llmtest.Calls(calls...)))
	c.say("go")
	c.expect("in-1 answer: done")
	var got []string
	for _, m := range c.messages {
		got = append(got, m.Topic+" "+string(m.Payload))
	}
	if want := []string{`pumps/1/set {"b": 1.0, "a": 2}`, "a/v1/log ON"}; !slices.Equal(got, want) || len(c.calls) > 0 {
		t.Errorf("published %q with %d calls, want %q", got, len(c.calls), want)
	}
	if n := strings.Count(c.lastRequest().Body, "was not performed"); n != 7 {
		t.Errorf("the model was told of %d refusals, want 7", n)
	}
}

func TestPublishIsWithheldIfItsCallWouldAwaitApproval(t *testing.T) {
	t.Parallel()
	tools := agent.Tools{"pay": agent.ToolFunc(nil), "bank.*": agent.ToolFunc(nil)}
	for pattern, offered := range map[string]bool{
		"publish": false, "*": false, "Publish": false, "publsh": false, "pay": true, "bank.refunds": true,
	} {
		c := newChat(t, "", callThenAnswer(llmtest.Calls("publish", `{"topic":"valve","payload":"ON"}`)))
		c.agent = newAgent(t, c.server.URL, "publish: valve", Options{Tools: tools, Approve: []string{pattern}})
		c.say("go")
		if listed := strings.Contains(c.lastRequest().Body, "Publish an MQTT"); listed != offered || len(c.messages) > 0 != offered {
			t.Errorf("--approve %s: offered: %t, messages: %d", pattern, listed, len(c.messages))
		}
	}
}

func TestForeignStateStartsANewConversation(t *testing.T) {
	t.Parallel()
	c := newChat(t, "", llmtest.Script(llmtest.Text("ok")))
	for _, state := range []string{`{"count":3}`, `[1]`, `"x"`, `{"llm":1,"history":7}`, `{"llm":1,"current":{},"history":[]}`, `{"llm":"yes"}`} {
		c.state = []byte(state)
		c.expect(c.say("hi") + " answer: ok")
	}
	if n := c.log.Count("not a conversation"); n != 6 {
		t.Errorf("%d warnings, want 6", n)
	}
	if _, err := c.agent.Step(context.Background(), agent.Step{State: []byte(`{"llm":2,"usage":{}}`)}); err == nil {
		t.Error("the state of a later version is overwritten")
	}
	if _, ok := UsageOf([]byte(`{"usage":{"turns":1}}`)); ok {
		t.Error("UsageOf accepts the state of another agent")
	}
}

func TestMetricsOfSeveralAgentsCoexist(t *testing.T) {
	t.Parallel()
	c := newChat(t, "", llmtest.Script(llmtest.Error(503, "loading"), llmtest.Text("ok")))
	c.say("hi")
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c.agent, newMetrics("other"))
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
	var got []float64
	for _, counter := range []prometheus.Counter{c.agent.tokens.WithLabelValues("input"), c.agent.tokens.WithLabelValues("output"),
		c.agent.requests.WithLabelValues("ok"), c.agent.requests.WithLabelValues("unavailable")} {
		got = append(got, testutil.ToFloat64(counter))
	}
	if want := []float64{100, 10, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("counters: %v, want %v", got, want)
	}
}

func TestPublishDoesNotOvertakeAnEarlierCall(t *testing.T) {
	t.Parallel()
	before, after := `{"topic":"a","payload":"paying"}`, `{"topic":"a","payload":"paid"}`
	for _, args := range []string{`{}`, `{"amount":"invalid"}`} {
		c := newChat(t, payTool+"publish: a", callThenAnswer(llmtest.Calls("publish", before, "pay", args, "publish", after)))
		if c.say("go"); len(c.calls) > 0 {
			c.finishCall(0, agent.CallRejected, "no")
		}
		if len(c.messages) != 1 || string(c.messages[0].Payload) != "paying" {
			t.Errorf("%s: published %v", args, c.messages)
		}
		contains(t, "the tool message", c.lastRequest().Last().Content, "after you have their results")
	}
}
