package console

import (
	"cmp"
	"context"
	"net/http"
	"regexp"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor/query"
	"postrider/internal/host/llm"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite/idempotency"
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
	timeline, steps, err := c.timeline(ctx, d, branch, before, here)
	if err != nil {
		return view{}, err
	}
	var newest *step
	if len(steps) > 0 {
		newest = &steps[0]
	}
	chart, err := c.runChart(ctx, r, d, branch, steps)
	if err != nil {
		return view{}, err
	}
	calls, err := ops.UnfinishedCalls(ctx, c.Node.Store, d.Tenant, d.Run)
	if err != nil {
		return view{}, err
	}
	queued, pausedAt, err := c.queuedInputs(ctx, d)
	if err != nil {
		return view{}, err
	}
	messages, isLLM, err := c.readConversation(ctx, d)
	if err != nil {
		return view{}, err
	}
	open := d.Status != "done" && d.Status != "failed"
	state := card("state", "Current state",
		h.Div(h.Class("padded scroll"), h.TabIndex("0"), h.Role("group"), h.Aria("label", "State as JSON"), jsonBlock(d.State, 2*previewBytes)))
	if usage, _ := llm.UsageOf(d.State); isLLM {
		state = card("usage", "Usage", padded(facts(fact(true, "Model turns", g.Text(quantity(usage.Turns))),
			fact(true, "Input tokens", g.Text(quantity(usage.InputTokens))), fact(true, "Output tokens", g.Text(quantity(usage.OutputTokens))))))
	}
	var awaited, operations g.Node
	if w, err := c.readWorkflow(ctx, r, d); err != nil {
		return view{}, err
	} else if w != nil {
		state = nil
		if branch == d.Branch && before == 0 {
			awaited, operations = w.summary(), w.history(here)
		}
	}
	return view{title: runTitle(&d.RunInfo), section: "/runs", body: g.Group{
		pageHeader(g.Group{runLabel(d.Tenant, d.Run), g.Text(" "), badge(d.Status)},
			g.Group{g.If(d.OriginalName != "", g.Group{g.Text("Run "), code(d.Run), g.Text(" · ")}),
				g.Text("Agent "), link(withQuery("/runs", "agent", d.Agent), d.Agent),
				g.Textf(" · step %d · updated ", d.Step), relativeTime(d.UpdatedUS)},
			g.If(open && !isLLM, h.A(h.Class("button narrow-only"), h.Href("#send"), g.Text("Go to the input form"))),
			g.If(open, stopForms(&d.RunInfo, here))),
		runNotice(d, pausedAt, here),
		h.Div(h.ID("run"), h.Class("columns split"),
			h.Div(h.ID("run-history"), h.Class("stack"), awaited,
				g.If(isLLM && branch == d.Branch && before == 0, card("conversation", "Conversation", conversation(messages, newest), g.If(open, messageForm(&d.RunInfo)))),
				g.Map(calls[:min(len(calls), callsPerPage)], func(call query.CallInfo) g.Node { return c.callCard(&call, here) }),
				g.If(len(calls) > callsPerPage, h.P(muted(g.Textf("Only the oldest %d unfinished calls are shown.", callsPerPage)))),
				operations, chart, timeline),
			h.Div(h.ID("run-details"), h.Class("stack"),
				state, queued, card("branches", "Branches", padded(branchTree(d, branch))),
				g.If(open && !isLLM, card("send", "Send an input", sendForm(g.Group{runFields(&d.RunInfo), hidden("id", newInputID())}, ""))))),
	}}, nil
}

