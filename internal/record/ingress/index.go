package ingress

import (
	"slices"
	"strings"

	"postrider/internal/record"
)

// filterIndex finds filters in a list. Each device of an app has a rule with an exact filter, so only the few filters
// with wildcards are compared one by one.
type filterIndex struct {
	filters []string
	// exact and wildcards have positions in filters.
	exact     map[string][]int
	wildcards []int
}

func newFilterIndex(filters []string) filterIndex {
	x := filterIndex{filters: filters, exact: make(map[string][]int, len(filters))}
	for i, f := range filters {
		if hasWildcard(f) {
			x.wildcards = append(x.wildcards, i)
		} else {
			x.exact[f] = append(x.exact[f], i)
		}
	}
	return x
}

// overlapping returns the positions of the filters that overlap a filter or match a topic, in ascending order.
func (x filterIndex) overlapping(filter string) (positions []int) {
	if hasWildcard(filter) {
		for i, f := range x.filters {
			if record.FiltersOverlap(f, filter) {
				positions = append(positions, i)
			}
		}
		return positions
	}

	positions = slices.Clone(x.exact[filter])
	for _, i := range x.wildcards {
		if record.FiltersOverlap(x.filters[i], filter) {
			positions = append(positions, i)
		}
	}
	slices.Sort(positions)
	return positions
}

func hasWildcard(filter string) bool { return strings.ContainsAny(filter, "+#") }

// ruleIndex keeps the work for a message independent of the number of rules.
type ruleIndex struct {
	filters filterIndex // the filters of Ingress.Rules
	merged  map[Rule]bool
}

// index returns the ruleIndex, which its first call builds.
func (in *Ingress) index() *ruleIndex {
	in.indexOnce.Do(func() {
		var filters []string
		for _, r := range in.Rules {
			filters = append(filters, r.Filter)
		}
		in.indexed = ruleIndex{filters: newFilterIndex(filters), merged: setOf(in.Merged)}
	})
	return &in.indexed
}

// RulesFor returns the positions in in.Rules of the rules that apply to a topic, in ascending order.
func RulesFor(in *Ingress, topic string) []int {
	if topic == "" || in.Ignores(topic) {
		return nil
	}
	return in.index().filters.overlapping(topic)
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, v := range list {
		set[v] = true
	}
	return set
}
