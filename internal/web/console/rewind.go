package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite/idempotency"
	"postrider/outbox"
)

func rewindURL(d *query.RunDetail, to int64) string {
	return withQuery(runURL(d.Tenant, d.Run)+"/rewind", "to", decimal(to))
}

// rewindOf reads the parameters that the dry run and the rewind share.
func rewindOf(r *http.Request) (w ops.Rewind, err error) {
	if field(r, "to") == "" {
		return w, invalid("to", "the step to rewind to is required")
	}
	w.Tenant, w.Run = runOf(r)
	w.AllInputs = field(r, "inputs") == "all"
	w.To, err = parseNumber("to", field(r, "to"))
	return w, err
}

// rewindPage shows the dry run. Its form carries the position of the run, so it confirms only what the page shows.
func (c *Console) rewindPage(ctx context.Context, r *http.Request) (view, error) {
	w, err := rewindOf(r)
	if err != nil {
		return view{}, err
	}
	w.DryRun = true
	out, err := w.Do(ctx, c.Node.Store)
	if err != nil {
		return view{}, err
	}
	pending, oldestDueUS, err := query.ReadQueue(ctx, c.Node.Store, w.Tenant, w.Run)
	if err != nil {
		return view{}, err
	}

	dev, err := c.findDevice(ctx, w.Tenant, w.Run)
	if err != nil {
		return view{}, err
	}
	isDevice := dev != nil && dev.ownsRun() // it must not get an old hold again

	here, run := currentURL(r), runURL(w.Tenant, w.Run)
	title := fmt.Sprintf("Rewind to step %d", w.To)
	redelivery := g.Group{g.Text("The inputs that these steps consumed from outside are not delivered again. "),
		g.If(!isDevice, link(withQuery(here, "inputs", "all"), "Redeliver them"))}
	if w.AllInputs {
		redelivery = g.Group{g.Text("The inputs that these steps consumed from outside are delivered again. "),
			h.Strong(g.Text("Their steps will send their messages and commands, and make their calls, a second time. ")), link(withQuery(here, "inputs", ""), "Do not redeliver them")}
	}
	count := func(name string, n int64) g.Node { return fact(true, name, g.Text(quantity(n))) }
	return view{title: title, section: "/runs", static: true, body: g.Group{
		pageHeader(g.Text(title), g.Group{g.Text("Run "), runLink(w.Tenant, w.Run), g.Text(". This is a dry run: nothing has changed yet.")}),
		g.If(out.Resumes, notice("warn", h.P(g.Text("The run is paused, and the rewind resumes it. It has "),
			queueSummary(pending, oldestDueUS), g.Text(".")))),
		g.If(out.Paused, notice("warn", h.P(g.Text("The rewind leaves the run paused, because it could repeat the calls that cannot be undone. "+
			"Check them before you resume it.")))),
		g.If(out.Warning != "", notice("warn", h.P(text(capitalize(out.Warning)+".")))),
		card("dry-run", "What the rewind does", padded(
			h.Dl(h.Class("facts figures"), count("Steps abandoned", out.Abandoned), count("Records withheld", out.Withheld), count("Records already shipped", out.Shipped),
				count("Inputs pending again", out.Restored), count("Inputs removed", out.Removed), count("Calls cancelled", out.CancelledCalls)),
			h.P(g.Text("The run continues on a new branch, and folds retract the events of the abandoned steps. "),
				g.If(out.Possibly > 0, g.Textf("Up to %s that would be withheld may be in flight already. ", plural(out.Possibly, "record"))), redelivery))),
		rewindTable("sent", "Already sent: cannot be recalled", columns{"Record", "#LSN", "Destination", "Status"}, out.Sent, func(s outbox.Sent) []g.Node {
			return []g.Node{link(withQuery(run, "branch", s.Branch), s.Kind+" "+s.Type), g.Text(decimal(s.LSN)), text(s.Destination), tonedBadge("warn", when(s.Possibly, "possibly ")+"sent")}
		}),
		rewindTable("performed", "Calls: cannot be undone", columns{"Tool", "#Step", "Status"}, out.Calls, func(call admin.PerformedCall) []g.Node {
			return []g.Node{link(pathOf("calls", call.ID), call.Tool), g.Text(decimal(call.Step)), tonedBadge("warn", when(call.Outcome == "", "possibly ")+"performed")}
		}),
		rewindTable("inputs", "Inputs of the abandoned steps", columns{"Input", "Type", "Run", "Outcome"}, out.Inputs, func(in admin.Undone) []g.Node {
			return []g.Node{link(inputURL(in.Row), record.Shorten(in.ID, 80)), text(ops.UndoneType(&in)),
				runLabel(w.Tenant, in.Run), g.Text(inputOutcomes[in.Becomes])}
		}),
		h.Div(h.Class("card"), form(run+"/rewind", "", h.Class("padded stack"),
			hidden("to", decimal(w.To)), hidden("inputs", when(w.AllInputs, "all")), hidden("step", decimal(w.To+out.Abandoned)),
			hidden("branch", out.PreviousBranch),
			reasonInput(), h.Label(h.Class("checkbox"), h.Input(h.Type("checkbox"), h.Name("later_steps")),
				g.Text("Also abandon any steps that the run has taken since this dry run")),
			actions(button(title, "danger"), link(run, "Cancel")))),
	}}, nil
}

var inputOutcomes = map[string]string{
	admin.Stands: "Stays: another run has consumed it", admin.Removed: "Removed", admin.PendingAgain: "Pending again",
	admin.GivenAgain: "Redelivered", admin.LeftConsumed: "Not redelivered",
}

func rewindTable[T any](id, title string, c columns, items []T, cells func(T) []g.Node) g.Node {
	rest := int64(len(items) - pageRows)
	return g.If(len(items) > 0, card(id, title,
		c.table(g.Map(items[:min(len(items), pageRows)], func(item T) g.Node { return c.row("", cells(item)...) })),
		g.If(rest > 0, padded(h.P(muted(g.Textf("And %s more.", quantity(rest))))))))
}

var errRunChanged = fmt.Errorf(
	"%w: the run has changed since this dry run, so it was not rewound; reload the page to see a new one",
	executor.ErrConflict)

func (c *Console) rewind(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	w, err := confirmedRewindOf(r)
	if err != nil {
		return idempotency.Response{}, err
	}

	response, err := applyOnce(ctx, c.Node.Store, key, w.Do, withQuery(runURL(w.Tenant, w.Run), "done", "rewind"))
	if errors.Is(err, executor.ErrConflict) { // the form names no input, so only its expectations can conflict
		return response, errRunChanged
	}
	return response, err
}

// confirmedRewindOf reads the form of rewindPage.
func confirmedRewindOf(r *http.Request) (ops.Rewind, error) {
	w, err := rewindOf(r)
	if err != nil {
		return w, err
	}

	branch := field(r, "branch")
	if field(r, "step") == "" || branch == "" {
		return w, invalid("form", "a rewind must be confirmed on the page of its dry run")
	}

	step, err := parseNumber("step", field(r, "step"))
	if err != nil {
		return w, err
	}

	w.Reason = auditReason(r)
	w.ExpectBranch = &branch
	if field(r, "later_steps") == "" {
		w.ExpectStep = &step
	}
	return w, nil
}
