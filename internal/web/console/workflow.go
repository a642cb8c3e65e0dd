package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record"
)

const (
	operationsPerPage = 30
	shownWaits        = 10
	searchedInputs    = 200 // of a run's queue, for the timers of its workflow
)

// workflow is the journal of a run, with what the node knows about its operations.
type workflow struct {
	*journal
	run     *query.RunDetail
	lineage lineage

	operations []*operation
	waits      []*operation
	from, to   int // the page shows operations[from:to]

	outdated bool // the run has changed since the journal was read, which explains a missing timer

	// These are indexed by the IDs of operations.
	timers    map[string]*query.InputInfo
	calls     map[string]*query.CallInfo
	questions map[string]g.Node
}

// readWorkflow returns nil if the run's state is not a journal.
func (c *Console) readWorkflow(ctx context.Context, r *http.Request, d *query.RunDetail) (_ *workflow, err error) {
	w := &workflow{journal: parseJournal(d.State), run: d}
	if w.journal == nil {
		return nil, nil
	}
	if w.lineage, err = lineageOf(d, d.Branch); err != nil {
		return nil, err
	}
	if w.timers, err = c.readTimers(ctx, d); err != nil {
		return nil, err
	}

	w.operations = w.journal.operations(slices.Sorted(maps.Keys(w.timers)), hasEnded(w.run))
	for _, op := range w.operations {
		if op.status == opWaiting {
			w.waits = append(w.waits, op)
		}
	}

	if w.outdated, err = c.hasMovedOn(ctx, w); err != nil {
		return nil, err
	}

	last, err := parseNumber("operation", field(r, "operation"))
	if err != nil {
		return nil, err
	}
	w.to = int(min(cmp.Or(last, int64(len(w.operations))), int64(len(w.operations))))
	w.from = max(w.to-operationsPerPage, 0)

	if w.calls, err = c.readCalls(ctx, w, slices.Concat(w.operations[w.from:w.to], w.firstWaits())); err != nil {
		return nil, err
	}
	w.questions, err = c.readQuestions(ctx, w)
	return w, err
}

func (w *workflow) firstWaits() []*operation { return w.waits[:min(len(w.waits), shownWaits)] }

// commandID returns the ID that an agent has given to a command, to which the node has added a prefix.
func commandID(inputID string) string { return inputID[strings.LastIndexByte(inputID, '/')+1:] }

func (c *Console) readTimers(ctx context.Context, d *query.RunDetail) (map[string]*query.InputInfo, error) {
	inputs, _, err := query.Inputs(ctx, c.Node.Store,
		query.InputFilter{Tenant: d.Tenant, Run: d.Run, States: query.InputStates[:query.LiveStates], Limit: searchedInputs})

	timers := map[string]*query.InputInfo{}
	for i := range inputs {
		if inputs[i].Type == "workflow.timer" {
			timers[commandID(inputs[i].ID)] = &inputs[i]
		}
	}
	return timers, err
}

// hasMovedOn reports whether a timer is missing, and a step or a rewind has followed the journal.
func (c *Console) hasMovedOn(ctx context.Context, w *workflow) (bool, error) {
	if !slices.ContainsFunc(w.firstWaits(), func(op *operation) bool { return op.timed && w.timers[op.id] == nil }) {
		return false, nil
	}

	d := w.run
	head, err := query.Steps(ctx, c.Node.Store, d.Tenant, d.Run, 0, 1)
	return len(head) == 0 || head[0].Step != d.Step || head[0].Branch != w.lineage.owner(d.Step), err
}

// readCalls reads the calls of some operations, unless retention has deleted them. The journal lacks their arguments.
func (c *Console) readCalls(ctx context.Context, w *workflow, shown []*operation) (map[string]*query.CallInfo, error) {
	found, read := map[string]*query.CallInfo{}, map[int64]bool{}
	for _, op := range shown {
		step := op.started.Step
		if op.kind != "call" || read[step] {
			continue
		}

		calls, err := query.CallsOfStep(ctx, c.Node.Store, w.lineage.owner(step), step)
		if err != nil {
			return nil, err
		}
		read[step] = true
		for i := range calls {
			found[calls[i].CallID] = &calls[i]
		}
	}
	return found, nil
}

// readQuestions describes where each unanswered question has gone, and how far it has got.
func (c *Console) readQuestions(ctx context.Context, w *workflow) (map[string]g.Node, error) {
	found, read := map[string]g.Node{}, map[int64]bool{}
	for _, op := range w.firstWaits() {
		n := op.started.Step
		if op.kind != "ask" || read[n] {
			continue
		}

		s, err := query.EffectsOf(ctx, c.Node.Store, w.lineage.owner(n), n)
		if err != nil && !errors.Is(err, executor.ErrNotFound) { // retention may have deleted the step
			return nil, err
		}
		read[n] = true

		for i := range s.Commands {
			found[commandID(s.Commands[i].ID)] = questionProgress(&s.Commands[i])
		}
		for _, sent := range s.Records {
			found[commandID(sent.InputID)] = g.Group{text("The question to run " + sent.Run + " is "), badge(sent.State)}
		}
	}
	return found, nil
}

func questionProgress(in *query.InputInfo) g.Node {
	run := knownRunLabel(in.Tenant, in.Run, in.OriginalName)
	if in.RunStatus != "" { // otherwise the run is on another node, or has not started
		run = runLink(in.Tenant, in.Run)
	}
	return g.Group{
		g.Text("The "), link(inputURL(in.Row), "question"), g.Text(" to run "), run,
		g.Text(" is "), badge(in.State), text(" " + record.Shorten(in.Reason, 300)),
	}
}

