//go:build browser

package browsertest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/node"
)

// workflowFields have markup on the page of orderWorkflow.
var workflowFields = []string{"start", "function", "failure", "awaited", "question", "unread", "payment"}

// orderWorkflow writes a journal as an SDK does. The order waits for a call, an answer and an input, which ends it.
func orderWorkflow(_ context.Context, s agent.Step) (agent.Effects, error) {
	const entry = `{"step":%d,"tag":"s%[1]d","now":"2030-01-01T00:00:00Z",%s}`
	ops := fmt.Sprintf(`["run %s","call pay 0123456789ab","ask clerk %s 0123456789ab","receive %s timeout"]`,
		tag("function"), tag("question"), tag("awaited"))
	entries := fmt.Sprintf(entry, 1, `"kind":"start","data":`+quoted("start")+`,"ops":`+ops) + "," +
		fmt.Sprintf(entry, 1, `"kind":"result","op":"s1.0","status":"error","error":`+quoted("failure"))

	if s.Input.Type == "start" {
		return agent.Effects{
			State: fmt.Appendf(nil, `{"postrider_journal":1,"waiting":["receive %s"],"unread":{%s:2},"journal":[%s]}`,
				tag("awaited"), quoted("unread"), entries),
			Calls: []agent.Call{{ID: "s1.1", Tool: "pay", Args: object("payment")}},
			Commands: []agent.Command{
				{ID: "ask:s1.2", Agent: "clerk", Run: "credit", Type: "noted", Data: []byte("{}")},
				{ID: "s1.3", Type: "workflow.timer", In: 73 * time.Hour},
			},
		}, nil
	}

	entries += "," + fmt.Sprintf(entry, 2, fmt.Sprintf(`"kind":"input","type":"%s","data":%s,"ops":["take 2"]`, s.Input.Type, s.Input.Data))
	state := fmt.Appendf(nil, `{"postrider_journal":1,"outcome":{"result":%s},"journal":[%s]}`, object("outcome"), entries)
	return agent.Effects{State: state}, nil
}

func TestWorkflowShowsWhatItAwaits(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(o *node.Options) { o.Agents["order"] = agent.Func(orderWorkflow) })
	n.submit(node.Input{Agent: "order", Run: "order-1", Type: "start"})
	b := newTab(t, n.origin)

	b.open("/runs/default/order-1")
	b.see("Waiting for",
		"The call pay awaiting approval", "An operator must approve or reject it",
		"Question for run credit: consumed",
		"An input of the type "+tag("awaited"), "Times out in 3 days", "2 of the type "+tag("unread"))
	b.see("Operations", "run "+tag("function")+" error", "call pay awaiting approval", bigNumber)
	b.expand()
	b.seeNo(wholePage, "postrider_journal")

	b.follow("Send it…")
	equal(t, "the type", b.value("Type"), tag("awaited"))
	b.fill("Data (JSON)", `"in time"`)
	b.follow("Send")
	b.see("Operations", "receive "+tag("awaited")+" ok", `→ "in time"`)
	b.wantOnlyText("outcome")
	b.seeNo(wholePage, "Waiting for")
	b.wantAccessible("workflow that has ended")

	b.follow("Show the raw journal")
	b.see("State after the step", "postrider_journal")
}
