package ops

import (
	"testing"

	"postrider/fold"
)

func TestNodeProblemsAreOrderedByUrgency(t *testing.T) {
	for want, nodes := range map[NodeProblem][]fold.NodeInfo{
		NodeSilent:      {{Status: "silent", Lost: 1}},
		NodeLostEvents:  {{Status: "online", Lost: 1, IncompleteRuns: 1}, {Status: "offline", Undelivered: 1}},
		NodeLacksEvents: {{Status: "online", IncompleteRuns: 1}, {Status: "offline", IncompleteRuns: 1, Unconfirmed: 1}},
		NodeUnconfirmed: {{Status: "offline", Unconfirmed: 1}, {Status: "retired", Unconfirmed: 1}},
		NodeOffline:     {{Status: "offline"}},
		NodeUnknown:     {{Status: "unknown"}},
		NoNodeProblem:   {{Status: "online", Unconfirmed: 1}, {Status: "retired"}},
	} {
		for _, n := range nodes {
			if got := ProblemOfNode(&n); got != want {
				t.Errorf("%+v has problem %d, want %d", n, got, want)
			}
		}
	}
}
