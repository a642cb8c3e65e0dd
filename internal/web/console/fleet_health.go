package console

import (
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/fold"
	"postrider/internal/ops"
)

var problemColumns = columns{"Check", "Status", "Reason"}

func healthBadge(status string) g.Node {
	if status == "degraded" {
		return tonedBadge("warn", status)
	}
	return tonedBadge("bad", ops.HealthLabel(status))
}

// reportedProblems shows a node's last report, if it has problems.
func reportedProblems(n *fold.NodeInfo) g.Node {
	if n.Health == nil {
		return nil
	}

	rows := g.Map(n.Health.Problems, func(p fold.NodeProblem) g.Node {
		return problemColumns.row("", code(p.Check), healthBadge(p.Status), text(p.Reason))
	})
	return card("problems", "Reported problems", g.Group{
		problemColumns.table(rows),
		padded(h.P(h.Class("muted small"),
			g.Text("The node first reported this status "), relativeTime(n.Health.Since.UnixMicro()), g.Text(". "),
			g.If(n.Status != "online", g.Text("This is its last report, which may be out of date. ")),
			g.Text("For details and current numbers, run "), code("postrider doctor"), g.Text(" on the node."))),
	})
}

// reportedHealth sums up the nodes' reports in one sentence. It returns empty strings if no node has reported a problem.
func reportedHealth(nodes []fold.NodeInfo) (tone, summary string) {
	counts := map[string]int64{}
	for i := range nodes {
		if health := nodes[i].Health; health != nil {
			counts[health.Status]++
		}
	}

	var parts []string
	for _, status := range []string{"refusing", "failing", "degraded"} {
		if n := counts[status]; n > 0 {
			parts = append(parts, plural(n, "node")+when(n == 1, " is ")+when(n > 1, " are ")+ops.HealthLabel(status))
		}
	}

	switch {
	case len(parts) == 0:
		return "", ""
	case counts["refusing"]+counts["failing"] == 0:
		return "warn", joinWords(parts) + "."
	}
	return "bad", joinWords(parts) + "."
}
