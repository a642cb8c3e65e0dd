package control

import (
	"math"
	"reflect"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestLargestPollFitsIntoOneMessage(t *testing.T) {
	t.Parallel()
	name := paddedName(0, 64)
	m := Sync{Fold: name, Check: math.MaxUint16, Probe: []string{name}, Consumes: &Scope{Tenant: name}, Round: 86400,
		Confirmed: []Confirmed{{Node: name, DB: record.DatabaseID(name), Epoch: math.MaxInt64}}}
	for part := range record.Partitions {
		m.Consumes.Parts = append(m.Consumes.Parts, part)
		m.Confirmed[0].Seqs = append(m.Confirmed[0].Seqs, math.MaxInt64)
	}

	m.Ranges = []Range{}
	want := &m
	payload := want.Append(nil)
	if got, err := ParseSync(payload); err != nil || len(payload) > record.MaxControlBytes || !reflect.DeepEqual(&got, want) {
		t.Errorf("%s: %v", payload, err)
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
