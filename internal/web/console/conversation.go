package console

import (
	"context"
	"encoding/json"
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/host/llm"
	"postrider/internal/record"
)

const (
	shownMessages = 100
	messageBytes  = 32 << 10
)

// readConversation returns the messages in a run's state, followed by the first of those in its inbox. A message enters the
// state only together with the model's reply, which can take minutes.
func (c *Console) readConversation(ctx context.Context, d *query.RunDetail) (messages []llm.Message, isLLM bool, err error) {
	messages, isLLM = llm.Conversation(d.State)
	if d.Step == 0 { // there is no state yet
		agents, err := query.HostedAgents(ctx, c.Node.Store)
		if err != nil {
			return nil, false, err
		}
		isLLM = slices.ContainsFunc(agents, func(a query.AgentInfo) bool { return a.Name == d.Agent && a.Kind == "llm" })
	}
	if !isLLM || d.Pending == 0 {
		return messages, isLLM, nil
	}
	inputs, _, err := query.Inputs(ctx, c.Node.Store, query.InputFilter{Tenant: d.Tenant, Run: d.Run, Data: true, Limit: 3,
		States: []string{query.InputPending, query.InputRunning, query.InputPaused}})
	for i := range inputs {
		if inputs[i].Type != agent.TypeCallResult {
			messages = append(messages, llm.PendingMessage(inputs[i].Data))
		}
	}
	return messages, true, err
}

// conversation shows the newest messages of an LLM run, and the error of the newest step, which the state does not keep. A
// model's Markdown is shown as plain text.
func conversation(messages []llm.Message, steps []step) g.Node {
	var failures g.Group
	for i := 0; len(steps) > 0 && i < len(steps[0].Records); i++ {
		var data struct{ Text string }
		if r := &steps[0].Records[i]; r.Type == llm.TypeError && json.Unmarshal(r.Data, &data) == nil {
			failures = append(failures,
				h.Li(notice("bad", h.Strong(g.Text("No answer: ")), text(record.Shorten(data.Text, previewBytes)))))
		}
	}
	if len(messages)+len(failures) == 0 {
		return emptyState("No messages yet", g.Text("Send a message to start the conversation."))
	}

	omitted := max(len(messages)-shownMessages, 0)
	return h.Ol(h.Class("conversation"),
		g.If(omitted > 0, h.Li(muted(g.Text(plural(int64(omitted), "earlier message")+" can be found in the timeline.")))),
		g.Map(messages[omitted:], func(m llm.Message) g.Node {
			if m.Role == llm.RoleTool {
				return toolMessage(&m)
			}
			speaker := "Assistant"
			if m.Role == llm.RoleUser {
				speaker = "User" + when(m.Pending, " · waiting for the model")
			}
			return h.Li(h.Class(m.Role), h.Span(h.Class("muted small"), g.Text(speaker)),
				h.P(text(record.Shorten(m.Text, messageBytes))))
		}), failures)
}

func usageCard(usage agent.Usage) g.Node {
	return card("usage", "Usage", padded(facts(
		fact(true, "Model turns", g.Text(quantity(usage.Turns))),
		fact(true, "Input tokens", g.Text(quantity(usage.InputTokens))),
		fact(true, "Output tokens", g.Text(quantity(usage.OutputTokens))))))
}

func toolMessage(m *llm.Message) g.Node {
	status := "ok"
	switch {
	case m.Pending:
		status = "pending"
	case m.Failed:
		status = "error"
	}
	return h.Li(h.Class("tool"), h.Details(
		h.Summary(muted(g.Text("Tool")), h.Strong(h.Class("grow"), text(record.Shorten(m.Tool, 100))), badge(status)),
		padded(h.Div(h.H3(g.Text("Arguments")), jsonBlock([]byte(m.Args), previewBytes)),
			g.If(!m.Pending, h.Div(h.H3(g.Text("Result")), jsonBlock([]byte(m.Text), previewBytes))))))
}
