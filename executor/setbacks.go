package executor

import (
	"encoding/json"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/retry"
)

// setback describes an event of the SDK that reports a failure which would otherwise have waited for an operator. For any
// other record it returns "".
func setback(r *record.Record) string {
	var data struct{ Operation, Reason, Cause string }
	if r.Kind != record.Event || json.Unmarshal(r.Data, &data) != nil {
		return ""
	}

	switch {
	case r.Type == journal.TypeAborted:
		return "a workflow was aborted: " + data.Reason
	case r.Type == journal.TypeUndoFailed:
		return "an undo did not succeed: " + data.Operation
	case r.Type == journal.TypeNotUndone:
		return "an action was not undone: " + data.Operation
	case r.Type == journal.TypeCancelUnconfirmed:
		return "the cancellation of a child is unconfirmed"
	case r.Type == journal.TypeFailed && data.Cause == "uncertain":
		return "a workflow has failed after an uncertain call"
	}
	return ""
}

// planSetbacks notes the setbacks in a step, which count as failures once it commits. It adds the events that they are due.
func (e *Executor) planSetbacks(c *claim, plan *stepPlan) {
	var reports []record.Record
	for _, r := range plan.records {
		cause := retry.Cause{Subject: "agent " + c.agent, Text: withoutValues(setback(&r))}
		if cause.Text == "" || slices.Contains(plan.setbacks, cause) {
			continue
		}

		plan.setbacks = append(plan.setbacks, cause)
		if count, report := e.failures.Peek(cause, fmt.Sprint(c.fence())); report {
			r.Type, r.Subject = record.TypeAgentFailure, ""
			r.Data, _ = json.Marshal(map[string]any{"cause": cause.Text, "count": count}) // both always marshal
			reports = append(reports, r)
		}
	}
	plan.records = append(reports, plan.records...) // the end of the run stays last
}

// announceSetbacks counts and logs the setbacks of a committed step.
func (e *Executor) announceSetbacks(c *claim, plan *stepPlan) {
	for _, cause := range plan.setbacks {
		if count, report := e.failures.Add(cause, fmt.Sprint(c.fence())); report {
			e.stepLog(c).Warn("workflow did not succeed", "cause", cause.Text, "count", count)
		}
	}
}
