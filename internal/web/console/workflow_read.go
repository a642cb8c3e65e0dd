package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"

	g "maragu.dev/gomponents"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/record/journal"
)

const (
	operationsPerPage = 30
	shownWaits        = 10
	searchedInputs    = ops.SearchedInputs
)

// workflow is the journal of a run, with what the node knows about its operations.
type workflow struct {
	journal.Journal
	run     *query.RunDetail
	lineage ops.Lineage

	operations []*journal.Operation
	waits      []*journal.Operation
	from, to   int // the page shows operations[from:to]

	outdated bool // the run has changed since the journal was read, which explains a missing timer

	queued, refused map[string]*query.InputInfo // the first live input and the last dead letter of each type

	// These are indexed by the IDs of operations.
	timers    map[string]*query.InputInfo
	calls     map[string]*query.CallInfo
	questions map[string]g.Node
}

// readWorkflow returns nil if the run's state is not a journal.
func (c *Console) readWorkflow(ctx context.Context, r *http.Request, d *query.RunDetail) (_ *workflow, err error) {
	j, ok := journal.Parse(d.State)
	if !ok {
		return nil, nil
	}

	w := &workflow{Journal: j, run: d}
	if w.lineage, err = ops.LineageOf(d, d.Branch); err != nil {
		return nil, err
	}
	if err := c.readInbox(ctx, w); err != nil {
		return nil, err
	}

	w.operations = w.Operations(slices.Sorted(maps.Keys(w.timers)), hasEnded(w.run))
	for _, op := range w.operations {
		if op.Status == journal.Waiting {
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

	shown := slices.Concat(w.operations[w.from:w.to], w.firstWaits())
	if w.calls, err = ops.CallsOf(ctx, c.Node.Store, w.lineage, shown); err != nil {
		return nil, err
	}
	w.questions, err = c.readQuestions(ctx, w)
	return w, err
}

func (w *workflow) firstWaits() []*journal.Operation { return w.waits[:min(len(w.waits), shownWaits)] }

// readInbox finds the workflow's timers, and the inputs that have arrived but are not in its journal.
func (c *Console) readInbox(ctx context.Context, w *workflow) error {
	w.timers, w.queued, w.refused = map[string]*query.InputInfo{}, map[string]*query.InputInfo{}, map[string]*query.InputInfo{}

	// Dead letters are read separately, so that many of them cannot hide a timer.
	for _, states := range [][]string{query.InputStates[:query.LiveStates], {query.InputDead}} {
		filter := query.InputFilter{Tenant: w.run.Tenant, Run: w.run.Run, States: states, Limit: searchedInputs}
		inputs, _, err := query.Inputs(ctx, c.Node.Store, filter)
		if err != nil {
			return err
		}

		for i := range inputs {
			switch in := &inputs[i]; {
			case in.State == query.InputDead:
				w.refused[in.Type] = in
			case in.Type == journal.TypeTimer:
				w.timers[ops.CommandID(in.ID)] = in
			case w.queued[in.Type] == nil:
				w.queued[in.Type] = in
			}
		}
	}
	return nil
}

// hasMovedOn reports whether a timer is missing, and a step or a rewind has followed the journal.
func (c *Console) hasMovedOn(ctx context.Context, w *workflow) (bool, error) {
	if !slices.ContainsFunc(w.firstWaits(), func(op *journal.Operation) bool { return op.Timed && w.timers[op.ID] == nil }) {
		return false, nil
	}

	d := w.run
	head, err := query.Steps(ctx, c.Node.Store, d.Tenant, d.Run, 0, 1)
	return len(head) == 0 || head[0].Step != d.Step || head[0].Branch != w.lineage.Owner(d.Step), err
}

// readQuestions describes where each unanswered question has gone, and how far it has got.
func (c *Console) readQuestions(ctx context.Context, w *workflow) (map[string]g.Node, error) {
	found, read := map[string]g.Node{}, map[int64]bool{}
	for _, op := range w.firstWaits() {
		n := op.Started.Step
		if op.Kind != "ask" || read[n] {
			continue
		}

		s, err := query.EffectsOf(ctx, c.Node.Store, w.lineage.Owner(n), n)
		if err != nil && !errors.Is(err, executor.ErrNotFound) { // retention may have deleted the step
			return nil, err
		}
		read[n] = true

		for i := range s.Commands {
			found[ops.CommandID(s.Commands[i].ID)] = questionProgress(&s.Commands[i])
		}
		for _, sent := range s.Records {
			found[ops.CommandID(sent.InputID)] = g.Group{text("Question for run " + sent.Run + ": "), badge(sent.State)}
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
		link(inputURL(in.Row), "Question"), g.Text(" for run "), run, g.Text(": "),
		badge(in.State), text(" " + record.Shorten(in.Reason, 300)),
	}
}
