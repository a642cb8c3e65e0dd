package llm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/test/llmtest"
)

func (c *chat) cancel() {
	c.t.Helper()
	c.run(&agent.Input{ID: "cancellation", Type: agent.TypeCancel, Source: "cancel", Data: []byte(`{"reason":"go"}`)})
}

func (c *chat) expectEnd(next agent.Next, requests int) {
	c.t.Helper()
	if got := len(c.server.Requests()); (c.last.Next == agent.Fail) != (next == agent.Fail) || got != requests {
		c.t.Fatalf("next is %q after %d requests to the model, want %q after %d", c.last.Next, got, next, requests)
	}
}

func TestCancellationEndsAnIdleRunWithoutTheModel(t *testing.T) {
	t.Parallel()
	c := newChat(t, "", llmtest.Script(llmtest.Text("hello")))
	c.say("hi")
	if !c.last.Cancellable {
		t.Error("the agent has not declared that it can be cancelled")
	}
	c.events = nil

	c.cancel()
	c.expect()
	c.expectEnd(agent.Fail, 1)
}

func TestCancellationWithdrawsCallsAndAnswersEveryInput(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, callThenAnswer(llmtest.Calls("pay", `{"amount":1}`, "pay", `{"amount":2}`)))
	c.say("go")
	c.say("and then this")
	c.events = nil

	c.cancel()
	if want := []string{c.calls[0].ID, c.calls[1].ID}; !slices.Equal(c.last.CancelCalls, want) {
		t.Errorf("cancelled %v, want %v", c.last.CancelCalls, want)
	}
	c.finishCall(1, agent.CallCancelled, "the call was cancelled before it was performed")
	c.expectEnd(agent.Wait, 1) // the first call had started
	c.finishCall(0, agent.CallOK, `"paid"`)
	c.expect("in-1 error", "in-2 error")
	c.expectEnd(agent.Fail, 1)

	c.say("what happened?") // after runs reopen
	c.expect("in-3 answer: done")
	history := fmt.Sprint(c.lastRequest().Messages)
	contains(t, "the history", history, "paid")
	contains(t, "the history", history, "cancelled before it was performed")
}

func TestToolEntriesSetExpiryAndParallel(t *testing.T) {
	t.Parallel()
	const tools = "tools:\n- {name: pay, expires_in: 10m}\n- {name: 'p*', expires_in: 1h}\n- {name: 'files.read_*', parallel: yes}"
	c := newChat(t, tools, callThenAnswer(llmtest.Calls("pay", "{}", "files_read_file", "{}")))
	c.say("go")
	if pay, read := c.calls[0], c.calls[1]; pay.ExpiresIn != 10*time.Minute || pay.Parallel || read.ExpiresIn != 0 || !read.Parallel {
		t.Errorf("calls: %+v", c.calls)
	}

	c.finishCall(1, agent.CallOK, `"text"`)
	c.finishCall(0, agent.CallExpired, "the call expired before it was performed")
	contains(t, "the history", fmt.Sprint(c.lastRequest().Messages), "expired before it was performed")
}
