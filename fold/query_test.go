package fold

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
)

// Event types are escaped, because any publisher on the topic can choose them. The agent's data stays unchanged.
func TestShownJSONHasNoRawControlCharacters(t *testing.T) {
	t.Parallel()
	s := Shown{Tenant: "t", Records: []ShownRecord{{Type: "a\x7f\u0080\u009f\u202e\u00a0é\x1b<", Data: []byte("\"\u009b\"")}}}
	got := string(s.AppendJSON(nil))
	want := `{"tenant":"t","node":"","run":"","branch":"","lsn":0,"records":[{"branch":"","lsn":0,"type":"a\u007f\u0080\u009f\u202e` +
		"\u00a0é" + `\u001b<","data":"` + "\u009b" + `","subject":"","time":"0001-01-01T00:00:00.000000Z"}]}`
	if got != want || !json.Valid([]byte(got)) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRunNamesForCompletion(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 1, 0, func(r *record.Record) { r.Node, r.Key.Branch = "n2", ulid("B") }), ev("A", 1, 0, run("r2")), ev("A", 1, 0, run("s")))
	for prefix, want := range map[string]string{"": "[r1 r2 s]", "r": "[r1 r2]", "r2": "[r2]", "x": "[]"} {
		if got, err := f.RunNames(t.Context(), "acme", prefix, 10); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: %v, %v", prefix, got, err)
		}
	}
}

func TestShowNamesTheNodesOfARun(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	onN2 := func(r *record.Record) { r.Node, r.Key.Branch = "n2", ulid("B") }
	apply(t, f, ev("A", 1, 0), ev("A", 1, 0, onN2), ev("A", 2, 1, onN2))
	_, err := f.Show(t.Context(), "acme", "r1", "")
	var several *AmbiguousError
	if !errors.As(err, &several) || !slices.Equal(several.Nodes, []string{"n1", "n2"}) || !strings.Contains(err.Error(), "n1, n2") {
		t.Errorf("several nodes: %v", err)
	}
	s, err := f.Show(t.Context(), "acme", "r1", "n2")
	if err != nil || s.Node != "n2" || s.LSN != 2 {
		t.Errorf("%+v, %v", s, err)
	}
	for _, q := range [][3]string{{"acme", "r1", "n3"}, {"acme", "r2", ""}, {"other", "r1", ""}} {
		if _, err := f.Show(t.Context(), q[0], q[1], q[2]); !errors.Is(err, ErrNotFound) {
			t.Errorf("%v: %v", q, err)
		}
	}
}

func TestShowWritesDataUnchanged(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, data(`{ "a" : 1e2,  "b":"<\u00e9&>" , "n": 12345678901234567890 }`)),
		ev("A", 2, 1, func(r *record.Record) { r.Type, r.Data, r.Subject = "a<\"\n>", nil, "Küche" }))
	s, err := f.Show(t.Context(), "acme", "r1", "")
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := s.WriteJSON(&b); err != nil {
		t.Fatal(err)
	}
	want := `{"tenant":"acme","node":"n1","run":"r1","branch":"` + ulid("A") + `","lsn":2,"records":[` +
		`{"branch":"` + ulid("A") + `","lsn":1,"type":"postrider.run.started","data":{ "a" : 1e2,  "b":"<\u00e9&>" , "n": 12345678901234567890 },"subject":"","time":"2001-09-09T01:46:40.000001Z"},` +
		`{"branch":"` + ulid("A") + `","lsn":2,"type":"a<\"\n>","data":null,"subject":"Küche","time":"2001-09-09T01:46:40.000002Z"}]}` + "\n"
	if b.String() != want {
		t.Errorf("got  %swant %s", b.String(), want)
	}
}

func TestHeld(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	key := ev("A", 1, 0).Key
	held := func() int64 {
		lsn, err := f.Held(t.Context(), "n1", key)
		if err != nil {
			t.Fatal(err)
		}
		return lsn
	}
	if n := held(); n != 0 {
		t.Errorf("Held = %d for an empty fold, want 0", n)
	}
	apply(t, f, ev("A", 1, 0), ev("A", 7, 6), ev("A", 3, 2), ev("B", 9, 8))
	if n := held(); n != 7 {
		t.Errorf("Held = %d, want 7", n)
	}
}
