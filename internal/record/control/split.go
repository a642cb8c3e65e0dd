package control

import (
	"math"
	"slices"
	"strings"

	"postrider/internal/record"
)

// Split divides heads, whose Runs must be sorted by ShipSeq. Each part starts where the previous one ends, so a fold
// does not advance its cursor past a lost part. If branches with one ShipSeq fill several parts, all but the last of
// these have After equal to Seq, which advances no cursor.
func (m *Heads) Split() (parts []Heads) {
	for rest := *m; ; {
		part := rest
		part.Partial = true
		n := record.CountFitting(len(rest.Runs), func(k int) []byte {
			part.After, part.Runs = rest.Seq, rest.Runs[:k] // no part has larger numbers
			return part.Append(nil)
		})
		if n == len(rest.Runs) {
			return append(parts, rest)
		}

		next := rest.Runs[n].ShipSeq
		if whole := slices.IndexFunc(rest.Runs, func(h Head) bool { return h.ShipSeq == next }); whole > 0 {
			n = whole
			part.After, part.Seq = rest.After, rest.Runs[n-1].ShipSeq
			rest.After = part.Seq
		} else {
			part.After, part.Seq = next, next
		}

		part.Runs, part.More, rest.Runs = rest.Runs[:n], false, rest.Runs[n:]
		part.Expired, part.Gone = "", nil // only the last part needs them
		parts = append(parts, part)
	}
}

// Split divides a birth message. The parts differ only in Tenants and Public, and their number does not depend on
// ShipSeq.
func (m *Birth) Split() (parts []Birth) {
	for rest := *m; len(parts) == 0 || len(rest.Tenants)+len(rest.Public) > 0; {
		first := func(k int) Birth {
			part, tenants := rest, min(k, len(rest.Tenants))
			part.Tenants, part.Public = rest.Tenants[:tenants], rest.Public[:k-tenants]
			return part
		}
		part := first(record.CountFitting(len(rest.Tenants)+len(rest.Public), func(k int) []byte {
			part := first(k)
			part.ShipSeq = math.MaxInt64
			return part.Append(nil)
		}))

		rest.Tenants, rest.Public = rest.Tenants[len(part.Tenants):], rest.Public[len(part.Public):]
		parts = append(parts, part)
	}

	return parts
}

// NameSpan selects the names from From, inclusive, to Before, exclusive, in byte order.
type NameSpan struct {
	From   string `json:"from"`
	Before string `json:"before"`
}

// afterAllNames sorts after every valid name.
const afterAllNames = "~"

// OnlyName returns the span that contains no other name than the given one.
func OnlyName(name string) *NameSpan { return &NameSpan{name, name + "-"} }

// WantsHeads reports whether the request asks the node for heads.
func (m *Sync) WantsHeads(node string) bool {
	if m.Nodes == nil {
		return len(m.Ranges) == 0
	}
	return m.Nodes.From <= node && node < m.Nodes.Before
}

// Split returns the messages to publish for a request on the sync topic of a tenant and partition.
//
// A node that finds no cursor of its own in a heads request replies from the beginning. Cursors that do not fit into
// one message are therefore divided by node name, and each part addresses only its span of names. Nodes of version
// 0.1.0 do not know Nodes, so these parts carry a placeholder range, which makes such nodes take them for resend
// requests to another node. They get one further part with the cursors that have no DB. If not all of those fit, the
// last ones are left out.
func (m *Sync) Split(tenant string, part int) (parts []Sync) {
	if m.Nodes == nil && len(m.Ranges) > 0 {
		for ranges := m.Ranges; len(ranges) > 0; {
			p := *m
			n := record.CountFitting(len(ranges), func(k int) []byte {
				p.Ranges = ranges[:k]
				return p.Append(nil)
			})
			p.Ranges, ranges = ranges[:n], ranges[n:]
			parts = append(parts, p)
		}
		return parts
	}
	if m.Nodes == nil && len(m.Append(nil)) <= record.MaxControlBytes {
		return []Sync{*m}
	}

	span, cursors := NameSpan{"", afterAllNames}, slices.Clone(m.After)
	if m.Nodes != nil {
		span = *m.Nodes
	} else {
		old := slices.DeleteFunc(slices.Clone(m.After), func(c Cursor) bool { return c.DB != "" })
		cursors = slices.DeleteFunc(cursors, func(c Cursor) bool { return c.DB == "" })
		p := *m
		p.Nodes = &NameSpan{} // empty, so that current nodes ignore this part
		p.After = old[:record.CountFitting(len(old), func(k int) []byte {
			p.After = old[:k]
			return p.Append(nil)
		})]
		parts = append(parts, p)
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

// placeholderRange returns a range that no node serves, because its run is not in the partition.
func placeholderRange(tenant string, part int) Range {
	g := Range{Node: "-", Run: "0", Branch: strings.Repeat("0", 26), From: 1, To: 1}
	if record.Partition(tenant, g.Run) == part {
		g.Run = "1" // differs from "0" in the lowest bit, and so does its partition
	}
	return g
}
