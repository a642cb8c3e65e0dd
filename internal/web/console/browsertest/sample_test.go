//go:build browser

package browsertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// tag is the part of a field's markup that a page must show. It is short enough for the places that shorten a value.
func tag(field string) string { return "<b injected>" + field + "</b>" }

// markup is the value of a field. If a page took it for HTML, in an element or in an attribute, some element would get the
// attribute "injected".
func markup(field string) string {
	return tag(field) + `" injected ' injected ></textarea></title></select><script injected>x()</script>` +
		`<img injected src=x onerror=x()><p injected hx-get=/x hx-trigger=load>`
}

// quoted returns a field's markup as a JSON string. Unlike json.Marshal, it leaves the angle brackets as they are.
func quoted(field string) string { return `"` + strings.ReplaceAll(markup(field), `"`, `\"`) + `"` }

// object returns JSON with the big number and a field's markup.
func object(field string) json.RawMessage {
	return fmt.Appendf(nil, `{"n":%s,"text":%s}`, bigNumber, quoted(field))
}

// samplePage is a page of the sample node, with the fields whose markup it shows.
type samplePage struct {
	name, path string
	fields     []string
}

// startSample starts a node and a fold that have something on every page, with markup in every field that can hold it. Names of
// nodes, tenants, agents and tools cannot.
func startSample(t *testing.T) (*testNode, []samplePage) {
	t.Helper()
	n := startNode(t, withModel(t, llmtest.Calls("lookup", string(object("model-args"))), llmtest.Text(markup("answer"))), func(o *node.Options) {
		o.Agents["writer"] = agent.Func(writeMarkup)
		o.Agents["order"] = agent.Func(orderWorkflow)
		o.Tools["broken"] = brokenTool{}
		withMarkupInSetup(o)
		withDevices(o)
	})
	device := n.setMarkupInDevices()
	n.publishMarkupTopic()
	ctx := t.Context()
	input := postCloudEvent(n, "writer", "report")
	n.submit(node.Input{Agent: "writer", Run: "stopped", Type: "pause"})
	n.submit(node.Input{Agent: "writer", Run: "calling", Type: "call"})
	n.submit(node.Input{Agent: "order", Run: "order-1", Type: "start"})
	n.submit(node.Input{Agent: "assistant", Run: "chat", Data: object("question")})
	failing := n.send("failing", "fail", quoted("step-error"))
	dead := n.submit(node.Input{Agent: "clerk", Run: "refusing", ID: markup("dead-id"), Type: "refuse", Data: []byte(quoted("dead-cause"))})
	n.send("awaiting", "pay", string(object("args")))
	n.send("uncertain", "wire", string(object("uncertain")))
	n.send("approved", "pay", string(object("result")))
	n.send("rejected", "pay", "{}")
	named := n.submit(node.Input{Agent: "writer", Run: markup("name"), Type: "pause"})
	_, err := admin.ApproveCall(ctx, n.Store(), n.awaitCall("approved", query.CallAwaitingApproval).ID, markup("approval"))
	must(t, err)
	rejected := n.awaitCall("rejected", query.CallAwaitingApproval).ID
	_, err = admin.RejectCall(ctx, n.Store(), rejected, markup("rejection"))
	must(t, err)

	n.send("rewound", "noted", "1")
	n.send("rewound", markup("undone"), "2")
	abandoned := n.show("rewound").Branch
	_, err = admin.Rewinding{Tenant: tenant, Run: "rewound", To: 1, Reason: markup("rewind")}.Do(ctx, n.Store())
	must(t, err)

	n.awaitStep("chat", 2)
	step := []string{"id", "source", "data", "key", "value", "event", "subject", "event-data", "topic", "payload", "timer", "timer-data"}
	parameter := url.QueryEscape(markup("query"))
	return n, []samplePage{
		{"overview", "/", []string{"pause", "step-error", "dead-cause", "args", "uncertain"}},
		{"runs", "/runs", []string{"name", "pause", "step-error", "dead-cause"}},
		{"run", "/runs/default/report", append(step, "type")},
		{"step", "/runs/default/report/steps/" + input.Branch + "/1", step},
		{"chart of inputs", "/runs/default/report?field=input:n", []string{"type"}},
		{"chart of a state", "/runs/default/report?field=" + url.QueryEscape("state:["+quoted("key")+"].n"), nil},
		{"empty chart", "/runs/default/report?field=event:" + url.QueryEscape(tag("field")), []string{"field"}},
		{"dry run", "/runs/default/report/rewind?to=0", []string{"id", "type", "timer"}},
		{"run with an original name", "/runs/default/" + named.Run, []string{"name"}},
		{"runs of the fold", "/events?run=INJECTED", []string{"name"}},
		{"paused run", "/runs/default/failing", []string{"step-error", "detail"}},
		{"run that paused itself", "/runs/default/stopped", []string{"pause"}},
		{"run with a call", "/runs/default/awaiting", []string{"args"}},
		{"abandoned branch", "/runs/default/rewound?branch=" + abandoned, []string{"undone"}},
		{"conversation", "/runs/default/chat", []string{"question", "model-args", "answer"}},
		{"workflow", "/runs/default/order-1", workflowFields},
		{"input", fmt.Sprint("/inputs/", input.Row), []string{"id", "type", "source", "input-subject", "data"}},
		{"failing input", fmt.Sprint("/inputs/", failing.Row), []string{"step-error", "detail"}},
		{"dead input", fmt.Sprint("/inputs/", dead.Row), []string{"dead-id", "dead-cause", "detail"}},
		{"dead letters", "/dead", []string{"dead-id", "dead-cause"}},
		{"approvals", "/approvals", []string{"args", "uncertain"}},
		{"performed call", "/calls/" + n.awaitCall("approved", query.CallDone).ID, []string{"result"}},
		{"failed call", "/calls/" + n.awaitCall("calling", query.CallDone).ID, []string{"tool-error", "structured"}},
		{"rejected call", "/calls/" + rejected, []string{"rejection"}},
		{"setup", "/setup", []string{"filter", "rule-run", "last-topic", "ignored", "pattern"}},
		{"devices", "/devices", append(deviceFields, "device")},
		{"filtered devices", "/devices?q=" + parameter, nil},
		{"run of a device", "/runs/default/" + device, deviceFields},
		{"audit log", "/audit", []string{"approval", "rejection", "rewind"}},
		{"fleet", "/fleet", nil},
		{"filtered fleet", "/fleet?show=problems&q=" + parameter, nil},
		{"node of the fleet", "/fleet/line-1", nil},
		{"events", "/events", []string{"event", "subject", "event-data", "answer"}},
		{"waiting", "/waiting", []string{"name", "pause", "step-error"}},
		{"chart of events", "/events?field=event:n&fields=all", nil},
		{"filtered waiting", "/waiting?node=" + parameter + "&tenant=" + parameter, []string{"query"}},
		{"filtered runs", "/runs?q=" + parameter + "&agent=" + parameter + "&tenant=" + parameter + "&done=" + parameter, []string{"query"}},
		{"filtered events", "/events?type=" + parameter + "&node=" + parameter + "&run=" + parameter + "&tenant=" + parameter, []string{"query"}},
		{"send", "/send?run=" + parameter + "&tenant=" + parameter, nil},
		{"error", "/runs?status=" + parameter, []string{"query"}},
	}
}

