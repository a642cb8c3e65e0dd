package journal

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestReadWaits(t *testing.T) {
	t.Parallel()
	const head = `{"postrider_journal":4,`
	for state, want := range map[string]Waits{
		head + `"progress":{"waiting":["x"]},"usage":[1],"pending_failure":"no","waiting":["a","b"], is not read`: {
			PendingFailure: "no", Waiting: []string{"a", "b"},
		},
		head + ` "pending_failure" : "a \"b\"\n" , "waiting" : [ "caf\u00e9" , "" ] }`: {
			PendingFailure: "a \"b\"\n", Waiting: []string{"café", ""},
		},
		head + `"waiting":["\ud800","` + "\xff" + `"]}`:             {Waiting: []string{"\ufffd", "\ufffd"}},
		head + `"waiting":[` + strings.Repeat(`"a",`, 30) + `"b"]}`: {Waiting: slices.Repeat([]string{"a"}, maxWaits)},

		head + `"pending_failure":"no","waiting":["a"],"pending_summary":"Failure", is not read`: {
			PendingFailure: "no", PendingSummary: "Failure", Waiting: []string{"a"},
		},
		head + `"pending_failure":null,"waiting":["a",7,"b"]}`: {Waiting: []string{"a"}},
		head + `"waiting":["a","b`:                             {Waiting: []string{"a"}},
		head + `"waiting":[]}`:                                 {},
		head + `"waiting":"a"}`:                                {},
		head + `"outcome":{},"waiting":["a"]}`:                 {},
		`{"waiting":["a"]}`:                                    {},
	} {
		if got := ReadWaits([]byte(state)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %q, want %q", state, got, want)
		}

		for end := range len(state) {
			got := ReadWaits([]byte(state[:end]))
			if n := len(got.Waiting); n > len(want.Waiting) || !slices.Equal(got.Waiting, want.Waiting[:n]) {
				t.Errorf("%s: got %q, want the start of %q", state[:end], got.Waiting, want.Waiting)
			}
		}
	}
}
