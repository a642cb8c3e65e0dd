package llm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/test/llmtest"
)

// command sends a text from a run on another node.
func (c *chat) command(id, text string) {
	c.run(&agent.Input{ID: id, Data: encode(text), From: &agent.Sender{Node: "n2", Agent: "flow", Run: "f1", ID: id}})
}

// expectReplies is like expect, for lines of the form "QUESTION TYPE DATA".
func (c *chat) expectReplies(prefixes ...string) {
	c.t.Helper()
	if len(c.commands) != len(prefixes) {
		c.t.Fatalf("%d replies, want %q", len(c.commands), prefixes)
	}
	for i, cmd := range c.commands {
		got := fmt.Sprintf("%s %s %s", cmd.ReplyTo, cmd.Type, cmd.Data)
		if cmd.Agent != "flow@n2" || cmd.Run != "f1" || !strings.HasPrefix(got, prefixes[i]) {
			c.t.Errorf("the reply to %s/%s is %s, want %s", cmd.Agent, cmd.Run, got, prefixes[i])
		}
	}
	c.commands = nil
}

func TestEachQuestionGetsOneReply(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool+"max_history: 1KiB", func(r llmtest.Request) llmtest.Reply {
		if r.Last().Content == "flagged" {
			return llmtest.Error(400, "no")
		}
		return callThenAnswer(llmtest.Calls("pay", pay1))(r)
	})
	c.command("ask:1", "go")
	c.command("send:2", "no question")
	c.command("ask:3", "flagged")
	c.command("ask:4", "queued")
	c.command("ask:5", strings.Repeat("x", 2000))
	c.expectReplies(`ask:5 reply.failure {"error":"the input has`)

	c.finishCall(0, agent.CallOK, "1")
	c.expectReplies(`ask:1 reply "done"`, `ask:3 reply.failure {"error":"the model server fails`, `ask:4 reply "done"`)

	c = newChat(t, verdict, llmtest.Script(llmtest.Text(stop), llmtest.Text("{}")))
	c.command("ask:1", "go")
	c.command("ask:2", "go")
	c.expectReplies("ask:1 reply "+stop, `ask:2 reply.failure {"error":"the answer does not match`)
}

func TestErrorAfterAnEffectIsUncertainForTheAsker(t *testing.T) {
	t.Parallel()
	const failed = `ask:1 reply.failure {"error":"the model's reply is empty"`
	const uncertain = `,"failure":{"class":["Uncertain"]}}`
	for status, end := range map[agent.CallStatus]string{
		agent.CallOK: uncertain, agent.CallUncertain: uncertain, agent.CallRejected: "}", agent.CallError: "}",
	} {
		c := newChat(t, payTool, llmtest.Script(llmtest.Calls("pay", pay1), llmtest.Text(" ")))
		c.command("ask:1", "go")
		c.finishCall(0, status, "1")
		c.expectReplies(failed + end)
	}

	c := newChat(t, "publish: a", llmtest.Script(llmtest.Calls("publish", `{"topic":"a","payload":1}`), llmtest.Text(" ")))
	c.command("ask:1", "go")
	c.expectReplies(failed + uncertain)
}

func TestCancellationAnswersEveryQuestion(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, llmtest.Script(llmtest.Calls("pay", pay1)))
	c.command("ask:1", "go")
	c.command("ask:1", "queued")

	s, _ := parseState(c.state)
	s.Queued = slices.Repeat(s.Queued, maxQueued)
	c.state = encode(s)

	c.run(&agent.Input{Source: "cancel"})
	c.finishCall(0, agent.CallRejected, "cancelled")
	c.expectReplies(slices.Repeat([]string{`ask:1 reply.failure {"error":"an operator cancelled the run"}`}, maxQueued+1)...)
}