// brokenTool fails with structured content, as only an MCP tool otherwise can. The runner prefers CallDeferred to Call.
type brokenTool struct{ agent.Tool }

func (brokenTool) CallDeferred(context.Context, agent.ToolRequest) (int, func() (_, _ json.RawMessage, _ error), error) {
	return 0, func() (_, _ json.RawMessage, _ error) {
		return nil, object("structured"), &agent.FinalError{Err: errors.New(markup("tool-error"))}
	}, nil
}

// writeMarkup is an agent with markup in all of its effects.
func writeMarkup(_ context.Context, s agent.Step) (agent.Effects, error) {
	switch s.Input.Type {
	case "pause":
		return agent.Effects{Pause: markup("pause")}, nil
	case "call":
		return agent.Effects{Calls: []agent.Call{{Tool: "broken"}}}, nil
	case agent.TypeCallResult:
		return agent.Effects{}, nil
	}
	return agent.Effects{
		State:    fmt.Appendf(nil, `{%s:%s}`, quoted("key"), object("value")),
		Events:   []agent.Event{{Type: markup("event"), Subject: markup("subject"), Data: object("event-data")}},
		Messages: []agent.Message{{Topic: tag("topic") + `" injected ' injected`, Payload: []byte(markup("payload"))}},
		Commands: []agent.Command{{Type: markup("timer"), Data: object("timer-data"), In: 100 * testkit.Timeout}},
	}, nil
}

// postCloudEvent sends a run's first input as a CloudEvent, whose sender chooses the source, and waits for its step.
func postCloudEvent(n *testNode, agentName, run string) query.InputInfo {
	n.t.Helper()
	event := fmt.Sprintf(`{"specversion":"1.0","id":%s,"type":%s,"source":%s,"subject":%s,"data":%s}`,
		quoted("id"), quoted("type"), quoted("source"), quoted("input-subject"), object("data"))
	code, body, err := testkit.Fetch(n.t.Context(), n.origin+"/v1/tenants/default/agents/"+agentName+"/runs/"+run+"/inputs", event,
		"Content-Type: application/cloudevents+json", "Idempotency-Key: "+markup("id"), "Authorization: Bearer "+adminToken)
	if err != nil || code != http.StatusAccepted {
		n.t.Fatalf("post an input: %d %s %v", code, body, err)
	}
	n.awaitStep(run, 1)
	in, err := query.FindInput(n.t.Context(), n.Store(), tenant, run, markup("id"))
	must(n.t, err)
	return in
}
