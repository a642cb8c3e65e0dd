package control

import "testing"

func TestRequestOnASharedTopicAsksOnlyItsNodes(t *testing.T) {
	t.Parallel()
	span, none := Sync{Nodes: &NameSpan{"edge", "edge-"}}, Sync{Nodes: &NameSpan{}}
	for _, node := range []string{"edg", "edge", "edge-", "edge-1", "edge0", "edge_", "-"} {
		if span.WantsHeads(node) != (node == "edge") || none.WantsHeads(node) {
			t.Errorf("WantsHeads(%q) is %t, and %t for the empty span", node, span.WantsHeads(node), none.WantsHeads(node))
		}
	}
}
