package console

import (
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/llm"
)

const (
	shownMessages = 100
	messageBytes  = 32 << 10
)

// conversation shows the newest messages of an LLM run. A model's Markdown is shown as plain text.
func conversation(messages []llm.Message) g.Node {
	if len(messages) == 0 {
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
				speaker = "User" + when(m.Pending, " · waiting for its turn")
			}
			return h.Li(h.Class(m.Role), h.Span(h.Class("muted small"), g.Text(speaker)), h.P(text(shorten(m.Text, messageBytes))))
		}))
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
		h.Summary(muted(g.Text("Tool")), h.Strong(h.Class("grow"), text(shorten(m.Tool, 100))), badge(status)),
		padded(h.Div(h.H3(g.Text("Arguments")), jsonBlock([]byte(m.Args), previewBytes)),
			g.If(!m.Pending, h.Div(h.H3(g.Text("Result")), jsonBlock([]byte(m.Text), previewBytes))))))
}
