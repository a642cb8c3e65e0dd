package control

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
)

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
		if err != nil || len(payload) > record.MaxControlBytes || got.WantsHeads(m.Probe[0]) || !reflect.DeepEqual(got.Consumes, m.Consumes) {
			t.Fatalf("%s: %v", payload, err)
		}
		joined.Probe, joined.Confirmed = append(joined.Probe, got.Probe...), append(joined.Confirmed, got.Confirmed...)
	}
	if !slices.Equal(joined.Probe, m.Probe) || !reflect.DeepEqual(joined.Confirmed, m.Confirmed) {
		t.Errorf("the parts have %d probes and %d confirmations", len(joined.Probe), len(joined.Confirmed))
	}
}

func TestInvalidStatusIsRejected(t *testing.T) {
	t.Parallel()
	for want, fields := range map[string]string{
		"probe":           `"probe_nodes":["a/b"]`,
		"consumes.parts":  `"consumes":{"parts":[16]}`,
		"consumes.tenant": `"consumes":{"tenant":"#","parts":[1]}`,
		"1 numbers for 0": `"confirmed":[{"node":"n","seqs":[1]}]`,
		"2 numbers for 1": `"consumes":{"parts":[1]},"confirmed":[{"node":"n","seqs":[1,2]}]`,
		"-2 is below":     `"consumes":{"parts":[1]},"confirmed":[{"node":"n","seqs":[-2]}]`,
	} {
		if _, err := ParseSync([]byte(`{"fold":"wall",` + fields + `}`)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", fields, err, want)
		}
	}
}

func TestOnlyTheLastPartOfHeadsIsNotPartial(t *testing.T) {
	t.Parallel()
	h := Heads{Node: "n", Epoch: 1, Seq: 100}
	for seq := range h.Seq {
		h.Runs = append(h.Runs, Head{Run: "r", Branch: strings.Repeat("0", 26), Gen: 1, ShipSeq: seq + 1})
	}
	parts := h.Split()
	for i, p := range parts {
		if len(parts) < 2 || p.Partial != (i < len(parts)-1) {
			t.Errorf("part %d of %d has Partial %t", i+1, len(parts), p.Partial)
		}
	}
}
