package ingress

import (
	"slices"
	"testing"
)

func TestIgnoreAppliesToAllRulesAndToNoInbox(t *testing.T) {
	in := &Ingress{
		Node:   "n1",
		Public: []string{"a"},
		Rules:  []Rule{{Filter: "home/#", Agent: "a"}, {Filter: "home/lamp/+", Agent: "b"}},
		Ignore: []string{"home/+/set", "postrider/#"},
	}
	if err := in.Check(); err != nil {
		t.Fatal(err)
	}

	for topic, want := range map[string]int{
		"home/lamp/set":                       0,
		"home/lamp/state":                     2,
		"postrider/v1/default/agents/a/inbox": 1,
	} {
		if got := len(in.Decode(topic, []byte("1"), false)); got != want {
			t.Errorf("%s gives %d inputs, want %d", topic, got, want)
		}
	}
	if got := in.UnusedIgnores(); !slices.Equal(got, []string{"postrider/#"}) {
		t.Errorf("unused filters: %q", got)
	}

	in.Ignore = []string{"home/#/set"}
	if in.Check() == nil {
		t.Error("an invalid filter was accepted")
	}
}
