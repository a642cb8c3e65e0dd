package control

import (
	"testing"

	"postrider/internal/record"
)

// A peer reads an absent field, null and an empty list in different ways, so a change of a tag must not go unnoticed.
func TestEmptyFieldsOnTheWire(t *testing.T) {
	t.Parallel()
	for want, m := range map[string]interface{ Append([]byte) []byte }{
		`{"node":"","instance":"","epoch":0,"ship_seq":0,"online":false,"tenants":[],"public":[]}`: &Birth{},

		`{"node":"","epoch":0,"after":0,"seq":0,"runs":[]}`: &Heads{},
		`{"fold":"","after":null,"ranges":[]}`:              &Sync{},
		`{"fold":"","after":[],"ranges":[]}`:                &Sync{After: []Cursor{}},
		`{"from":"","epoch":0,"items":[]}`:                  &record.Receipt{},
	} {
		if got := string(m.Append([]byte("before "))); got != "before "+want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestReasonMayHaveAnyBytes(t *testing.T) {
	t.Parallel()
	m := Birth{Node: "a", Instance: "1", Problems: []Problem{{Check: "disk", Status: Failing, Reason: "open <K\xf6ln>"}}}
	got, err := ParseBirth(m.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	if len(got.Problems) != 1 || got.Problems[0].Reason != "open <K\ufffdln>" {
		t.Errorf("got %q", got.Problems)
	}
}
