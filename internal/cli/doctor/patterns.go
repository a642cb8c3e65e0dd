package doctor

import (
	"slices"
	"strings"

	"postrider/internal/setup"
	"postrider/node"
)

// checkReportedPatterns adds to checkPatterns what only the node knows: its own patterns, and the tools of its apps' MCP
// servers. given has the patterns of doctor's flags, and appTools the names that its apps declare.
func checkReportedPatterns(stored setup.Stored[setup.Node], given node.Calls, appTools []string) []Finding {
	report := stored.Report
	found := slices.Concat(
		checkNamesOfAppServers(report, setup.Approve, given.Approve, appTools),
		checkNamesOfAppServers(report, setup.Idempotent, given.Idempotent, appTools))

	// For a stopped node, the flags stand for its next start.
	if !stored.Current && len(given.Approve)+len(given.Idempotent) > 0 {
		return found
	}

	for _, p := range report.UnusedPatterns() {
		checked := p.Flag == setup.Approve && slices.Contains(given.Approve, p.Text) ||
			p.Flag == setup.Idempotent && slices.Contains(given.Idempotent, p.Text)
		if !checked {
			found = append(found, unusedOnNode(p))
		}
	}
	return found
}

// checkNamesOfAppServers judges the patterns for the MCP servers of apps by the node's last lists. Only a call could get
// a new list.
func checkNamesOfAppServers(report setup.Node, flag string, patterns, appTools []string) (found []Finding) {
	for _, text := range patterns {
		p := setup.Pattern{Flag: flag, Text: text}
		server, _, dotted := strings.Cut(text, ".")
		if !dotted || !slices.Contains(appTools, server+".*") || slices.Contains(appTools, text) {
			continue
		}

		listed := func(t setup.Tool) bool { return t.Listed && t.Name == server+".*" }
		report.Approve, report.Idempotent = []string{text}, []string{text}
		switch {
		case !slices.ContainsFunc(report.Tools, listed):
			found = append(found, Finding{strings.TrimPrefix(flag, "--"), StateSkip,
				text + " can be checked only once the server " + server + " has listed its tools for the node",
				"run an agent that uses the server, and then doctor again"})
		case slices.Contains(report.UnusedPatterns(), p):
			found = append(found, unusedOnNode(p))
		}
	}
	return found
}

func unusedOnNode(p setup.Pattern) Finding {
	return Finding{strings.TrimPrefix(p.Flag, "--"), StateWarn, "on the node, " + p.Warning(),
		"compare it with the tools that postrider status lists"}
}
