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

// setback is a failure that an event of the SDK reports, or the end of one.
type setback struct {
	cause retry.Cause
	log   string // the message
	over  bool
}

// setbackOf returns a setback without a text for any other record.
func setbackOf(a *attempt, r *record.Record) setback {
	if !a.traits.workflow {
		return deviceSetback(a.claim, r)
	}
	cause := retry.Cause{Subject: "agent " + a.claim.agent, Text: withoutValues(workflowSetback(r))}
	return setback{cause: cause, log: "workflow did not succeed"}
}

// deviceSetback reads the notices of app.devices. They name their agent, unlike an app's own events of these types.
func deviceSetback(c *claim, r *record.Record) setback {
	var data struct{ Devices, Reason string }
	notice, ok := strings.CutPrefix(r.Type, "device.")
	if !ok || r.Kind != record.Event || json.Unmarshal(r.Data, &data) != nil || data.Devices != c.agent {
		return setback{}
	}

	// An app declares its devices, so they are a fixed set of subjects.
	s := setback{log: "device did not follow", over: notice == "confirmed"}
	s.cause.Subject = "device " + cmp.Or(c.originalName, c.name)
	switch {
	case notice == "unconfirmed", s.over:
		s.cause.Text = "no confirmation"
	case notice == "hold_missed" && slices.Contains([]string{"late", "unconfirmed", "unknown_value"}, data.Reason):
		s.cause.Text = "a hold did not take effect: " + data.Reason
	}
	return s
}

// workflowSetback describes an event of the SDK that reports a failure which would otherwise have waited for an operator.
// For any other record it returns "".
func workflowSetback(r *record.Record) string {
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
func (e *Executor) planSetbacks(a *attempt, plan *stepPlan) {
	var reports []record.Record
	for i, r := range plan.records {
		s := setbackOf(a, &plan.records[i])
		if s.cause.Text == "" || slices.Contains(plan.setbacks, s) {
			continue
		}

		if plan.setbacks = append(plan.setbacks, s); s.over {
			continue
		}
		if count, report := e.failures.Peek(s.cause, fmt.Sprint(a.claim.fence())); report {
			r.Type, r.Subject = record.TypeAgentFailure, ""
			r.Data, _ = json.Marshal(map[string]any{"cause": s.cause.Text, "count": count}) // both always marshal
			reports = append(reports, r)
		}
	}
	plan.records = slices.Insert(plan.records, 0, reports...) // the end of the run stays last
}

// announceSetbacks counts and logs the setbacks of a committed step.
func (e *Executor) announceSetbacks(c *claim, plan *stepPlan) {
	for _, s := range plan.setbacks {
		if s.over {
			e.failures.Resolve(s.cause)
		} else if count, report := e.failures.Add(s.cause, fmt.Sprint(c.fence())); report {
			e.stepLog(c).Warn(s.log, "cause", s.cause.Text, "count", count) //nolint:sloglint // one of two constants
		}
	}
}
