package ingress

import (
	"slices"

	"postrider/internal/record"
)

// Ignores reports whether a topic is excluded from the rules.
func (in *Ingress) Ignores(topic string) bool { return Covers(in.Ignore, topic) }

// UnusedIgnores returns the filters of Ignore that exclude no topic of any rule, and so are probably mistakes.
func (in *Ingress) UnusedIgnores() []string {
	return slices.DeleteFunc(slices.Clone(in.Ignore), func(filter string) bool {
		return slices.ContainsFunc(in.Rules, func(r Rule) bool { return record.FiltersOverlap(r.Filter, filter) })
	})
}
