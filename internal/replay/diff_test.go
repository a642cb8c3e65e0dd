package replay

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func describe(changes []change) (list []string) {
	for _, c := range changes {
		list = append(list, fmt.Sprintf("%s: %s -> %s", c.at.text, c.recorded, c.replayed))
	}
	return list
}

func TestDiffComparesJSONValues(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want []string
	}{
		{` {"a": 1, "b": [1, 2]} `, `{"b":[1,2],"\u0061":1}`, nil},
		{`[1, 100, 0.5, 0, 1e400, "é/"]`, `[1.0, 1E+2, 50e-2, -0.0, 10e399, "\u00e9\/"]`, nil},
		{`{"a": 1, "a": 2}`, `{"a": 2}`, nil},
		{`9007199254740993`, `9007199254740992`, []string{"state: 9007199254740993 -> 9007199254740992"}},
		{`[0.1, 1]`, `[0.10000000000000001, -1]`, []string{"state[0]: 0.1 -> 0.10000000000000001", "state[1]: 1 -> -1"}},
		{`1e99999999999999999999`, `1e99999999999999999998`, []string{"state: 1e99999999999999999999 -> 1e99999999999999999998"}},
		{`"\ud800"`, `"\ud801"`, []string{`state: "\ud800" -> "\ud801"`}},
		{`{"a": null}`, `{"b c": null}`, []string{"state.a: null -> ", `state["b c"]:  -> null`}},
		{`{"a": [{"n": 1}]}`, `{"a": [{"n": "1"}, 2]}`, []string{`state.a[0].n: 1 -> "1"`, "state.a[1]:  -> 2"}},
		{`[]`, `{}`, []string{"state: [] -> {}"}},
	} {
		if got := describe(diff(root("state"), []byte(tt.a), []byte(tt.b))); !slices.Equal(got, tt.want) {
			t.Errorf("%s and %s: got %q, want %q", tt.a, tt.b, got, tt.want)
		}
	}
}

// FuzzDiff checks that another encoding of a value is never a difference, and that different values always are.
func FuzzDiff(f *testing.F) {
	f.Add(`{"a":[1,{"b":null}],"":"x"}`, `{"a":[1.0,{"b":false}]}`)
	f.Add(`[[], {}, -0e1, ":,"]`, ` "\n"`)
	f.Fuzz(func(t *testing.T, a, b string) {
		var x, y any
		if json.Unmarshal([]byte(a), &x) != nil || json.Unmarshal([]byte(b), &y) != nil {
			return
		}

		var indented bytes.Buffer
		if json.Indent(&indented, []byte(a), "", "\t") == nil && len(diff(root("v"), []byte(a), indented.Bytes())) > 0 {
			t.Errorf("%s differs from its indented form", a)
		}

		canonical := func(v any) string { return strings.ReplaceAll(fmt.Sprintf("%#v", v), "-0", "0") }
		if canonical(x) != canonical(y) && len(diff(root("v"), []byte(a), []byte(b))) == 0 {
			t.Errorf("%s and %s have no difference", a, b)
		}
	})
}

func TestReportIsBounded(t *testing.T) {
	r := newReport(3)
	large := []byte(`"` + strings.Repeat("x", 2*maxValue) + `"`)
	for i := range 2 * maxDifferingRuns {
		at := Place{"d", fmt.Sprint("r", i), 1}
		r.addChange("a", at, "t", change{root("state").key("items").index(i), []byte("1"), large})
		r.addChange("a", at, "t", change{root("state").key(at.Run), nil, []byte("1")})
	}
	r.addChange("a", Place{"d", "last", 1}, "t", change{root("calls").index(0), []byte("{}"), nil})
	r.finish(true)

	var got []string
	for _, d := range r.Differences {
		got = append(got, fmt.Sprint(d.Pattern, " ", d.Runs, " ", len(d.Places), " ", d.Truncated))
	}
	want := []string{"calls[*] 1 1 false", "state.items[*] 20000 5 true", "state.r0 1 1 false", "state.r1 1 1 false"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if r.Differing != 20_001 || len(r.DifferingRuns) != maxDifferingRuns || r.Omitted["state"] != 19_998 {
		t.Errorf("%d runs differ, %d are listed, and %v changes are omitted", r.Differing, len(r.DifferingRuns), r.Omitted)
	}
}
