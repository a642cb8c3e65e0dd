package ingress

import (
	"slices"
	"strings"

	"postrider/internal/record"
)

// MQTT 3.1.1 lets a broker deliver a message once for each matching filter, and does not mark the copies. A node
// therefore subscribes to filters that do not overlap, and applies its rules to each message itself.

// RuleFilters returns filters that together match every topic of the rules. They may match other topics too. No two of
// them overlap, except for those that OverlappingFilters reports.
func (in *Ingress) RuleFilters() []string {
	wide := in.wideFilters()
	isWide, listed := setOf(wide), map[string]bool{}

	var filters []string
	add := func(f string) {
		if !listed[f] {
			filters, listed[f] = append(filters, f), true
		}
	}

	for _, r := range in.Rules {
		if isWide[r.Filter] || !hasWildcard(r.Filter) && !Covers(wide, r.Filter) {
			add(r.Filter)
		}
	}
	for _, f := range wide {
		add(f)
	}
	return filters
}

// wideFilters is RuleFilters for the rules that have a wildcard. Any other filter is either covered by one of them, or
// overlaps none.
func (in *Ingress) wideFilters() []string {
	var filters []string
	for _, r := range in.Rules {
		if hasWildcard(r.Filter) && !slices.Contains(filters, r.Filter) {
			filters = append(filters, r.Filter)
		}
	}

	for changed := true; changed; {
		changed = false
		for i := 0; i < len(filters) && !changed; i++ {
			for j := i + 1; j < len(filters) && !changed; j++ {
				if !record.FiltersOverlap(filters[i], filters[j]) {
					continue
				}
				replacement := separate(filters[i], filters[j])
				if changed = !slices.ContainsFunc(replacement, in.reserved); changed {
					filters = slices.Replace(slices.Delete(filters, j, j+1), i, i+1, replacement...)
				}
			}
		}
	}

	return filters
}

// OverlappingFilters returns two subscribed filters that match the same topic, if there are any. That happens only if
// every filter that covers both would also match Postrider's own topics.
func (in *Ingress) OverlappingFilters() (a, b string, found bool) {
	filters := in.wideFilters()
	for i, a := range filters {
		for _, b := range filters[i+1:] {
			if record.FiltersOverlap(a, b) {
				return a, b, true
			}
		}
	}
	return "", "", false
}

// reserved reports whether a filter matches Postrider's own topics.
func (in *Ingress) reserved(filter string) bool {
	return record.FiltersOverlap(filter, in.Topics.Base()+"+/+/+/#")
}

// separate returns filters that cover two overlapping filters and do not overlap each other.
//
//	a/#, a/b      →  a/#
//	a/+/c, a/b/+  →  a/+/+
//	a/#, +/b      →  a, +/+, a/+/+/#
func separate(a, b string) []string {
	x, openX := filterLevels(a)
	y, openY := filterLevels(b)
	if len(x) > len(y) || len(x) == len(y) && !openX {
		a, x, openX, y, openY = b, y, openY, x, openX
	}

	// Now x has no more levels than y, and ends in # unless both match topics of one and the same depth.
	var filters []string
	covers := true
	for i, level := range x {
		covers = covers && (level == "+" || level == y[i])
	}
	if covers {
		return []string{a}
	}

	for len(x) < len(y) { // keep the depths that y does not reach as they are
		if f := strings.Join(x, "/"); f != "" {
			filters = append(filters, f)
		}
		x = append(x, "+")
	}
	for i := range y {
		if y[i] != x[i] {
			y[i] = "+"
		}
	}

	if openY {
		return append(filters, strings.Join(y, "/")+"/#")
	}
	filters = append(filters, strings.Join(y, "/"))
	if openX {
		filters = append(filters, strings.Join(x, "/")+"/+/#")
	}
	return filters
}

// filterLevels returns the levels of a filter without a final #, and whether it has one.
func filterLevels(filter string) (levels []string, open bool) {
	levels = strings.Split(filter, "/")
	if last := len(levels) - 1; levels[last] == "#" {
		return levels[:last], true
	}
	return levels, false
}

// DottedFilter returns the filter of a rule that would match topic if the dots in the filter were slashes, or "" if
// there is none. RabbitMQ turns the dots of a topic into slashes.
func (in *Ingress) DottedFilter(topic string) string {
	for _, r := range in.Rules {
		if strings.Contains(r.Filter, ".") && record.FilterMatches(strings.ReplaceAll(r.Filter, ".", "/"), topic) {
			return r.Filter
		}
	}
	return ""
}

// Covers reports whether one of the filters matches topic.
func Covers(filters []string, topic string) bool {
	return slices.ContainsFunc(filters, func(f string) bool { return record.FilterMatches(f, topic) })
}

// CoversFilter reports whether the filters together match every topic that filter matches.
func CoversFilter(filters []string, filter string) bool {
	const other = "\x00" // a level that only a wildcard matches
	levels, open := filterLevels(strings.ReplaceAll(filter, "+", other))
	for ; ; levels = append(levels, other) {
		if topic := strings.Join(levels, "/"); topic != "" && !Covers(filters, topic) {
			return false
		}

		asDeep := func(f string) bool { return strings.Count(f, "/")+1 >= len(levels) }
		if !open || !slices.ContainsFunc(filters, asDeep) {
			return len(filters) > 0
		}
	}
}

// shareInput reports whether two rules that match topic have the same agent and run for it, and one of them is merged.
func (in *Ingress) shareInput(a, b Rule, topic string) bool {
	runOf := func(r Rule) string {
		if IsMode(r.Run) {
			return "\x00" + r.Run // no topic has a NUL
		}
		run, _ := expandTemplate(r.Run, strings.Split(topic, "/"), true) // Check has validated the template
		return run
	}
	merged := in.index().merged
	return a.Agent == b.Agent && (merged[a] || merged[b]) && (a.Run == "") == (b.Run == "") && runOf(a) == runOf(b)
}
