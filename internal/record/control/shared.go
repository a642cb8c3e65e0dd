package control

import (
	"strings"

	"postrider/internal/record"
)

// Every node receives the requests on a shared sync topic, and replies from the beginning to a request for heads that
// has no cursor for it. The methods in this file limit such a request to the nodes for which it is meant.

// NameSpan selects the names from From, inclusive, to Before, exclusive, in byte order.
type NameSpan struct {
	From   string `json:"from"`
	Before string `json:"before"`
}

// OnlyName returns the span that contains no other name than the given one.
func OnlyName(name string) *NameSpan { return &NameSpan{name, name + "-"} }

// WantsHeads reports whether the request asks the node for heads.
func (m *Sync) WantsHeads(node string) bool {
	if m.Nodes == nil {
		return len(m.Ranges) == 0
	}
	return m.Nodes.From <= node && node < m.Nodes.Before
}

// OnlyFor returns a poll or a request for heads that only one node answers, which must run 0.2.0 or later. The request
// is for the shared topic of a tenant and partition.
func (m *Sync) OnlyFor(node, tenant string, part int) *Sync {
	p := *m
	p.Nodes, p.Ranges = OnlyName(node), []Range{placeholderRange(tenant, part)}
	return &p
}

// OnlyForLegacy returns a request for heads that only 0.1.0 nodes answer, because they do not know Nodes. If not all
// cursors fit, the last ones are left out.
func (m *Sync) OnlyForLegacy() *Sync {
	p := *m
	p.Nodes = &NameSpan{}
	p.After = m.After[:record.CountFitting(len(m.After), func(k int) []byte {
		p.After = m.After[:k]
		return p.Append(nil)
	})]
	return &p
}

// AnnounceOnly returns a request for the given sync topic that asks every node for its birth, and no node for heads or
// events.
func (m *Sync) AnnounceOnly(tenant string, part int) *Sync {
	p := *m
	p.Announce, p.Nodes, p.Ranges = true, &NameSpan{}, []Range{placeholderRange(tenant, part)}
	return &p
}

// placeholderRange returns a range that no node serves, because its run is not in the partition. It makes 0.1.0 nodes
// take a request for a resend request to another node.
func placeholderRange(tenant string, part int) Range {
	g := Range{Node: "-", Run: "0", Branch: strings.Repeat("0", 26), From: 1, To: 1}
	if record.Partition(tenant, g.Run) == part {
		g.Run = "1" // differs from "0" in the lowest bit, and so does its partition
	}
	return g
}
