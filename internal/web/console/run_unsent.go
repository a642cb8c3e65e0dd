package console

import (
	"context"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite/idempotency"
	"postrider/outbox"
)

// unsentCard lists the pending messages of a failed run, such as one that was cancelled by force.
func (c *Console) unsentCard(ctx context.Context, d *query.RunDetail) (g.Node, error) {
	if d.Status != "failed" {
		return nil, nil
	}
	unsent, err := admin.UnsentMessages(ctx, c.Node.Store, d.Tenant, d.Run)
	if unsent == nil || err != nil {
		return nil, err
	}

	const label = "Drop unsent messages"
	page := runURL(d.Tenant, d.Run)
	lines := g.Map(unsent.Messages, func(m outbox.PendingMessage) g.Node {
		return h.Li(code(record.Shorten(m.Topic, 80)), muted(g.Textf("record %d, step %d", m.ID, m.Step)))
	})

	return card("unsent", "Unsent messages",
		padded(h.P(g.Text("The run has ended, but these messages will still be sent."))),
		h.Ul(h.Class("lines"), lines, g.If(unsent.More, h.Li(muted(g.Text("and more"))))),
		padded(confirmable("drop-messages", label, form(page+"/drop-messages", page, h.Class("stack"),
			h.P(g.Text("This drops all of them, including any that turns a device off. One that is in flight may still "+
				"arrive. This cannot be undone.")),
			reasonInput(), actions(button(label, "danger")))))), nil
}

func (c *Console) dropMessages(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	tenant, run := runOf(r)
	request := ops.DropMessages{Tenant: tenant, Run: run, Reason: auditReason(r)}
	return idempotency.Do(ctx, c.Node.Store.Reader(), key,
		func(ctx context.Context) ([]admin.Handled, error) { return request.Do(ctx, c.Node.Store) },
		func(all []admin.Handled) idempotency.Response {
			if len(all) == 0 {
				return seeOther(backTo(r, runURL(tenant, run), "no-unsent"))
			}
			return seeOther(backTo(r, runURL(tenant, run), "drop"))
		})
}
