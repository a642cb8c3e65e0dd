package console

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/journal"
)

// summary shows what the workflow waits for, or how it has ended.
func (w *workflow) summary() g.Node {
	switch {
	case w.Outcome.Error != "":
		return card("awaited", "Failure", padded(codeBlock(text(record.Shorten(w.Outcome.Error, previewBytes)))), w.unread())
	case w.Ended():
		return card("awaited", "Result", padded(jsonBlock(w.Outcome.Result, previewBytes)), w.unread())
	case hasEnded(w.run), w.run.WaitsFor == journal.FreePlace: // a notice says so
		return nil
	}

	waits := g.Map(w.firstWaits(), w.wait)
	switch more := len(w.waits) - shownWaits; {
	case more > 0:
		waits = append(waits, h.Li(muted(g.Text(plural(int64(more), "more operation")))))
	case slices.Equal(w.Waiting, []string{"start"}):
		waits = g.Group{w.wait(&journal.Operation{ID: "start", Kind: "receive", Name: "start"})}
	case len(waits) == 0:
		waits = g.Group{h.Li(g.Text("Its next step, which starts the workflow again."))}
	}
	return card("awaited", "Waiting for", h.Ul(h.Class("operations"), waits), w.unread())
}

// progress shows the value of ctx.status.
func (w *workflow) progress() g.Node {
	if w.Progress == nil {
		return nil
	}
	return card("progress", "Progress", padded(jsonBlock(w.Progress, previewBytes)))
}

// wait explains one operation that has not finished, and links to the action that ends it.
func (w *workflow) wait(op *journal.Operation) g.Node {
	name := code(record.Shorten(op.Name, 200))
	subject := name
	var status, detail, action, choices g.Node

	switch op.Kind {
	case "receive":
		subject = g.Group{g.Text("An input of the type "), name}
		detail, action = w.arrival(op.Name)
	case "select":
		subject, choices = g.Text("An input of one of these types"), w.choices(op.Types)
	case "message":
		subject = g.Group{g.Text("An MQTT message on "), name}
	case "turn":
		subject = g.Group{g.Text("Its next step: "), name}
	case "sleep":
		subject = g.Text("The end of a sleep")
		if op.Name == journal.Deadline {
			subject = g.Group{g.Text("A "), name, g.Text(" of asyncio")}
		} else if e := op.Started; e.Status == "error" {
			detail = text("It follows a failure, and may be the delay before a retry: " + record.Shorten(e.Error, 300))
		}
	case "ask":
		asked, inputType, _ := strings.Cut(op.Name, " ")
		subject = g.Group{g.Text("The answer of "), code(asked), g.Text(" to "), code(record.Shorten(inputType, 200))}
		detail = w.questions["ask:"+op.ID]
		if op.Cancelling {
			status = tonedBadge("warn", "being cancelled")
		}
	case journal.OpDevice:
		subject = g.Text("The device " + record.Shorten(op.Name, 200))
	case "run":
		subject = g.Group{g.Text("The result of the function "), g.If(op.Name != "", name)}
	case "resume":
		subject = g.Group{g.Text("An operator to resume the run, which retries the compensation "), name}
	case "call":
		subject = g.Group{g.Text("The " + cmp.Or(when(op.Undo, "compensation "), "call ")), name}
		if call := w.calls[op.ID]; call != nil {
			status, detail = callBadge(call), text(callProgress(call))
			action = linkButton(withQuery(pathOf("calls", call.ID), "back", runURL(call.Tenant, call.Run)), "Show the call")
		}
	}

	return h.Li(h.ID("awaited-"+op.ID),
		h.Div(h.Strong(h.Class("grow"), subject), status, action),
		h.P(w.period(op)), g.If(detail != nil, h.P(detail)), choices)
}

// choices lists the types of a select, each as for a receive.
func (w *workflow) choices(types []string) g.Node {
	list := g.Map(types[:min(len(types), shownWaits)], func(inputType string) g.Node {
		detail, action := w.arrival(inputType)
		return h.Div(h.Span(h.Class("grow"), code(record.Shorten(inputType, 200)), g.Text(" "), detail), action)
	})
	if more := len(types) - shownWaits; more > 0 {
		list = append(list, h.P(muted(g.Text(plural(int64(more), "more type")))))
	}
	return list
}

// arrival explains why an input of an awaited type has not reached the workflow. It offers to send one unless the inbox
// has one already.
func (w *workflow) arrival(inputType string) (detail, action g.Node) {
	if in := w.queued[inputType]; in != nil {
		return g.Group{link(inputURL(in.Row), "An input of this type"), g.Text(" is in the inbox: "), badge(in.State)}, nil
	}

	if in := w.refused[inputType]; in != nil {
		detail = g.Group{link(inputURL(in.Row), "An input of this type"), g.Text(" was refused: "), refusal(in)}
	}
	to := withQuery("/send", "tenant", w.run.Tenant, "agent", w.run.Agent, "run", w.run.Run, "type", inputType)
	return detail, actionLink(to, "Send it…")
}

func callProgress(call *query.CallInfo) string {
	switch {
	case call.Status == query.CallAwaitingApproval:
		return "An operator must approve or reject it."
	case call.Status == query.CallUncertain:
		return "An operator must decide whether it was performed."
	case call.Finished():
		return "It has finished, but no step has taken its result yet."
	case call.Error != "":
		return "It is delayed: " + record.Shorten(call.Error, 300)
	}
	return "Its tool has not answered yet."
}

