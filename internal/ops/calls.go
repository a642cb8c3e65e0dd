package ops

import (
	"strings"

	"context"
	"errors"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// CallError splits the error of a call. For an unknown outcome, the lines after the first are a traceback.
func CallError(c *query.CallInfo) (summary, detail string) {
	if c.Finished() && c.Outcome != query.CallUncertain {
		return c.Error, ""
	}
	summary, detail, _ = strings.Cut(c.Error, "\n")
	return summary, detail
}

// Call returns a call as calls ls and calls show print it.
func Call(c *query.CallInfo) []byte {
	return runObject(c.OriginalName, "id", c.ID, "tenant", c.Tenant, "run", c.Run, "agent", c.Agent,
		"branch", c.Branch, "step", c.Step, "call_id", c.CallID,
		"tool", c.Tool, "args", Raw(c.Args), "status", c.Status, "outcome", c.Outcome, "result", rawOrNull(c.Result), "error", c.Error,
		"attempts", c.Attempts, "approved", c.Approved, "undone", c.Undone, "replayed", c.Replayed, "waits_for", c.WaitsFor,
		"correlation", c.Correlation, "created_at", timestampOrNull(c.CreatedUS), "updated_at", timestampOrNull(c.UpdatedUS),
		"parallel", c.Parallel, "held", c.Held, "expires_at", timestampOrNull(c.ExpiresUS), "stopped", c.Stopped,
		"structured", rawOrNull(c.Structured), "version", c.Version(), "replaceable", c.Replaceable)
}

// ReadResults adds the results to calls from query.Calls. A call that retention has deleted in the meantime gets none.
func ReadResults(ctx context.Context, store *sqlite.Store, calls []query.CallInfo) error {
	for i := range calls {
		if calls[i].Status != query.CallDone {
			continue
		}
		full, err := query.ReadCall(ctx, store, calls[i].ID)
		if err != nil && !errors.Is(err, executor.ErrNotFound) {
			return err
		}
		calls[i].Result, calls[i].Structured = full.Result, full.Structured
	}
	return nil
}

var unfinishedStatuses = []string{query.CallPending, query.CallAwaitingApproval, query.CallStarted, query.CallUncertain}

// ShownCalls is the maximum number of calls that are shown with a run or a step.
const ShownCalls = 50

// UnfinishedCalls reads a run's oldest unfinished calls. It reads one more than is shown, to tell whether there are more.
// A call that must be resolved again counts as unfinished, and comes first.
func UnfinishedCalls(ctx context.Context, store *sqlite.Store, tenant, run string) ([]query.CallInfo, error) {
	replaceable, err := query.ReplaceableCalls(ctx, store, tenant, run)
	if err != nil {
		return nil, err
	}

	calls, err := query.Calls(ctx, store, query.CallFilter{Tenant: tenant, Run: run, Statuses: unfinishedStatuses, Limit: ShownCalls + 1})
	return append(replaceable, calls...), err
}

// callPairs returns the JSON fields for the calls of a run or a step, as arguments for Object. It returns nil for no calls.
func callPairs(calls []query.CallInfo) []any {
	if len(calls) == 0 {
		return nil
	}
	var values [][]byte
	for i := range calls[:min(len(calls), ShownCalls)] {
		values = append(values, Call(&calls[i]))
	}
	return []any{"calls", Array(values), "more_calls", len(calls) > ShownCalls}
}
