package console_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/units"
	"postrider/node"
)

// journalWith returns the state of a workflow whose first step has started the operations.
func journalWith(operations ...string) string {
	return `{"postrider_journal":1,"journal":[{"step":1,"tag":"t","now":"2030-01-01T00:00:00Z","kind":"start","ops":["` +
		strings.Join(operations, `","`) + `"]}]}`
}

func TestLongWorkflowIsShownInPages(t *testing.T) {
	s := newSite(t, nil)
	var operations []string
	for i := range 2000 {
		operations = append(operations, fmt.Sprintf("receive part-%d.", i))
	}
	s.send("bulk", "start", journalWith(operations...))

	p := s.get("/runs/default/bulk").wantText("type part-9.", "1,990 more operations", "receive part-1999.")
	if p.wantNoText("type part-10."); len(p.source) > 40<<10 {
		t.Errorf("the page has %d bytes", len(p.source))
	}

	p = p.follow("1,971 earlier operations").wantText("receive part-1969.").wantNoText("receive part-1970.")
	p.follow("Newest operations").wantText("receive part-1970.").wantNoText("receive part-1969.")
	s.get("/runs/default/bulk?operation=99999").wantText("receive part-1999.")
	s.get("/runs/default/bulk?operation=last").wantStatus(400)
}

func TestWorkflowWithoutItsTimerSaysSo(t *testing.T) {
	s := newSite(t, nil)
	s.send("order", "start", journalWith("receive paid timeout"))
	s.get("/runs/default/order").wantText("Its timer was dropped").wantNoText("It has no timeout")
}

func TestQuestionToAnotherNodeDoesNotLinkToALocalRun(t *testing.T) {
	ask := func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{State: []byte(journalWith("ask clerk check", "ask clerk@n2 check")), Commands: []agent.Command{
			{ID: "ask:t.0", Agent: "clerk", Run: "by route", Type: "check", Data: []byte("{}")},
			{ID: "ask:t.1", Agent: "clerk@n2", Run: "direct", Type: "check", Data: []byte("{}")},
		}}, nil
	}
	s := newSite(t, func(o *node.Options) {
		o.Agents["a"], o.Routes = agent.Func(ask), map[string]node.Route{"clerk": {Node: "n2", BestEffort: true}}
	})
	s.send("order", "start", "{}")

	p := s.get("/runs/default/order").wantText("Question for run by route: ", "Question for run direct: ")
	if strings.Contains(p.source, `href="/runs/default/by`) {
		t.Error("the page links to a run that this node does not have")
	}
}

func TestUnknownJournalIsShownAsItIs(t *testing.T) {
	s := newSite(t, nil)
	for run, state := range map[string]string{
		"newer":     `{"postrider_journal":5,"journal":[]}`,
		"malformed": `{"postrider_journal":1,"journal":"none"}`,
	} {
		s.send(run, "start", state)
		s.get("/runs/default/"+run).wantText("Current state"+state, "State change").wantNoText("Operations")
	}
}

func TestAwaitedInputThatHasArrivedIsShown(t *testing.T) {
	s := newSite(t, nil)
	s.send("order", "start", journalWith("receive terminal", "receive retryable", "receive other"))
	s.send("order", "terminal", `"yes"`)
	s.send("order", "retryable", "1")

	p := s.get("/runs/default/order").wantText(
		`An input of this type was refused: cannot read "yes"`, "An input of this type is in the inbox: paused")
	if strings.Count(p.source, "Send it…") != 2 || strings.Contains(p.source, "type=retryable") {
		t.Error("the page must offer to send exactly the inputs that are not in the inbox")
	}
}

func TestInboxOfARunShowsWhyAnInputWasRefused(t *testing.T) {
	s := newSite(t, nil)
	s.send("order", "terminal", "{}")
	s.get("/runs/default/order").wantText("dead", "cannot read {}")
}

func TestWorkflowExplainsCallTimeoutsAndBackoffs(t *testing.T) {
	const state = `{"postrider_journal":1,"waiting":["call pay","sleep"],"journal":[
		{"step":1,"tag":"t","kind":"start","ops":["call pay 0123456789ab","call ship 0123456789ab"]},
		{"step":1,"tag":"u","kind":"result","op":"t.1","status":"error","error":"no truck","ops":["sleep"]}]}`
	order := func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{State: []byte(state), Calls: []agent.Call{{ID: "t.0", Tool: "pay", ExpiresIn: 10 * time.Hour}}}, nil
	}
	pay := agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return nil, nil })
	s := newSite(t, func(o *node.Options) {
		o.Agents["a"], o.Tools, o.Calls.Approve = agent.Func(order), agent.Tools{"pay": pay}, []string{"pay"}
	})
	s.send("order", "start", "{}")

	p := s.get("/runs/default/order").wantText("Times out in 10 h", "may be the delay before a retry: no truck")
	p.wantText("Then waiting forcall pay, sleep")
	p.submit("Cancel by force").wantText("Nothing: the workflow has ended").wantNoText("Waiting for")
}

func TestSelectOffersEachOfItsTypes(t *testing.T) {
	s := newSite(t, nil)
	s.send("valve", "start", journalWith(`select [\"close\",\"open\"]`))

	p := s.get("/runs/default/valve").wantText("An input of one of these types", "select close, open", "It has no timeout")
	if !strings.Contains(p.source, "type=close") || !strings.Contains(p.source, "type=open") {
		t.Error("the page must offer to send both types")
	}
}

func TestCancelledChildIsStillAwaited(t *testing.T) {
	s := newSite(t, nil)
	s.send("order", "start", journalWith("ask delivery start 0123456789ab timeout", "fail", "cancel t.0"))
	s.get("/runs/default/order").wantText("The answer of delivery", "being cancelled").wantNoText("timer was dropped")
}

func TestTimerThatIsNeverDueHasNoDate(t *testing.T) {
	wait := func(context.Context, agent.Step) (agent.Effects, error) {
		timer := agent.Command{ID: "t.0", Type: "workflow.timer", Topic: "a/b", Data: []byte(`"t.0"`)}
		timer.At = units.Never()
		return agent.Effects{State: []byte(journalWith("message a/b")), Commands: []agent.Command{timer}}, nil
	}
	s := newSite(t, func(o *node.Options) { o.Agents["a"] = agent.Func(wait) })
	s.send("water", "start", "{}")
	s.get("/runs/default/water").wantText("It has no timeout", "never").wantNoText("9999-11")
}

func TestProgressAndWaitsForMessagesAreShown(t *testing.T) {
	s := newSite(t, nil)
	s.send("water", "start", `{"postrider_journal":4,"progress":{"zone":"<north>"},"journal":[
		{"step":1,"tag":"t","kind":"start","ops":["message valves/7/state timeout","message valves/+/flow"]},
		{"step":2,"tag":"u","kind":"message","waits":["t.0"],"data":{"text":"OPEN"}}]}`)

	s.get("/runs/default/water").
		wantText("Progress", "<north>", "An MQTT message on valves/+/flow", "It has no timeout", "OPEN").
		wantNoText("An MQTT message on valves/7/state")
}

func TestWorkflowShowsItsUsage(t *testing.T) {
	s := newSite(t, nil)
	const usage = `"usage":{"turns":2,"input_tokens":12345,"output_tokens":67},"journal":`
	s.send("chat", "start", strings.Replace(journalWith("receive stop"), `"journal":`, usage, 1))
	s.send("plain", "start", journalWith("receive stop"))

	s.get("/runs/default/chat").wantText("Input tokens", "12,345", "Output tokens", "67")
	s.get("/runs/default/plain").wantNoText("Input tokens")
}