// period says since when an operation has waited, and when the wait ends by itself.
func (w *workflow) period(op *journal.Operation) g.Node {
	if op.Started == nil {
		return g.Text("The workflow has not started.")
	}

	since := g.Group{g.Text("Since "), timestamp(op.Started.Now.UnixMicro()), g.Text(". ")}
	verb := cmp.Or(when(op.Kind == "sleep", "Ends "), "Times out ")
	until := func(us int64) g.Node {
		return append(since, g.Text(verb), relativeTime(us), g.Text(", at "), timestamp(us), g.Text("."))
	}

	switch timer, call := w.timers[op.ID], w.calls[op.ID]; {
	case timer != nil && timer.DueUS != 0:
		return until(timer.DueUS)
	case op.Cancelling && w.timers[journal.ChildrenTimer] != nil:
		return until(w.timers[journal.ChildrenTimer].DueUS)
	case call != nil && call.ExpiresUS != 0 && (call.Status == query.CallAwaitingApproval || call.Status == query.CallPending):
		return until(call.ExpiresUS)
	case op.Timed && w.outdated:
	case op.Timed:
		return append(since, g.Textf("Its timer was dropped, or is not among the run's first %d inputs.", searchedInputs))
	case op.Types != nil || op.Kind == "ask":
		return append(since, g.Text("It has no timeout."))
	}
	return since
}

// unread lists the inputs that no receive has taken. A mistyped type ends up here.
func (w *workflow) unread() g.Node {
	const shown = 10
	types := slices.Sorted(maps.Keys(w.Unread))
	return g.If(len(types) > 0, padded(notice("warn", h.P(g.Text("These inputs have arrived, but the workflow has not read them:")),
		h.Ul(g.Map(types[:min(len(types), shown)], func(name string) g.Node {
			return h.Li(g.Text(quantity(w.Unread[name])+" of the type "), code(record.Shorten(name, 200)))
		}), g.If(len(types) > shown, h.Li(g.Text(plural(int64(len(types)-shown), "more type"))))))))
}

// history lists one page of the operations, oldest first, so that it reads like the workflow's code.
func (w *workflow) history(here string) g.Node {
	page := func(last int) string { return withQuery(here, "operation", when(last > 0, decimal(int64(last)))) }
	return card("operations", "Operations", h.Ol(h.Class("operations"),
		g.If(w.from > 0, h.Li(link(page(w.from), plural(int64(w.from), "earlier operation")))),
		g.Map(w.operations[w.from:w.to], w.operation),
		g.If(w.to < len(w.operations), h.Li(link(page(0), "Newest operations"))),
		g.If(len(w.operations) == 0, h.Li(muted(g.Text("None yet.")))),
		h.Li(h.Class("small"), link(stepURL(w.run, w.run.Branch, w.run.Step)+"#state", "Show the raw journal"))))
}

// operation shows an operation with its arguments and result. Its links lead to their exact bytes.
func (w *workflow) operation(op *journal.Operation) g.Node {
	kind := cmp.Or(when(op.Undo && op.Kind == "call", "undo"), record.Shorten(op.Kind, 20))
	name, status := text(record.Shorten(op.Name, 200)), record.Shorten(op.Status, 20)
	if op.Types != nil && op.Kind != "message" {
		name = text(record.Shorten(strings.Join(op.Types, ", "), 200))
	}

	var arguments g.Node
	if call := w.calls[op.ID]; call != nil {
		name, arguments = link(pathOf("calls", call.ID), call.Tool), h.P(code(inlineJSON(call.Args, inlineBytes)))
		if status == journal.Waiting && !call.Finished() {
			status = call.Status
		}
	}

	return h.Li(h.ID("operation-"+op.ID),
		h.Div(h.Span(h.Class("grow"), text(kind+" "), h.Strong(name)), badge(status),
			h.A(h.Class("muted small"), h.Href(w.stepURL(op.Started)), timestamp(op.Started.Now.UnixMicro()))),
		arguments, w.result(op))
}

func (w *workflow) result(op *journal.Operation) g.Node {
	e := op.Result
	if e == nil {
		return nil
	}

	var value g.Node
	switch {
	case e.Error != "":
		value = text(record.Shorten(e.Error, 300) + " ")
	case len(e.Data) > 0 && string(e.Data) != "null":
		value = g.Group{g.If(e != op.Started, g.Text("→ ")), code(inlineJSON(e.Data, inlineBytes)), g.Text(" ")}
	}

	if op.Kind == "select" && e.Type != "" {
		value = g.Group{code(record.Shorten(e.Type, 200)), g.Text(" "), value}
	}

	waited := "after " + duration(max(e.Now.Sub(op.Started.Now), 0)) // an input may precede its receive
	return h.P(value, g.If(e != op.Started, link(w.stepURL(e), waited)))
}

func (w *workflow) stepURL(e *journal.Entry) string { return stepURL(w.run, w.run.Branch, e.Step) }

// journalChange replaces the state change of a workflow's step, which would only repeat its input as an entry. It returns
// nil for any other step.
func journalChange(s *step) g.Node {
	j, ok := journal.Summarize(s.State)
	if !ok || j.Waiting == nil && !j.Ended() {
		return nil
	}

	waits := record.Shorten(strings.Join(j.Waiting, ", "), 500)
	if j.Ended() || s.Next == string(agent.Fail) { // a cancellation by force leaves the journal as it was
		waits = "Nothing: the workflow has ended."
	}
	return h.Div(h.H3(g.Text("Then waiting for")), h.P(text(waits)))
}
