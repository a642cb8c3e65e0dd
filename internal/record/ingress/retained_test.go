package ingress

import (
	"slices"
	"strings"
	"testing"
)

func TestStoredMessageNamesTheHandlersThatGetIt(t *testing.T) {
	exact, wide := Rule{"hall/door", "a", "r"}, Rule{"hall/#", "a", "r"}
	const all, onlyExact, onlyWide = `1,"retained"`, `"filters":["hall/door"]`, `"filters":["hall/#"]`
	both := []Rule{exact, wide}

	for name, c := range map[string]struct {
		exact  Retained
		topics map[string]bool
		served []Rule
		want   string // in the data of the only input; "": no input
		state  bool
	}{
		"new rules":          {want: all},
		"served rules":       {served: both},
		"one new rule":       {served: both[:1], want: onlyWide},
		"state":              {exact: RetainedAlways, served: both, want: onlyExact, state: true},
		"shared rule":        {exact: RetainedAlways | RetainedOnce, served: both, want: onlyExact, state: true},
		"event":              {exact: RetainedNever, served: both[1:]},
		"state by flag":      {topics: map[string]bool{"hall/+": true}, served: both, want: all, state: true},
		"event before state": {topics: map[string]bool{"hall/+": true, "+/door": false}},
		"app before flag":    {exact: RetainedAlways, topics: map[string]bool{"#": false}, want: onlyExact, state: true},
	} {
		in := Ingress{Node: "n1", Rules: both, Merged: both, RetainedRules: map[Rule]Retained{exact: c.exact}, RetainedTopics: c.topics}
		got := in.DecodeStored("hall/door", []byte("1"), 1, c.served)
		if len(got) != min(len(c.want), 1) || len(got) == 1 && (!strings.Contains(string(got[0].Data), c.want) || got[0].State != c.state) {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}

		live := in.Decode("hall/door", []byte("1"), false)
		if len(live) != 1 || !strings.Contains(string(live[0].Data), all) || live[0].State != c.state {
			t.Errorf("%s: got %+v for a live message", name, live)
		}
	}
}

func TestRecipientsAreTheRulesUnderTheFilters(t *testing.T) {
	in := Ingress{Node: "n1", Rules: []Rule{{"hall/door", "a", ""}, {"hall/#", "a", ""}, {"smoke", "a", ""}}}
	for filter, n := range map[string]int{"other": 0, "hall/door": 1, "hall/+": 1, "hall/#": 2} {
		if got := in.Recipients([]string{filter}); !slices.Equal(got, in.Rules[:n]) {
			t.Errorf("%s: got %v, want the first %d rules", filter, got, n)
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
