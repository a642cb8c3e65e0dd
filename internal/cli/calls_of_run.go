package cli

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor/query"
	"postrider/internal/sqlite"
)

var unfinishedStatuses = []string{query.CallPending, query.CallAwaitingApproval, query.CallStarted, query.CallUncertain}

// shownCalls is the maximum number of calls that a command about a run or a step prints.
const shownCalls = 50

// unfinishedCalls reads a run's oldest unfinished calls. It reads one more than is shown, to tell whether there are more.
func unfinishedCalls(ctx context.Context, store *sqlite.Store, tenant, run string) ([]query.CallInfo, error) {
	return query.Calls(ctx, store, query.CallFilter{Tenant: tenant, Run: run, Statuses: unfinishedStatuses, Limit: shownCalls + 1})
}

// callPairs returns the JSON fields for the calls of a run or a step, as arguments for object. It returns nil for no calls.
func callPairs(calls []query.CallInfo) []any {
	if len(calls) == 0 {
		return nil
	}
	var values [][]byte
	for i := range calls[:min(len(calls), shownCalls)] {
		values = append(values, callJSON(&calls[i]))
	}
	return []any{"calls", array(values), "more_calls", len(calls) > shownCalls}
}

// printCallTable prints a blank line and the calls of a run or a step, with title above the IDs. It prints nothing for no calls.
func (a *app) printCallTable(title string, calls []query.CallInfo) error {
	if len(calls) == 0 {
		return nil
	}
	var rows [][]string
	for i := range calls[:min(len(calls), shownCalls)] {
		c := &calls[i]
		rows = append(rows, []string{c.ID, number(c.Step), c.Tool, c.Status, truncate(string(c.Args), 60), callNote(c)})
	}
	if err := errors.Join(a.blank(), a.table([]string{title, "STEP", "TOOL", "STATUS", "ARGS", "NOTE"}, rows)); err != nil || len(calls) <= shownCalls {
		return err
	}
	_, err := fmt.Fprintf(a.Stdout, "and more; use postrider calls ls --run %s to list them all\n", calls[0].Run)
	return err
}
