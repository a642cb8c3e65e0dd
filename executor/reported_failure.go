package executor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/retry"
)

// reportedFailure is a failure that an event of the SDK reports, or the end of one.
type reportedFailure struct {
	cause    retry.Cause
	log      string // the log message
	resolved bool
}

// reportedFailureOf returns the failure that r reports. Its cause has no text if r reports none.
func reportedFailureOf(a *attempt, r *record.Record) reportedFailure {
	if !a.traits.workflow {
		return deviceFailure(a.claim, r)
	}
	cause := retry.Cause{Subject: "agent " + a.claim.agent, Text: withoutValues(workflowFailure(r))}
	return reportedFailure{cause: cause, log: "workflow did not succeed"}
}

// unintendedMisses are the reasons for a missed hold that nobody has chosen.
var unintendedMisses = []string{"late", "restored", "unconfirmed", "unknown_value"}

// deviceFailure reads the notices of app.devices. They name their agent, unlike an app's own events of these types.
func deviceFailure(c *claim, r *record.Record) reportedFailure {
	notice, ok := strings.CutPrefix(r.Type, "device.")
	if !ok || r.Kind != record.Event {
		return reportedFailure{}
	}

	var data struct{ Devices, Reason string }
	if json.Unmarshal(r.Data, &data) != nil || data.Devices != c.agent {
		return reportedFailure{}
	}

	// An app declares its devices, so they are a fixed set of subjects.
	f := reportedFailure{log: "device did not follow", resolved: notice == "confirmed"}
	f.cause.Subject = "device " + cmp.Or(c.originalName, c.name)
	switch {
	case notice == "unconfirmed", f.resolved:
		f.cause.Text = "no confirmation"
	case notice == "hold_missed" && slices.Contains(unintendedMisses, data.Reason):
		f.cause.Text = "a hold did not take effect: " + data.Reason
	}
	return f
}

// workflowFailure describes an event of the SDK that reports a failure which would otherwise have waited for an
// operator. For any other record it returns "".
func workflowFailure(r *record.Record) string {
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

// planReportedFailures notes the failures that a step reports, which count once it commits. It adds a
// postrider.agent.failure event for each one that is due to be reported.
func (e *Executor) planReportedFailures(a *attempt, plan *stepPlan) {
	var reports []record.Record
	for i, r := range plan.records {
		f := reportedFailureOf(a, &plan.records[i])
		if f.cause.Text == "" || slices.Contains(plan.reported, f) {
			continue
		}

		plan.reported = append(plan.reported, f)
		if f.resolved {
			continue
		}
		if count, report := e.failures.Peek(f.cause, fmt.Sprint(a.claim.fence())); report {
			r.Type = record.TypeAgentFailure
			r.Subject = ""
			r.Data, _ = json.Marshal(map[string]any{"cause": f.cause.Text, "count": count}) // both always marshal
			reports = append(reports, r)
		}
	}
	plan.records = slices.Insert(plan.records, 0, reports...) // the end of the run stays last
}

// announceReportedFailures counts and logs the failures that a committed step reports.
func (e *Executor) announceReportedFailures(c *claim, plan *stepPlan) {
	for _, f := range plan.reported {
		if f.resolved {
			e.failures.Resolve(f.cause)
		} else if count, report := e.failures.Add(f.cause, fmt.Sprint(c.fence())); report {
			e.stepLog(c).Warn(f.log, "cause", f.cause.Text, "count", count) //nolint:sloglint // one of two constants
		}
	}
}
