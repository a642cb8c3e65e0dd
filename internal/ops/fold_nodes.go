package ops

import (
	"cmp"
	"context"
	"strings"

	"postrider/fold"
	"postrider/internal/record"
)

// NodeProblem is the most serious problem of a node. The lower value is the more urgent.
type NodeProblem int

// The problems of a node.
const (
	// NodeRefusing, NodeFailing and NodeDegraded go by the node's last report.
	NodeRefusing NodeProblem = iota

	NodeFailing
	NodeSilent
	NodeLostEvents  // the node has lost or undelivered events, which repair will not bring
	NodeLacksEvents // events are missing, and repair may bring them
	NodeUnconfirmed // the node is not online, so it cannot report its last shipments
	NodeDegraded
	NodeNeedsOperator // the node has dead letters or waits
	NodeOffline
	NodeUnknown
	NoNodeProblem
)

// ProblemOfNode classifies a node. An online node normally has unconfirmed shipments for some seconds, and becomes silent
// if they stay unconfirmed.
func ProblemOfNode(n *fold.NodeInfo) NodeProblem {
	var health string
	if n.Health != nil && n.Status != "retired" {
		health = n.Health.Status
	}

	switch {
	case health == "refusing":
		return NodeRefusing
	case health == "failing":
		return NodeFailing
	case n.Status == "silent":
		return NodeSilent
	case n.Lost > 0 || n.Undelivered > 0:
		return NodeLostEvents
	case n.IncompleteRuns > 0:
		return NodeLacksEvents
	case n.Unconfirmed > 0 && n.Status != "online":
		return NodeUnconfirmed
	case health != "":
		return NodeDegraded
	case (n.DeadLetters > 0 || n.Waits > 0) && n.Status != "retired":
		return NodeNeedsOperator
	case n.Status == "offline":
		return NodeOffline
	case n.Status == "unknown":
		return NodeUnknown
	}
	return NoNodeProblem
}

// HealthLabel words the status of a problem that a node has reported.
func HealthLabel(status string) string {
	if status == "refusing" {
		return "refusing inputs"
	}
	return status
}

// DescribeHealth returns the most severe problem that a node has reported and the names of the others, or "".
func DescribeHealth(n *fold.NodeInfo) string {
	if n.Health == nil {
		return ""
	}

	var others []string
	for _, p := range n.Health.Problems[1:] {
		if p.Check == "failures" && len(n.Health.Failures) > 0 {
			p.Check += ": " + DescribeProblem(n.Health, p)
		}
		others = append(others, p.Check)
	}

	worst := n.Health.Problems[0]
	line := worst.Check + ": " + DescribeProblem(n.Health, worst)
	if len(others) > 0 {
		line += " (also: " + strings.Join(others, ", ") + ")"
	}
	return line
}

// maxFailuresNamed limits the runs in one line.
const maxFailuresNamed = 3

// DescribeProblem returns the reason for one of a node's problems. For failures, it names the runs if the fold knows them.
func DescribeProblem(h *fold.NodeHealth, p fold.NodeProblem) string {
	reason := cmp.Or(p.Reason, p.Status)
	if p.Check != "failures" || len(h.Failures) == 0 {
		return reason
	}

	var current []string
	for _, f := range h.Failures {
		if !f.Earlier {
			current = append(current, describeFailure(&f))
		}
	}

	switch {
	case len(current) == 0:
		return reason + "; earlier, " + describeFailure(&h.Failures[0])
	case len(current) > maxFailuresNamed:
		current = append(current[:maxFailuresNamed], "and more")
	}
	return strings.Join(current, "; ")
}

func describeFailure(f *fold.NodeFailure) string {
	name := cmp.Or(f.OriginalName, f.Run)
	if f.Tenant != record.DefaultTenant {
		name += " of tenant " + f.Tenant
	}
	return name + ": " + f.Cause
}

// DescribeRelease returns a node's release, or "" if the fold does not know it.
func DescribeRelease(n *fold.NodeInfo) string {
	if n.Release == "" && n.Status == "online" {
		return "before 0.6.0"
	}
	return n.Release
}

// DescribeAppVersions returns the versions of a node's apps in one line.
func DescribeAppVersions(n *fold.NodeInfo) string {
	return strings.ReplaceAll(n.AppVersions, "\n", ", ")
}

