package control

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

func TestRequestOnASharedTopicAsksOnlyItsNode(t *testing.T) {
	t.Parallel()
	for part := range record.Partitions {
		m := new(Sync).OnlyFor("edge", "t", part)
		for _, node := range []string{"edg", "edge", "edge-", "edge-1", "edge0", "edge_", "-"} {
			if m.WantsHeads(node) != (node == "edge") {
				t.Errorf("WantsHeads(%q) is %t", node, m.WantsHeads(node))
			}
		}

		// A 0.1.0 node takes it for a request for this range.
		if len(m.Ranges) != 1 || record.Partition("t", m.Ranges[0].Run) == part {
			t.Errorf("a node would serve the placeholder %+v in partition %d", m.Ranges, part)
		}
	}
}

// Cursors that do not fit are left out, which only makes their nodes reply from the beginning.
func TestRequestToLegacyNodesIsBounded(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m, length := Sync{Fold: "f"}, rapid.IntRange(4, 64).Draw(t, "length")
		for i := range rapid.IntRange(0, 200).Draw(t, "nodes") {
			m.After = append(m.After, Cursor{Node: paddedName(i, length)})
		}

		got := overTheWire(t, m.OnlyForLegacy(), ParseSync)
		if len(got.After) < min(len(m.After), 30) || !slices.Equal(got.After, m.After[:len(got.After)]) {
			t.Fatalf("%d of %d cursors", len(got.After), len(m.After))
		}
		if len(got.Ranges) > 0 || got.WantsHeads(paddedName(0, length)) {
			t.Fatalf("0.1.0 would ignore the request, or a later node would answer it: %+v", got)
		}
	})
}
