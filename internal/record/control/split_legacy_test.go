package control

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// Every node, with or without a cursor, is asked exactly once and finds its cursor in that part.
func TestSplitHeadsRequestAsksEachNodeOnce(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		length, part := rapid.IntRange(4, 64).Draw(t, "length"), rapid.IntRange(0, record.Partitions-1).Draw(t, "partition")
		nodes, released := rapid.IntRange(0, 400).Draw(t, "nodes"), rapid.IntRange(0, 25).Draw(t, "released nodes")
		m := Sync{Fold: paddedName(0, 64), Paged: true}
		for i := range nodes {
			c := Cursor{Node: paddedName(nodes-i, length), Epoch: math.MaxInt64, Seq: math.MaxInt64}
			if i < released {
				m.After = append(m.After, c)
				continue
			}
			for db := range 1 + i%3 {
				c.DB = record.DatabaseID(fmt.Sprint(db))
				m.After = append(m.After, c)
			}
		}
		var parts []Sync
		for _, p := range m.Split("t", part) {
			parts = append(parts, overTheWire(t, &p, ParseSync))
			if len(p.Ranges) > 0 && record.Partition("t", p.Ranges[0].Run) == part {
				t.Fatalf("a node would serve the placeholder %+v", p.Ranges[0])
			}
		}
		unlisted := []Cursor{{Node: "-"}, {Node: "zz"}, {Node: "-", DB: "new"}, {Node: "zz", DB: "new"}}
		for i, c := range slices.Concat(m.After, unlisted) {
			asked := 0
			for _, p := range parts {
				if c.DB == "" && len(p.Ranges) == 0 || c.DB != "" && p.WantsHeads(c.Node) {
					if asked++; i < len(m.After) && !slices.Contains(p.After, c) {
						t.Fatalf("%+v is asked without its cursor", c)
					}
				}
			}
			if asked != 1 {
				t.Fatalf("%+v is asked %d times", c, asked)
			}
		}
	})
}

// Cursors that cannot be divided are left out, which only makes their nodes reply from the beginning.
func TestSplitHeadsRequestIsAlwaysBounded(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m, length := Sync{Fold: "f"}, rapid.IntRange(4, 64).Draw(t, "length")
		for i := range 200 {
			m.After = append(m.After, Cursor{Node: paddedName(i, length)},
				Cursor{Node: paddedName(7, length), DB: record.DatabaseID(fmt.Sprint(i))})
		}
		asked := 0
		for _, p := range m.Split("t", 0) {
			if p = overTheWire(t, &p, ParseSync); p.WantsHeads(paddedName(7, length)) && slices.Contains(p.After, m.After[1]) {
				asked++
			}
		}
		if asked != 1 {
			t.Fatalf("the first database is asked %d times", asked)
		}
	})
}

func TestStatusIsSplitWithinTheLimit(t *testing.T) {
	t.Parallel()
	m := Sync{Fold: "wall", Consumes: &Scope{Parts: []int{0, 15}}}
	for i := range 500 {
		node := fmt.Sprintf("%060d", i)
		m.Probe = append(m.Probe, node)
		m.Confirmed = append(m.Confirmed, Confirmed{Node: node, DB: record.DatabaseID(node), Epoch: 1, Seqs: []int64{Unchanged, 1 << 60}})
	}
	var joined Sync
	for _, part := range m.SplitStatus("acme", 3) {
		payload := part.Append(nil)
		got, err := ParseSync(payload)
		if err != nil || len(payload) > record.MaxControlBytes || got.WantsHeads(m.Probe[0]) ||
			!reflect.DeepEqual(got.Consumes, m.Consumes) {
			t.Fatalf("%s: %v", payload, err)
		}
		joined.Probe, joined.Confirmed = append(joined.Probe, got.Probe...), append(joined.Confirmed, got.Confirmed...)
	}
	if !slices.Equal(joined.Probe, m.Probe) || !reflect.DeepEqual(joined.Confirmed, m.Confirmed) {
		t.Errorf("the parts have %d probes and %d confirmations", len(joined.Probe), len(joined.Confirmed))
	}
}
