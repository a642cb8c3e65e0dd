package control

import (
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestInvalidExpiryIsRefused(t *testing.T) {
	for field, h := range map[string]Heads{
		"expired":     {Expired: "z"},
		"gone.after":  {Gone: &Gone{After: "z", Upto: ulid2}},
		"gone.upto":   {Gone: &Gone{}},
		"gone.except": {Gone: &Gone{Upto: ulid2, Except: []string{""}}},
	} {
		h.Node = "n1"
		if _, err := ParseHeads(h.Append(nil)); err == nil || !strings.Contains(err.Error(), field+" ") {
			t.Errorf("invalid %s: got %v", field, err)
		}
	}
}

func TestLastPartOfHeadsCarriesTheExpiry(t *testing.T) {
	h := Heads{Node: "n1", Seq: 100, Expired: ulid2, Gone: &Gone{Upto: ulid2, Except: slices.Repeat([]string{ulid1}, MaxGoneExceptions)}}
	for seq := range h.Seq {
		h.Runs = append(h.Runs, Head{Run: "r", Branch: ulid1, Gen: 1, ShipSeq: seq + 1})
	}
	parts := h.Split()
	for i, part := range parts {
		if last := i == len(parts)-1; (part.Expired != "") != last || (part.Gone != nil) != last || len(part.Append(nil)) > record.MaxControlBytes {
			t.Errorf("part %d of %d is %s", i+1, len(parts), part.Append(nil))
		}
	}
}
