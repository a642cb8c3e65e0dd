package setup

import (
	"slices"
	"strings"

	"postrider/internal/glob"
)

// The values of Pattern.Flag.
const (
	Approve    = "--approve"
	Idempotent = "--idempotent"
)

// Pattern is a value of a flag that selects tools.
type Pattern struct{ Flag, Text string }

// HoldsCalls says what follows if an approval pattern matches no tool.
const HoldsCalls = "calls are held for approval until it is corrected"

// NeedsAttention reports whether it matters that the pattern matches no tool. A wildcard of --idempotent may be meant for
// tools that only other nodes have.
func (p Pattern) NeedsAttention() bool {
	return p.Flag == Approve || !strings.ContainsAny(p.Text, "*?[")
}

// Warning says what follows if the pattern matches no tool.
func (p Pattern) Warning() string {
	if p.Flag == Approve {
		return p.Flag + " " + p.Text + " matches no tool, so " + HoldsCalls
	}
	return p.Flag + " " + p.Text + " matches no tool"
}

// ToolNames returns the names against which patterns are judged. SERVER.* stands for any tool of a server only until
// the server has listed its own.
func (n *Node) ToolNames() (names []string) {
	for _, t := range n.Tools {
		if !t.Listed {
			names = append(names, t.Name)
		}
	}
	return names
}

// UnusedPatterns returns the patterns that match no tool. It omits an approval pattern that has only the wrong case or
// quotes, because that applies anyway.
func (n *Node) UnusedPatterns() (unused []Pattern) {
	names := n.ToolNames()
	add := func(p Pattern) {
		if !slices.Contains(unused, p) {
			unused = append(unused, p)
		}
	}

	for _, pattern := range n.Approve {
		if !glob.Applies(pattern, slices.Concat(names, n.AgentTools)...) {
			add(Pattern{Approve, pattern})
		}
	}
	for _, pattern := range glob.Unused(n.Idempotent, names) {
		add(Pattern{Idempotent, pattern})
	}
	return unused
}
