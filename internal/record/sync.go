package record

// Cursor is a consumer's position in the shipments of one node.
type Cursor struct {
	Node  string `json:"node"`
	Epoch int64  `json:"epoch"`
	Seq   int64  `json:"seq"`
	DB    string `json:"db,omitempty"`
}

// Range is an inclusive range of LSNs on one branch that a fold asks a node to resend.
type Range struct {
	Node   string `json:"node"`
	Run    string `json:"run"`
	Branch string `json:"branch"`
	From   int64  `json:"from"`
	To     int64  `json:"to"`
	Mark   bool   `json:"mark"` // send marks instead of the events, because several resends have failed
	// Confirm asks the node to set Record.Confirmed on the events. A fold uses it to resolve conflicts after a restore.
	Confirm bool `json:"confirm,omitempty"`
	// DB, if it is set, makes any other database with the node's name ignore the range.
	DB string `json:"db,omitempty"`
}

// Sync is a sync request, which a fold sends to all nodes of a tenant. The topic names the tenant and the partition.
//
// A request with Ranges asks the nodes to resend those events. A request without Ranges asks for the heads of all branches
// shipped after the cursors in After. A node that has no cursor in After replies from the beginning, so a nil After (JSON
// null) requests everything.
type Sync struct {
	Fold string `json:"fold"`
	// Announce also asks every node, whatever its tenants, to publish its birth again.
	Announce bool     `json:"announce,omitempty"`
	After    []Cursor `json:"after"`
	Ranges   []Range  `json:"ranges"`

	// Nodes, if it is set, makes this a request for the heads of these nodes only. Ranges is then a placeholder; see Split.
	Nodes *NameSpan `json:"nodes,omitempty"`
	// Paged asks each node for one page of heads. The fold requests the next page when it has stored this one.
	Paged bool `json:"paged,omitempty"`
	// Topics says on which topics the fold reads heads: ReadsNamed, ReadsBoth, or only the legacy ones if it is empty.
	Topics string `json:"topics,omitempty"`

	// Check, if it is not 0, has bit n set for each partition n that the fold consumes. It replaces the cursors: a node reports
	// the heads of these partitions after the fold's last confirmation, and sends nothing if the fold has confirmed everything.
	// Nodes of earlier versions take the request for one without a cursor.
	Check uint16 `json:"check,omitempty"`

	// Probe lists the nodes that must reply on the heads topic, even if they have nothing to report.
	Probe     []string    `json:"probe_nodes,omitempty"`
	Consumes  *Scope      `json:"consumes,omitempty"`
	Confirmed []Confirmed `json:"confirmed,omitempty"` // requires Consumes
}

// Append appends the message to dst as JSON.
func (m *Sync) Append(dst []byte) []byte {
	dst = appendField(dst, `{"fold":`, m.Fold)
	if m.Announce {
		dst = append(dst, `,"announce":true`...)
	}
	if m.After == nil {
		dst = append(dst, `,"after":null`...)
	} else {
		dst = appendList(dst, `,"after":`, m.After, func(dst []byte, c Cursor) []byte {
			dst = appendField(dst, `{"node":`, c.Node)
			dst = appendNumber(dst, `,"epoch":`, c.Epoch)
			dst = appendNumber(dst, `,"seq":`, c.Seq)
			return append(appendOptional(dst, `,"db":`, c.DB), '}')
		})
	}
	dst = appendList(dst, `,"ranges":`, m.Ranges, func(dst []byte, g Range) []byte {
		dst = appendField(dst, `{"node":`, g.Node)
		dst = appendField(dst, `,"run":`, g.Run)
		dst = appendField(dst, `,"branch":`, g.Branch)
		dst = appendNumber(dst, `,"from":`, g.From)
		dst = appendNumber(dst, `,"to":`, g.To)
		dst = appendBool(dst, `,"mark":`, g.Mark)
		if g.Confirm {
			dst = append(dst, `,"confirm":true`...)
		}
		return append(appendOptional(dst, `,"db":`, g.DB), '}')
	})
	if m.Nodes != nil {
		dst = appendField(dst, `,"nodes":{"from":`, m.Nodes.From)
		dst = append(appendField(dst, `,"before":`, m.Nodes.Before), '}')
	}
	if m.Paged {
		dst = append(dst, `,"paged":true`...)
	}
	dst = appendOptional(dst, `,"topics":`, m.Topics)
	dst = appendNonzero(dst, `,"check":`, int64(m.Check))
	dst = m.appendStatus(dst)
	return append(dst, '}')
}

// ParseSync parses and validates a sync request.
func ParseSync(b []byte) (Sync, error) {
	var m Sync
	c := unmarshal("sync", b, &m)
	c.name("fold", m.Fold)
	for _, a := range m.After {
		c.name("after.node", a.Node)
		c.atLeast("after.epoch", a.Epoch, 0)
		c.atLeast("after.seq", a.Seq, 0)
		c.database("after.db", a.DB)
	}
	for _, g := range m.Ranges {
		c.name("ranges.node", g.Node)
		c.run("ranges.run", g.Run)
		c.branch("ranges.branch", g.Branch)
		c.lsnRange("ranges", g.From, g.To)
		c.database("ranges.db", g.DB)
	}
	m.checkStatus(c)
	return m, c.err
}
