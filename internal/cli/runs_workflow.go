package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// workflowFields returns a workflow's progress, waits, unread inputs and outcome, as pairs for runs show. It returns
// nothing if the state is not a journal of a known version.
func workflowFields(state []byte, withoutWaits bool) (pairs []string) {
	j, ok := journal.Summarize(state)
	if !ok {
		return nil
	}
	if withoutWaits { // the journal does not show runs cancel --force, or the wait for a place
		j.Waiting = nil
	}

	var unread []string
	for _, name := range slices.Sorted(maps.Keys(j.Unread)) {
		unread = append(unread, fmt.Sprintf("%s (%d)", name, j.Unread[name]))
	}

	add := func(name, value string) {
		if value != "" {
			pairs = append(pairs, name, record.Shorten(value, 1000))
		}
	}
	add("progress", string(j.Progress))
	add("waiting", strings.Join(j.Waiting, ", "))
	add("unread", strings.Join(unread, ", "))
	add("result", string(j.Outcome.Result))
	add("failure", j.Outcome.Error)
	add("last exception", lastException(state))
	return pairs
}

// lastException returns the text of the latest exception that the journal keeps because it is neither published nor logged.
func lastException(state []byte) (text string) {
	var s struct{ Journal []struct{ Exception string } }
	_ = json.Unmarshal(state, &s) // Summarize has accepted the JSON
	for _, e := range s.Journal {
		text = cmp.Or(e.Exception, text)
	}
	return text
}

// undoSteps is the number of a workflow's newest steps that undoFields reads. The undo list is performed last.
const undoSteps = 200

// undoLabels has the labels of the events which report that an action may still be in effect.
var undoLabels = map[string]string{
	journal.TypeUndoFailed: "undo failed", journal.TypeUndoSkipped: "undo skipped", journal.TypeNotUndone: "not undone",
}

// undoFields returns a pair for each action that a workflow has not undone. An error is a pair too, so that runs show
// still prints the rest.
func undoFields(ctx context.Context, store *sqlite.Store, d *ops.RunDetail) (pairs []string) {
	if _, ok := journal.Summarize(d.State); !ok {
		return nil
	}
	links, err := query.Chain(ctx, store, d.Tenant, d.Run, undoSteps)
	if err != nil {
		return []string{"undo", "unknown: " + err.Error()}
	}

	reportsUndo := func(r query.RecordInfo) bool { return undoLabels[r.Type] != "" }
	for _, link := range links {
		if !slices.ContainsFunc(link.Records, reportsUndo) {
			continue
		}
		step, err := query.EffectsOf(ctx, store, link.Branch, link.Step)
		if err != nil {
			return append(pairs, "undo", "incomplete: "+err.Error())
		}

		for _, r := range step.Records {
			var data struct{ Operation, Status string }
			if !reportsUndo(r) || json.Unmarshal(r.Data, &data) != nil {
				continue
			}
			if data.Status != "" {
				data.Operation += " (" + data.Status + ")"
			}
			pairs = append(pairs, undoLabels[r.Type], record.Shorten(data.Operation, 1000))
		}
	}
	return pairs
}

// shownOperations is the number of a workflow's newest operations that runs show prints.
const shownOperations = 30

// printOperations prints a workflow's operations, oldest first, so that they read like its code.
func (a *app) printOperations(ctx context.Context, store *sqlite.Store, d *query.RunDetail, j *journal.Journal) error {
	if j.Empty() {
		return nil
	}

	queued, err := ops.QueuedInputs(ctx, store, d.Tenant, d.Run)
	if err != nil {
		return err
	}
	var timers []string
	for i := range queued {
		if queued[i].Type == journal.TypeTimer {
			timers = append(timers, ops.CommandID(queued[i].ID))
		}
	}

	operations := j.Operations(timers, d.Status == "done" || d.Status == "failed")
	if len(operations) == 0 {
		return nil
	}
	var rows [][]string
	operations, omitted := newestOperations(operations)
	if omitted > 0 {
		rows = append(rows, []string{"", fmt.Sprintf("%d omitted", omitted), "", "", "", ""})
	}

	lineage, err := ops.LineageOf(d, d.Branch)
	if err != nil {
		return err
	}
	calls, err := ops.CallsOf(ctx, store, lineage, operations)
	if err != nil {
		return err
	}

	for _, op := range operations {
		rows = append(rows, operationRow(op, calls[op.ID]))
	}
	return cmp.Or(a.blank(), a.table([]string{"STEP", "OPERATION", "NAME", "ARGUMENTS", "STATUS", "RESULT"}, rows))
}

// newestOperations returns the newest operations, and up to as many earlier ones that still wait.
func newestOperations(all []*journal.Operation) (shown []*journal.Operation, omitted int) {
	first := max(len(all)-shownOperations, 0)
	for _, op := range all[:first] {
		if op.Status == journal.Waiting && len(shown) < shownOperations {
			shown = append(shown, op)
		}
	}
	return append(shown, all[first:]...), first - len(shown)
}

// operationRow takes the operation's call, or nil.
func operationRow(op *journal.Operation, call *query.CallInfo) []string {
	kind, name, status := op.Kind, op.Name, op.Status
	if op.Undo && kind == "call" {
		kind = "undo"
	}
	if kind == "select" {
		name = strings.Join(op.Types, ", ")
	}

	var arguments, result string
	if call != nil {
		arguments = string(call.Args)
		if status == journal.Waiting && !call.Finished() {
			status = call.Status
		}
	}

	if e := op.Result; e != nil {
		result = cmp.Or(e.Error, string(e.Data))
		switch {
		case kind == journal.Start:
			arguments, result = result, ""
		case kind == "select" && e.Type != "":
			result = e.Type + " " + result
		}
	}

	return []string{number(op.Started.Step), record.Shorten(kind, 20), record.Shorten(name, 60),
		record.Shorten(arguments, 60), record.Shorten(status, 20), record.Shorten(result, 120)}
}
