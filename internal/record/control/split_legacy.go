package control

import (
	"slices"
	"strings"

	"postrider/internal/record"
)

// These methods divide the requests to all nodes that a 0.2.0 fold sends. This version sends none, but Sync is in an
// exported signature of package outbox, so its released methods remain.

// afterAllNames sorts after every valid name.
const afterAllNames = "~"

// Split returns the messages to publish for a request on the sync topic of a tenant and partition.
//
// A node that finds no cursor of its own in a heads request replies from the beginning. Cursors that do not fit into
// one message are therefore divided by node name, and each part addresses only its span of names. Nodes of version
// 0.1.0 do not know Nodes, so these parts carry a placeholder range, which makes such nodes take them for resend
// requests to another node. They get one further part with the cursors that have no DB. If not all of those fit, the
// last ones are left out.
func (m *Sync) Split(tenant string, part int) (parts []Sync) {
	if m.Nodes == nil && len(m.Ranges) > 0 {
		return m.SplitRanges()
	}
	if m.Nodes == nil && len(m.Append(nil)) <= record.MaxControlBytes {
		return []Sync{*m}
	}

	span, cursors := NameSpan{"", afterAllNames}, slices.Clone(m.After)
	if m.Nodes != nil {
		span = *m.Nodes
	} else {
		old := slices.DeleteFunc(slices.Clone(m.After), func(c Cursor) bool { return !IsLegacy(c.DB) })
		cursors = slices.DeleteFunc(cursors, func(c Cursor) bool { return IsLegacy(c.DB) })
		p := *m
		p.After = old
		parts = append(parts, *p.OnlyForLegacy())
	}

	slices.SortStableFunc(cursors, func(a, b Cursor) int { return strings.Compare(a.Node, b.Node) })
	for span.From < span.Before {
		p := *m
		p.Ranges = []Range{placeholderRange(tenant, part)}
		first := func(k int) []byte {
			p.After, p.Nodes = cursors[:k], &NameSpan{span.From, span.Before}
			if k < len(cursors) {
				p.Nodes.Before = cursors[k].Node
			}
			return p.Append(nil)
		}

		n := record.CountFitting(len(cursors), first)
		first(n)
		if n < len(cursors) && cursors[n].Node == cursors[0].Node {
			// One name has too many databases; leave out the last ones.
			p.Nodes.Before = OnlyName(cursors[0].Node).Before
			p.After = p.After[:n-1] // makes room for the longer name
		}

		cursors = slices.DeleteFunc(slices.Clone(cursors), func(c Cursor) bool { return c.Node < p.Nodes.Before })
		parts, span.From = append(parts, p), p.Nodes.Before
	}

	return parts
}

// SplitStatus returns the messages to publish for a status on the sync topic of a tenant and partition.
func (m *Sync) SplitStatus(tenant string, part int) (parts []Sync) {
	rest := *m
	rest.Ranges = []Range{placeholderRange(tenant, part)}

	for len(parts) == 0 || len(rest.Probe)+len(rest.Confirmed) > 0 {
		first := func(k int) *Sync {
			p, probes := rest, min(k, len(rest.Probe))
			p.Probe, p.Confirmed = rest.Probe[:probes], rest.Confirmed[:k-probes]
			return &p
		}
		p := first(record.CountFitting(len(rest.Probe)+len(rest.Confirmed), func(k int) []byte {
			return first(k).Append(nil)
		}))

		rest.Probe, rest.Confirmed = rest.Probe[len(p.Probe):], rest.Confirmed[len(p.Confirmed):]
		parts = append(parts, *p)
	}

	return parts
}
