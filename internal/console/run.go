package console

import (
	"cmp"
	"context"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/llm"
	"postrider/internal/record"
)

// runOf returns the run that the path names. The name may be that of a device.
func runOf(r *http.Request) (tenant, run string) {
	return r.PathValue("tenant"), record.ResolveRun(r.PathValue("run"))
}

func (c *Console) showRun(ctx context.Context, r *http.Request) (*query.RunDetail, error) {
	tenant, run := runOf(r)
	d, err := query.Show(ctx, c.Node.Store, tenant, run)
	return &d, err
}

func (c *Console) runPage(ctx context.Context, r *http.Request) (view, error) {
	d, err := c.showRun(ctx, r)
	if err != nil {
		return view{}, err
	}
	here := currentURL(r)
	branch := cmp.Or(field(r, "branch"), d.Branch)
	before, err := parseNumber("before", field(r, "before"))
	if err != nil {
		return view{}, err
	}
	steps, err := c.timeline(ctx, d, branch, before, here)
	if err != nil {
		return view{}, err
	}
	calls, err := query.Calls(ctx, c.Node.Store, query.CallFilter{Tenant: d.Tenant, Run: d.Run, Statuses: unfinishedCalls, Limit: callsPerPage})
	if err != nil {
		return view{}, err
	}
	queued, err := c.queuedInputs(ctx, d)
	if err != nil {
		return view{}, err
	}
	messages, isLLM := llm.Conversation(d.State)
	open := d.Status != "done" && d.Status != "failed"
	state := card("state", "State", padded(jsonBlock(d.State, 2*previewBytes)))
	if usage, ok := llm.UsageOf(d.State); ok && isLLM {
		state = card("usage", "Usage", padded(facts(fact(true, "Model turns", g.Text(quantity(usage.Turns))),
			fact(true, "Input tokens", g.Text(quantity(usage.InputTokens))), fact(true, "Output tokens", g.Text(quantity(usage.OutputTokens))))))
	}
	return view{title: d.Run, section: "/runs", body: g.Group{
		pageHeader(g.Group{text(runName(d.Tenant, d.Run)), g.Text(" "), badge(d.Status)},
			g.Group{g.Text("Agent "), link(withQuery("/runs", "agent", d.Agent), d.Agent), g.Textf(" · step %d · updated ", d.Step), relativeTime(d.UpdatedUS)}),
		runNotice(&d.RunInfo, here),
		h.Div(h.ID("run"), h.Class("columns split"),
			h.Div(h.ID("run-history"), h.Class("stack"),
				g.If(isLLM && branch == d.Branch && before == 0, card("conversation", "Conversation", conversation(messages), g.If(open, messageForm(&d.RunInfo)))),
				g.Map(calls, func(call query.CallInfo) g.Node { return callCard(&call, here) }),
				steps),
			h.Div(h.ID("run-details"), h.Class("stack"),
				state, queued, card("branches", "Branches", padded(branchTree(d, branch))),
				g.If(open && !isLLM, card("send", "Send an input", sendForm(g.Group{runFields(&d.RunInfo), hidden("id", newInputID())}))))),
	}}, nil
}

// runNotice explains why a run does not proceed, and offers the action that helps.
func runNotice(r *query.RunInfo, back string) g.Node {
	cause := codeBlock(text(shorten(query.Cause(r.LastError), 2*previewBytes)))
	var content g.Node
	switch {
	case r.Status == "paused":
		content = notice("warn", h.P(h.Strong(g.Text("This run is paused. ")), g.Text("Fix the cause, and resume it. "+
			"To continue without an input that keeps failing, open that input and drop it.")), cause, actions(resumeForm(r, back)))
	case r.Status == "unhosted":
		content = notice("warn", h.P(unhostedAdvice(r.Agent)))
	case r.Status == "done" || r.Status == "failed":
		content = notice(when(r.Status == "failed", "bad"), h.P(g.Text("This run has ended, and accepts no inputs.")), g.If(r.LastError != "", cause),
			actions(form(runURL(r.Tenant, r.Run)+"/reopen", back, button("Reopen", ""))))
	case r.Attempts > 0 && r.LastError != "":
		content = notice("warn", h.P(g.Textf("The next step has failed after %s, and is retried ", plural(r.Attempts, "attempt")),
			g.If(r.WakeUS != 0, relativeTime(r.WakeUS)), g.Text(".")), cause)
	}
	return g.If(content != nil, h.Div(h.ID("run-notice"), content))
}

func unhostedAdvice(agent string) g.Node {
	return g.Group{g.Text("This node does not host the run's agent. Restart the node with "), code("--agent " + agent + "=…"), g.Text(".")}
}

func resumeForm(r *query.RunInfo, back string) g.Node {
	return form(runURL(r.Tenant, r.Run)+"/resume", back, button("Resume", "primary"))
}

func (c *Console) resume(ctx context.Context, r *http.Request) (string, error) {
	tenant, run := runOf(r)
	_, err := admin.Resume(ctx, c.Node.Store, tenant, run, auditReason(r))
	return backTo(r, runURL(tenant, run), "resume"), err
}

func (c *Console) reopen(ctx context.Context, r *http.Request) (string, error) {
	tenant, run := runOf(r)
	_, err := admin.Reopen(ctx, c.Node.Store, tenant, run, auditReason(r))
	return backTo(r, runURL(tenant, run), "reopen"), err
}

// queuedInputs lists the first of a run's inputs that no step has consumed, including its dead letters.
func (c *Console) queuedInputs(ctx context.Context, d *query.RunDetail) (g.Node, error) {
	const shown = 8
	total := d.Pending + d.Dead
	if total == 0 {
		return nil, nil
	}
	states := append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...)
	inputs, more, err := query.Inputs(ctx, c.Node.Store, query.InputFilter{Tenant: d.Tenant, Run: d.Run, States: states, Limit: shown})
	return card("inbox", "Inbox", h.Ul(h.Class("lines"), g.Map(inputs, func(in query.InputInfo) g.Node {
		return h.Li(h.ID("input-"+decimal(in.Row)), link(inputURL(in.Row), shorten(in.Type, 60)), muted(relativeTime(in.DueUS)), badge(in.State))
	}), g.If(more && total > shown, h.Li(muted(g.Text(quantity(total-shown)+" more")))))), err
}
