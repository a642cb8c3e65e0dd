package ops

import (
	"slices"
	"strings"

	"postrider/internal/glob"
	"postrider/internal/setup"
)

// SetupTool is a tool, or an MCP server under the name SERVER.*.
type SetupTool struct {
	Name       string   `json:"name"`
	Kind       string   `json:"kind"`
	Source     string   `json:"source"`
	State      string   `json:"state"`
	Cause      string   `json:"cause"`
	Approval   []string `json:"approval"` // the rules that hold its calls
	Idempotent bool     `json:"idempotent"`
}

func (r *setupReader) addTools() {
	report := &r.node.Report
	names := report.ToolNames()

	for _, t := range report.Tools {
		shown := SetupTool{
			Name: t.Name, Kind: t.Kind, Source: t.Source, State: stateOf(&r.node, toolState(&t)), Approval: []string{},
			Idempotent: t.Idempotent || glob.Match(report.Idempotent, t.Name),
		}

		if t.Approve {
			shown.Approval = append(shown.Approval, "declared by the app")
		}
		mistyped := glob.Mistyped(report.Approve, names, t.Name) // they apply anyway
		for _, pattern := range report.Approve {
			if len(glob.Unused([]string{pattern}, []string{t.Name})) == 0 || slices.Contains(mistyped, pattern) {
				shown.Approval = append(shown.Approval, "--approve "+pattern)
			}
		}

		if shown.State == "unavailable" {
			shown.Cause = t.Outage
			r.warnOfOutage(&t)
		}
		r.Tools = append(r.Tools, shown)
	}

	for _, pattern := range report.UnusedPatterns() {
		r.warn("%s.", pattern.Warning())
	}
}

func toolState(t *setup.Tool) string {
	switch {
	case t.Outage != "":
		return "unavailable"
	case t.Idle:
		return "not_started"
	}
	return "ready"
}

// warnOfOutage warns once for all tools of a server.
func (r *setupReader) warnOfOutage(t *setup.Tool) {
	if server, ok := strings.CutSuffix(t.Name, ".*"); ok {
		r.warn("Server %s is unavailable (%s), so the calls of its tools wait.", server, t.Outage)
	} else if !strings.Contains(t.Name, ".") {
		r.warn("Tool %s is unavailable (%s), so its calls wait.", t.Name, t.Outage)
	}
}