// runNotice explains why a run does not proceed, and offers the action that helps.
func runNotice(d *query.RunDetail, pausedAt int64, back string) g.Node {
	r := &d.RunInfo
	cause := g.Group{codeBlock(text(record.Shorten(causeOf(r.LastError), 2*previewBytes))), detailBlock(d.ErrorDetail)}
	var content g.Node
	switch {
	case r.Status == "paused":
		advice := cmp.Or(when(r.Held, "An operator holds it and its calls until it is resumed."), "Fix the cause, and resume it.")
		afterDrop := cmp.Or(when(r.Held, "The run stays paused."), "The run continues with its next input.")
		content = notice("warn", h.P(h.Strong(g.Text("This run is paused. ")), g.Text(advice+" It has "),
			queueSummary(r.Pending, r.OldestDueUS), g.Text(".")), cause,
			actions(resumeForm(r, back), dropAndResumeForm(r, back), g.If(pausedAt != 0, g.Group{
				linkButton(inputURL(pausedAt), "Show the input"),
				dropForm("paused", "inbox", decimal(pausedAt), "Drop the input", afterDrop, back)})))
	case r.Status == "unhosted":
		content = notice("warn", h.P(unhostedAdvice(r.Agent)))
	case r.Status == "done" || r.Status == "failed":
		content = notice(when(r.Status == "failed", "bad"), h.P(g.Text("This run has ended, and accepts no inputs.")), g.If(r.LastError != "", cause),
			actions(form(runURL(r.Tenant, r.Run)+"/reopen", back, button("Reopen", ""))))
	case r.Cancelling && r.Attempts == 0:
		content = notice("warn", h.P(g.Text("A cancellation waits for its step. No call of the run starts before that.")))
	case r.LastError != "" && (r.Attempts > 0 || r.Dead == 0): // otherwise it may be the reason of a dead letter
		content = notice("warn", h.P(g.Text("The next step has not succeeded yet, and will be retried"),
			g.If(r.WakeUS != 0, g.Group{g.Text(" "), relativeTime(r.WakeUS)}), g.Text(". "), g.If(r.Attempts > 0, g.Textf("Failed attempts: %d.", r.Attempts))), cause)
	}
	return g.If(content != nil, h.Div(h.ID("run-notice"), content))
}

// detailBlock shows the traceback of a failed step, if there is one. A long one starts scrolled to its end.
func detailBlock(detail string) g.Node {
	return g.If(detail != "", h.Pre(h.Class("detail scroll"), h.TabIndex("0"), h.Role("group"), h.Aria("label", "Error detail"),
		h.Code(text(detail))))
}

// agentPrefix matches the start of an error that an agent has reported itself.
var agentPrefix = regexp.MustCompile(`^agent says [a-z]+: `)

// causeOf returns the part of a step's error that a page does not already tell.
func causeOf(lastError string) string {
	return agentPrefix.ReplaceAllString(query.Cause(lastError), "")
}

func unhostedAdvice(agent string) g.Node {
	return g.Group{g.Text("This node does not host the run's agent. Restart the node with "), code("--agent " + agent + "=…"), g.Text(".")}
}

func resumeForm(r *query.RunInfo, back string) g.Node {
	return form(runURL(r.Tenant, r.Run)+"/resume", back, button("Resume", "primary"))
}

func (c *Console) resume(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	tenant, run := runOf(r)
	request := ops.Restart{Tenant: tenant, Run: run, Reason: auditReason(r)}
	if err := readDropOlder(r, &request); err != nil {
		return idempotency.Response{}, err
	}
	return applyOnce(ctx, c.Node.Store, key, request.Do, backTo(r, runURL(tenant, run), "resume"))
}

func (c *Console) reopen(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	tenant, run := runOf(r)
	request := ops.Restart{Tenant: tenant, Run: run, Reason: auditReason(r), Reopen: true}
	return applyOnce(ctx, c.Node.Store, key, request.Do, backTo(r, runURL(tenant, run), "reopen"))
}

// queuedInputs lists the first of a run's inputs that no step has consumed, including its dead letters. pausedAt is the row of the
// input at which the run is paused, or 0.
func (c *Console) queuedInputs(ctx context.Context, d *query.RunDetail) (_ g.Node, pausedAt int64, _ error) {
	const shown = 8
	total := d.Pending + d.Dead
	if total == 0 {
		return nil, 0, nil
	}
	states := append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...)
	inputs, more, err := query.Inputs(ctx, c.Node.Store, query.InputFilter{Tenant: d.Tenant, Run: d.Run, States: states, Limit: shown})
	for i := range inputs {
		if inputs[i].State == query.InputPaused {
			pausedAt = inputs[i].Row
		}
	}
	return card("inbox", "Inbox", h.Ul(h.Class("lines"), g.Map(inputs, func(in query.InputInfo) g.Node {
		return h.Li(h.ID("input-"+decimal(in.Row)), link(inputURL(in.Row), record.Shorten(in.Type, 60)),
			muted(relativeTime(in.DueUS)), badge(in.State))
	}), g.If(more && total > shown, h.Li(muted(g.Text(quantity(total-shown)+" more"))))),
		dropPendingForm(&d.RunInfo, runURL(d.Tenant, d.Run))), pausedAt, err
}
