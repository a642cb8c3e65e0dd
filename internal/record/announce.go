package record

// AnnounceOnly returns a request for the given sync topic that asks every node for its birth, and no node for heads or events.
func (m *Sync) AnnounceOnly(tenant string, part int) *Sync {
	return &Sync{Fold: m.Fold, Topics: m.Topics, Announce: true, Nodes: &NameSpan{}, Ranges: []Range{placeholderRange(tenant, part)}}
}
