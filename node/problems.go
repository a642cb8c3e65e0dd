package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"postrider/executor"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/web/httpapi"
	"postrider/relay"
)

const (
	sampleInterval = 4 * time.Second // time between two runs of the readiness checks
	// Some checks take longer with more waiting work. The interval then grows by this multiple of their duration.
	samplePauseFactor = 50
	maxSamplePause    = 30 * time.Second
)

// publicDetails lists the checks whose details may be published, because no agent, tool or device has written any part of
// them. Other nodes can read a node's state, so it must not name runs either.
var publicDetails = []string{"store", "inputs", "disk", "executor", "retention", "admin_tokens"}

// summaries replace the details of the other checks.
var summaries = map[string]string{
	"agents":        "an agent's service or app is unavailable, or a reload has failed",
	"backup":        "the last backup has failed",
	"blocked":       "a failed step or call holds up a timer or a later call",
	"calls":         "tool calls cannot be performed",
	"damage":        "the database is damaged or unreadable",
	"data_loss":     "the database was lost, and the node has started with an empty one",
	"device":        "messages to or from the device broker are held up",
	"device_status": "the device status is not published",
	"failures":      "steps or calls of an unattended agent have failed recently, or a device does not confirm or is not watched",
	"inbound":       "MQTT messages are not received or not stored",
	"lag":           "an input has been due for over a minute, or waits behind steps that time out",
	"relay":         "the relay has stalled, or failed for a local reason",
	"stranded":      "an app cannot continue an unfinished run",
}

// problemsOf returns what folds are told about the results of the readiness checks. It leaves out outages of the uplink and
// of folds: a fold sees those itself, and their reports would arrive only after they have ended.
func problemsOf(checks []httpapi.CheckResult) (problems []control.Problem) {
	uplinkDown := slices.ContainsFunc(checks, func(c httpapi.CheckResult) bool {
		return c.Name == "relay" && c.Status == control.Degraded
	})

	for _, c := range checks {
		switch {
		case control.Severity(c.Status) == 0, c.Name == "delivery", c.Name == "fold":
			continue
		case uplinkDown && slices.Contains([]string{"relay", "inbound", "device_status"}, c.Name):
			continue
		case c.Status == control.Failing && decidesIntake(c.Name):
			c.Status = control.Refusing
		}
		problems = append(problems, control.Problem{Check: c.Name, Status: c.Status, Reason: publicReason(c)})
	}
	return problems
}

// decidesIntake reports whether the node accepts no inputs while a check fails.
func decidesIntake(check string) bool { return check == "store" || check == "inputs" }

func publicReason(c httpapi.CheckResult) string {
	if c.Detail == httpapi.TimedOut {
		return c.Detail + "; the disk may be hung or overloaded"
	}
	if slices.Contains(publicDetails, c.Name) {
		return c.Detail
	}
	return cmp.Or(summaries[c.Name], "the check does not pass") + " (" + setup.Cause(c.Detail) + ")"
}

// watchProblems runs the checks until ctx ends, and calls report with the problems that folds should currently see. others
// returns the problems of another process, and may be nil.
func watchProblems(
	ctx context.Context, checks []httpapi.Check,
	others func(context.Context) []control.Problem, report func([]control.Problem),
) error {
	readiness, wait := httpapi.NewReadiness(ctx, checks)
	defer wait()

	var filter problemFilter
	for {
		start := time.Now()
		problems := problemsOf(readiness(ctx).Checks)
		if others != nil && !slices.ContainsFunc(problems, func(p control.Problem) bool { return p.Check == "store" }) {
			problems = append(problems, others(ctx)...) // reads the database, so it could hang while that fails
		}
		if ctx.Err() != nil { // checks fail during shutdown
			return nil
		}
		report(filter.update(start, problems))

		pause := min(samplePauseFactor*time.Since(start), maxSamplePause).Truncate(sampleInterval)
		if !retry.Sleep(ctx, pause+retry.UntilTick(sampleInterval)) {
			return nil
		}
	}
}

// reportProblems passes the node's problems to its relay. A separate relay reads them from the node's stored report.
func (n *Node) reportProblems(ctx context.Context) error {
	if n.relay != nil {
		return watchProblems(ctx, n.http.checks, nil, n.relay.ReportProblems)
	}

	for retry.Sleep(ctx, retry.UntilTick(sampleInterval)) {
		if stored, err := setup.ReadRelay(ctx, n.db.store); err == nil && stored.Running {
			return watchProblems(ctx, n.http.checks, nil, func(problems []control.Problem) {
				// The relay runs these checks itself, because they fail when a report cannot be stored.
				n.problems.Store(new(slices.DeleteFunc(slices.Clone(problems), func(p control.Problem) bool {
					return decidesIntake(p.Check)
				})))
			})
		}
	}
	return nil
}

// reportSeparately passes the problems of a separate relay and those of its node to that relay.
func reportSeparately(ctx context.Context, store *Store, checks []httpapi.Check, r *relay.Relay) error {
	checks = append(slices.Clone(checks), httpapi.Check{Name: "inputs", Run: inputsCheck(store)})

	return watchProblems(ctx, checks, func(ctx context.Context) []control.Problem {
		ctx, cancel := context.WithTimeout(ctx, sampleInterval)
		defer cancel()

		node, _ := setup.ReadNode(ctx, store) // the check "store" covers an unreadable database
		switch {
		case node.Current:
			return node.Report.Problems
		case node.Found && !node.Running:
			return []control.Problem{{Check: "executor", Status: control.Failing, Reason: "only the relay is running"}}
		}
		return nil
	}, r.ReportProblems)
}

// inputsCheck returns the readiness check for the limits at which the node refuses inputs.
func inputsCheck(store *Store) func(context.Context) (degraded string, err error) {
	return func(ctx context.Context) (string, error) { return executor.Intake(ctx, store, "") }
}
