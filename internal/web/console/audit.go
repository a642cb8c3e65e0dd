package console

import (
	"cmp"
	"context"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor/query"
	"postrider/internal/record"
)

func reasonInput() g.Node { return textInput("Reason for the audit log (optional)", "reason", "") }

// auditReason returns the operator's reason for an action. Without one, the audit log still tells where the action came from.
func auditReason(r *http.Request) string { return cmp.Or(field(r, "reason"), "(console)") }

var auditColumns = columns{"Time", "Action", "Operator", "Subject", "Detail"}

func (c *Console) auditPage(ctx context.Context, r *http.Request) (view, error) {
	before, err := parseNumber("before", field(r, "before"))
	if err != nil {
		return view{}, err
	}
	entries, err := query.Audit(ctx, c.Node.Store, before, pageRows+1)
	if err != nil {
		return view{}, err
	}

	next := ""
	if len(entries) > pageRows {
		entries = entries[:pageRows]
		next = withQuery("/audit", "before", decimal(entries[pageRows-1].ID))
	}

	content := auditColumns.table(g.Map(entries, func(e query.AuditEntry) g.Node {
		return auditColumns.row("audit-"+decimal(e.ID), timestamp(e.AtUS), tonedBadge("", e.Action), text(e.Operator),
			text(e.Subject), text(record.Shorten(e.Detail, previewBytes)))
	}))
	if len(entries) == 0 {
		content = emptyState("No operator actions yet",
			g.Text("Every rewind, pause, resume, cancellation, requeue, drop, reload, lock and decision about a call is recorded here."))
	}

	return view{title: "Audit log", section: "/audit", body: g.Group{
		pageHeader(g.Text("Audit log"), g.Text("Actions from the console, the API and the command line, newest first.")),
		h.Div(h.Class("card"), content), pager(when(before != 0, "/audit"), "Newest", next, "Older"),
	}}, nil
}