// NodeQuery selects the nodes of a fold. Search and Retired are those of fold.NodeFilter.
type NodeQuery struct {
	Search            string
	Problems, Retired bool
}

// nodesPerRead is the least number of nodes that a search for problems reads at a time.
const nodesPerRead = 1000

// Read returns up to limit selected nodes after the given name, as fold.Fold.FindNodes does.
func (q NodeQuery) Read(
	ctx context.Context, f *fold.Fold, after string, limit int,
) (list []fold.NodeInfo, subscribed bool, err error) {
	filter := fold.NodeFilter{Search: q.Search, Retired: q.Retired}
	if !q.Problems {
		return f.FindNodes(ctx, filter, after, limit)
	}

	for size := max(limit, nodesPerRead); ; {
		page, subscribed, err := f.FindNodes(ctx, filter, after, size)
		if err != nil {
			return nil, false, err
		}

		for i := range page {
			if ProblemOfNode(&page[i]) != NoNodeProblem {
				list = append(list, page[i])
			}
		}
		if len(page) < size || len(list) >= limit {
			return list[:min(len(list), limit)], subscribed, nil
		}
		after = page[size-1].Node
	}
}

// FoldNode returns a node as fold nodes lists it.
func FoldNode(n *fold.NodeInfo) []byte {
	fields := []any{
		"node", n.Node,
		"status", n.Status,
		"announced", orNull(n.Announced),
		"last_seen_at", orNull(OptionalTime(n.LastSeen)),
		"delay_seconds", Raw(cmp.Or(Seconds(n.Delay), "null")),
		"unconfirmed", n.Unconfirmed,
		"incomplete_runs", n.IncompleteRuns,
		"parked", n.Parked,
	}

	if h := n.Health; h != nil {
		fields = append(fields, "health", h.Status, "health_since", OptionalTime(h.Since), "problems", h.Problems)
	}
	if n.Health != nil && len(n.Health.Failures) > 0 {
		fields = append(fields, "failures", nodeFailures(n.Health.Failures))
	}
	if n.Release != "" {
		fields = append(fields, "release", n.Release)
	}
	if n.AppVersions != "" {
		fields = append(fields, "app_versions", strings.Split(n.AppVersions, "\n"))
	}
	if n.Release != "" || n.DeadLetters > 0 { // otherwise the node does not count them
		fields = append(fields, "dead_letters", n.DeadLetters)
	}
	if n.Waits > 0 {
		fields = append(fields, "waits", n.Waits)
	}
	if n.Undelivered > 0 {
		fields = append(fields, "undelivered", n.Undelivered)
	}
	if n.Lost > 0 {
		fields = append(fields, "lost", n.Lost)
	}
	if !n.RetiredAt.IsZero() {
		fields = append(fields, "retired_at", OptionalTime(n.RetiredAt))
	}
	return Object(fields...)
}

func nodeFailures(list []fold.NodeFailure) Raw {
	objects := make([][]byte, len(list))
	for i, f := range list {
		objects[i] = runObject(f.OriginalName,
			"tenant", f.Tenant, "run", f.Run, "cause", f.Cause, "at", EventTime(f.At), "earlier", f.Earlier)
	}
	return Array(objects)
}

// MissingLSNs returns the range of LSNs in which the events of a finding are missing.
func MissingLSNs(f *fold.Finding) (from, to int64) {
	if f.What == "undelivered" {
		return f.LSN, f.LSN
	}
	to = cmp.Or(f.Missing, f.LSN)
	return min(f.After+1, to), to
}

// Retirement returns the result of RetireNode.
func Retirement(r fold.Retirement) []byte {
	missing := make([][]byte, len(r.Missing))
	for i, f := range r.Missing {
		from, to := MissingLSNs(&f)
		missing[i] = Object("what", f.What, "tenant", f.Tenant, "run", f.Run, "branch", f.Branch, "from_lsn", from, "lsn", to)
	}

	return Object(
		"node", r.Node,
		"previous_status", r.Status,
		"retired_at", OptionalTime(r.RetiredAt),
		"last_seen_at", orNull(OptionalTime(r.LastSeen)),
		"unconfirmed", r.Unconfirmed,
		"incomplete_runs", r.IncompleteRuns,
		"parked", r.Parked,
		"marks", r.Marks,
		"undelivered", r.Undelivered,
		"lost", r.Lost,
		"missing", Array(missing),
		"topics", r.Topics,
	)
}
