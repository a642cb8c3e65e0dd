package ingress

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

func ingressWith(filters ...string) *Ingress {
	in := &Ingress{Node: "n"}
	for _, f := range filters {
		in.Rules = append(in.Rules, Rule{Filter: f, Agent: "a"})
	}
	return in
}

func TestOverlappingRulesShareASubscription(t *testing.T) {
	t.Parallel()
	for rules, want := range map[string]string{
		"a/b c/+":           "a/b c/+",
		"a/b a/# a/+":       "a/#",
		"a/+/c a/b/+":       "a/+/+",
		"a/+/c a/b/+ a/x/y": "a/+/+",
		"a/# +/b":           "a +/+ a/+/+/#",
		"a/+/c/# a/b/#":     "a/b a/+/+/#",
		"$SYS/# +/b":        "$SYS/# +/b",
		"+/+ $SYS/b":        "+/+ $SYS/b",
		"$SYS/+/c $SYS/b/+": "$SYS/+/+",
		"a/+/# +/b/#":       "a/+/# +/b/#", // +/+/# would match Postrider's own topics
	} {
		in := ingressWith(strings.Fields(rules)...)
		if got := strings.Join(in.RuleFilters(), " "); got != want {
			t.Errorf("%s: subscribes to %s, want %s", rules, got, want)
		}
		if _, _, found := in.OverlappingFilters(); found != (want == "a/+/# +/b/#") {
			t.Errorf("%s: OverlappingFilters reports %t", rules, found)
		}
	}
}

func TestEachTopicOfARuleMatchesOneSubscription(t *testing.T) {
	t.Parallel()
	topics := []string{"a", "b", "c", "", "$a"}
	for i := 0; strings.Count(topics[i], "/") < 4; i++ {
		topics = append(topics, topics[i]+"/a", topics[i]+"/b", topics[i]+"/")
	}
	filter := rapid.Custom(func(t *rapid.T) string {
		levels := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "+", "+", "", "$a"}), 1, 4).Draw(t, "levels")
		return strings.Join(levels, "/") + rapid.SampledFrom([]string{"", "/#"}).Draw(t, "end")
	}).Filter(func(f string) bool { return ingressWith(f).Check() == nil })
	rapid.Check(t, func(t *rapid.T) {
		rules := rapid.SliceOfN(filter, 1, 6).Draw(t, "rules")
		in := ingressWith(rules...)
		filters := in.Filters()
		_, _, overlap := in.OverlappingFilters()
		if slices.ContainsFunc(in.RuleFilters(), func(f string) bool { return in.reserved(f) || record.CheckFilter(f) != nil }) {
			t.Fatalf("invalid or reserved filter in %q", filters)
		}
		for _, topic := range topics {
			copies := 0
			for _, f := range filters {
				if record.FilterMatches(f, topic) {
					copies++
				}
			}
			if copies == 0 && Covers(rules, topic) || copies > 1 && !overlap {
				t.Fatalf("%q matches %d of %q", topic, copies, filters)
			}
		}
	})
}

func TestTopicsThatStartWithADollar(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		filter, topic string
		inputs        int
	}{
		{"$SYS/#", "$SYS/broker/uptime", 1}, {"$SYS/+/uptime", "$SYS/broker/uptime", 1}, {"$SYS/#", "$aws/x", 0}, {"$SYS/#", "SYS/x", 0},
		{"$aws/things/+/shadow/update/delta", "$aws/things/pump/shadow/update/delta", 1}, {"$shared/x", "$shared/x", 1},
		{"+/broker/uptime", "$SYS/broker/uptime", 0}, {"homie/+/+", "homie/lamp/$state", 1},
	} {
		in := ingressWith(c.filter)
		if err := in.Check(); err != nil {
			t.Error(err)
		}
		got := in.Decode(c.topic, []byte("1"), false)
		if len(got) != c.inputs || len(got) > 0 && got[0].Fault != "" {
			t.Errorf("%s with the filter %s: %+v, want %d valid inputs", c.topic, c.filter, got, c.inputs)
		}
	}
	for _, filter := range []string{"$share/group/a/#", "$queue/a"} {
		if err := ingressWith(filter).Check(); err == nil || !strings.Contains(err.Error(), "shared subscription") {
			t.Errorf("%s: %v, want a refusal", filter, err)
		}
	}
}

func TestMergedRulesGiveARunOneInput(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		second Rule
		merged bool
		want   int
	}{
		{Rule{"hall/#", "a", "hall"}, true, 1},
		{Rule{"hall/#", "a", "{0}"}, true, 1},
		{Rule{"hall/#", "a", "hall"}, false, 2},
		{Rule{"hall/#", "a", "{1...}"}, true, 2},
		{Rule{"hall/#", "a", ""}, true, 2},
		{Rule{"hall/#", "b", "hall"}, true, 2},
	} {
		in := &Ingress{Node: "n", Rules: []Rule{{"hall/+", "a", "hall"}, c.second}}
		if c.merged {
			in.Merged = in.Rules[1:]
		}

		if got := len(in.Decode("hall/door", []byte("1"), false)); got != c.want {
			t.Errorf("%+v: %d inputs, want %d", c, got, c.want)
		}
		if got := len(in.Decode("hall/door/lock", []byte("1"), false)); got != 1 {
			t.Errorf("%+v: %d inputs for a topic of the second rule, want 1", c, got)
		}
	}
}

func TestMergedRuleCountsTheInputThatItShares(t *testing.T) {
	t.Parallel()
	in := &Ingress{Node: "n", Rules: []Rule{{"hall/+", "a", "hall"}, {"hall/#", "a", "hall"}}, RuleKeys: []string{"1", "2"}}
	in.Merged = in.Rules[1:]

	got := in.Decode("hall/door", []byte("1"), false)
	if len(got) != 1 || !slices.Equal(got[0].Match.Keys, in.RuleKeys) {
		t.Errorf("got %+v, want one input that counts for both rules", got)
	}
}

func TestFiltersCoverAFilterOnlyIfNoTopicIsLeft(t *testing.T) {
	t.Parallel()
	for c, want := range map[[2]string]bool{
		{"a/#", "a/+"}: true, {"a/#", "a/#"}: true, {"a a/+ a/+/+/#", "a/#"}: true, {"+/#", "#"}: true,
		{"a/+/#", "a/#"}: false, {"a a/+ a/+/+", "a/#"}: false, {"a/b", "a/+"}: false, {"#", "$SYS/a"}: false,
		{"", "#"}: false,
	} {
		if got := CoversFilter(strings.Fields(c[0]), c[1]); got != want {
			t.Errorf("%q cover %s: %t", c[0], c[1], got)
		}
	}
}