// summary shows what the workflow waits for, or how it has ended.
func (w *workflow) summary() g.Node {
	switch {
	case w.Outcome != nil && w.Outcome.Error != nil:
		return card("awaited", "Failure", padded(codeBlock(text(record.Shorten(*w.Outcome.Error, previewBytes)))), w.unread())
	case w.Outcome != nil:
		return card("awaited", "Result", padded(jsonBlock(w.Outcome.Result, previewBytes)), w.unread())
	case hasEnded(w.run):
		return nil
	}

	waits := g.Map(w.firstWaits(), w.wait)
	switch more := len(w.waits) - shownWaits; {
	case more > 0:
		waits = append(waits, h.Li(muted(g.Text(plural(int64(more), "more operation")))))
	case slices.Equal(w.Waiting, []string{"start"}):
		waits = g.Group{w.wait(&operation{id: "start", kind: "receive", name: "start"})}
	case len(waits) == 0:
		waits = g.Group{h.Li(g.Text("Its next step, which starts the workflow again."))}
	}
	return card("awaited", "Waiting for", h.Ul(h.Class("operations"), waits), w.unread())
}

// wait explains one operation that has not finished, and links to the action that ends it.
func (w *workflow) wait(op *operation) g.Node {
	name := code(record.Shorten(op.name, 200))
	subject := name
	var status, detail, action g.Node

	switch op.kind {
	case "receive":
		subject = g.Group{g.Text("An input of the type "), name}
		action = linkButton(withQuery("/send",
			"tenant", w.run.Tenant, "agent", w.run.Agent, "run", w.run.Run, "type", op.name), "Send it…")
	case "sleep":
		subject = g.Text("The end of a sleep")
	case "ask":
		agent, inputType, _ := strings.Cut(op.name, " ")
		subject = g.Group{g.Text("The answer of "), code(agent), g.Text(" to "), code(record.Shorten(inputType, 200))}
		detail = w.questions["ask:"+op.id]
	case "run":
		subject = g.Group{g.Text("The result of the function "), g.If(op.name != "", name)}
	case "resume":
		subject = g.Group{g.Text("An operator to resume the run, which retries the compensation "), name}
	case "call":
		subject = g.Group{g.Text("The " + cmp.Or(when(op.undo, "compensation "), "call ")), name}
		if call := w.calls[op.id]; call != nil {
			status, detail = callBadge(call), text(callProgress(call))
			action = linkButton(withQuery(pathOf("calls", call.ID), "back", runURL(call.Tenant, call.Run)), "Show the call")
		}
	}

	return h.Li(h.ID("awaited-"+op.id),
		h.Div(h.Strong(h.Class("grow"), subject), status, action),
		h.P(w.period(op)), g.If(detail != nil, h.P(detail)))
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
func (w *workflow) period(op *operation) g.Node {
	if op.started == nil {
		return g.Text("The workflow has not started.")
	}

	since := g.Group{g.Text("Since "), timestamp(op.started.Now.UnixMicro()), g.Text(". ")}
	verb := cmp.Or(when(op.kind == "sleep", "Ends "), "Times out ")
	switch timer := w.timers[op.id]; {
	case timer != nil:
		return append(since, g.Text(verb), relativeTime(timer.DueUS), g.Text(", at "), timestamp(timer.DueUS), g.Text("."))
	case op.timed && w.outdated:
	case op.timed:
		return append(since, g.Textf("Its timer was dropped, or is not among the run's first %d inputs.", searchedInputs))
	case op.kind == "receive" || op.kind == "ask":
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
func (w *workflow) operation(op *operation) g.Node {
	kind := cmp.Or(when(op.undo && op.kind == "call", "undo"), record.Shorten(op.kind, 20))
	name, status := text(record.Shorten(op.name, 200)), record.Shorten(op.status, 20)

	var arguments g.Node
	if call := w.calls[op.id]; call != nil {
		name, arguments = link(pathOf("calls", call.ID), call.Tool), h.P(code(inlineJSON(call.Args, inlineBytes)))
		if status == opWaiting && !call.Finished() {
			status = call.Status
		}
	}

	return h.Li(h.ID("operation-"+op.id),
		h.Div(h.Span(h.Class("grow"), text(kind+" "), h.Strong(name)), badge(status),
			h.A(h.Class("muted small"), h.Href(w.stepURL(op.started)), timestamp(op.started.Now.UnixMicro()))),
		arguments, w.result(op))
}

func (w *workflow) result(op *operation) g.Node {
	e := op.result
	if e == nil {
		return nil
	}

	var value g.Node
	switch {
	case e.Error != "":
		value = text(record.Shorten(e.Error, 300) + " ")
	case len(e.Data) > 0 && string(e.Data) != "null":
		value = g.Group{g.If(e != op.started, g.Text("→ ")), code(inlineJSON(e.Data, inlineBytes)), g.Text(" ")}
	}

	waited := "after " + duration(max(e.Now.Sub(op.started.Now), 0)) // an input may precede its receive
	return h.P(value, g.If(e != op.started, link(w.stepURL(e), waited)))
}

func (w *workflow) stepURL(e *journalEntry) string { return stepURL(w.run, w.run.Branch, e.Step) }

// journalChange replaces the state change of a workflow's step, which would only repeat its input as an entry. It returns
// nil for any other step.
func journalChange(state []byte) g.Node {
	var j struct {
		Version int       `json:"postrider_journal"`
		Waiting []string  `json:"waiting"`
		Outcome *struct{} `json:"outcome"`
	}
	if !isJournal(state) || json.Unmarshal(state, &j) != nil || j.Version != 1 || j.Waiting == nil && j.Outcome == nil {
		return nil
	}

	waits := cmp.Or(record.Shorten(strings.Join(j.Waiting, ", "), 500), "Nothing: the workflow has ended.")
	return h.Div(h.H3(g.Text("Then waiting for")), h.P(text(waits)))
}
