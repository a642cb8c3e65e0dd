package ingress

import (
	"strings"
	"testing"
)

func TestStoredMessageNamesTheHandlersThatGetIt(t *testing.T) {
	exact, wide := Rule{"hall/door", "a", "r"}, Rule{"hall/#", "a", "r"}
	const all, onlyExact = `1,"retained"`, `"filters":["hall/door"]`
	both := []Rule{exact, wide}

	for name, c := range map[string]struct {
		exact  Retained
		topics map[string]bool
		want   string // in the data of the only input; "": no input
		state  bool
	}{
		"default":            {},
		"state":              {exact: RetainedAlways, want: onlyExact, state: true},
		"shared rule":        {exact: RetainedAlways | RetainedDefault, want: onlyExact, state: true},
		"event":              {exact: RetainedNever},
		"state by flag":      {topics: map[string]bool{"hall/+": true}, want: all, state: true},
		"event before state": {topics: map[string]bool{"hall/+": true, "+/door": false}},
		"app before flag":    {exact: RetainedAlways, topics: map[string]bool{"#": false}, want: onlyExact, state: true},
	} {
		in := Ingress{Node: "n1", Rules: both, Merged: both, RetainedRules: map[Rule]Retained{exact: c.exact}, RetainedTopics: c.topics}
		got := in.Decode("hall/door", []byte("1"), true)
		if len(got) != min(len(c.want), 1) || len(got) == 1 && (!strings.Contains(string(got[0].Data), c.want) || got[0].State != c.state) {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}

		live := in.Decode("hall/door", []byte("1"), false)
		if len(live) != 1 || !strings.Contains(string(live[0].Data), all) || live[0].State != c.state {
			t.Errorf("%s: got %+v for a live message", name, live)
		}
	}
}

func TestDescribeRetained(t *testing.T) {
	in := Ingress{
		RetainedRules:  map[Rule]Retained{{Filter: "hall/+"}: RetainedAlways},
		RetainedTopics: map[string]bool{"hall/door": false},
	}
	for filter, want := range map[string]string{"hall/+": "always", "hall/#": "never on hall/door", "smoke": ""} {
		if got := in.DescribeRetained(Rule{Filter: filter}); got != want {
			t.Errorf("%s: got %q, want %q", filter, got, want)
		}
	}
}
