package ingress

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

func TestRulesForAgreesWithApplies(t *testing.T) {
	t.Parallel()
	levels := func(words ...string) *rapid.Generator[string] {
		return rapid.Map(rapid.SliceOfN(rapid.SampledFrom(words), 1, 3), func(l []string) string { return strings.Join(l, "/") })
	}
	filter := rapid.Custom(func(t *rapid.T) string {
		return levels("a", "b", "+", "$a").Draw(t, "levels") + rapid.SampledFrom([]string{"", "", "/#"}).Draw(t, "end")
	})

	rapid.Check(t, func(t *rapid.T) {
		in := ingressWith(rapid.SliceOfN(filter, 1, 20).Draw(t, "rules")...)
		in.Ignore = rapid.SliceOfN(filter, 0, 1).Draw(t, "ignore")
		topic := levels("a", "b", "", "$a").Draw(t, "topic")

		var want []int
		for i, r := range in.Rules {
			if record.FilterMatches(r.Filter, topic) && !in.Ignores(topic) {
				want = append(want, i)
			}
		}
		if got := RulesFor(in, topic); !slices.Equal(got, want) {
			t.Fatalf("got the rules %v, want %v", got, want)
		}
	})
}

// Each comparison of two sources allocates, so the allocations count the comparisons.
func TestSharedRunsGrowsNoFasterThanTheDevices(t *testing.T) {
	allocations := func(devices int) float64 {
		sources := []RunSource{{Rule: Rule{"rooms/+", "room", "room-{1}"}}, {Rule: Rule{"hall", "room", "lamp-7"}}}
		for i := range devices {
			group := []string{"valve", "lamp"}[i%2]
			sources = append(sources, RunSource{Rule: Rule{fmt.Sprint(group, "/", i), group, fmt.Sprint(group, "-", i)}})
		}

		return testing.AllocsPerRun(1, func() {
			if shared := SharedRuns(sources); len(shared) != 1 || shared[0].Second.Filter != "lamp/7" {
				t.Errorf("got %v, want only the run lamp-7", shared)
			}
		})
	}

	if few, many := allocations(100), allocations(1000); many > 12*few {
		t.Errorf("%v allocations for 1,000 devices, and %v for 100", many, few)
	}
}
