package fold

import (
	"context"
	"slices"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// headsPerPulse spreads a round of requests over time. 0.1.0 nodes drop requests beyond 256.
const headsPerPulse = 64

// legacyRequester asks the 0.1.0 nodes how far they have shipped. They do not know polls, so each round has one request
// with their cursors for each partition of their tenants.
type legacyRequester struct {
	sync    syncSender
	tenants map[string][]string // the tenants of each 0.1.0 node that is online or has no state
	covered map[string]bool     // tenants that were queued in or since the last round
	queue   []partition         // requests that have yet to be sent
}

func newLegacyRequester(sync syncSender) legacyRequester {
	return legacyRequester{sync: sync, tenants: map[string][]string{}, covered: map[string]bool{}}
}

func (r *legacyRequester) observe(o observations) {
	for _, c := range o.controls {
		switch {
		case c.heads != nil && control.IsLegacy(c.heads.DB) && !c.heads.Probe:
			r.add(c.heads.Node, c.topic.Tenant)
		case c.birth != nil && (!c.birth.Online || !control.IsLegacy(c.birth.DB)):
			delete(r.tenants, c.birth.Node)
		case c.birth != nil:
			for _, tenant := range c.birth.Tenants {
				r.add(c.birth.Node, tenant)
			}
		}
	}

	for src := range o.legacy {
		if _, known := r.sync.s.presence.get(src.node); !known { // otherwise the events may be older than the state
			r.add(src.node, src.tenant)
		}
	}
}

func (r *legacyRequester) add(node, tenant string) {
	own := r.sync.s.o.Tenant
	if (own == "" || own == tenant) && !slices.Contains(r.tenants[node], tenant) {
		r.tenants[node] = append(r.tenants[node], tenant)
		r.cover(tenant)
	}
}

// queueRound replaces the queue with the requests for every tenant that has a 0.1.0 node.
func (r *legacyRequester) queueRound() {
	r.queue, r.covered = nil, map[string]bool{}
	for _, tenants := range r.tenants {
		for _, tenant := range tenants {
			r.cover(tenant)
		}
	}
}

func (r *legacyRequester) cover(tenant string) {
	if r.covered[tenant] {
		return
	}

	r.covered[tenant] = true
	for _, part := range r.sync.s.o.Partitions {
		r.queue = append(r.queue, partition{tenant, part})
	}
}

func (r *legacyRequester) enqueue(p partition) {
	if !slices.Contains(r.queue, p) {
		r.queue = append(r.queue, p)
	}
}

// sendQueued sends up to headsPerPulse of the queued requests.
func (r *legacyRequester) sendQueued(ctx context.Context) error {
	s := r.sync.s
	for range min(len(r.queue), headsPerPulse) {
		cursors, err := s.fold.listLegacyCursors(ctx, r.queue[0])
		if err != nil {
			return err
		}

		// If the cursors do not all fit, the last are left out. Nodes that are offline will not reply.
		offline := func(c control.Cursor) int {
			state, known := s.presence.get(c.Node)
			return int(bit(known && !state.Online))
		}
		slices.SortStableFunc(cursors, func(a, b control.Cursor) int { return offline(a) - offline(b) })

		if err := r.sync.toLegacyNodes(r.queue[0], cursors); err != nil {
			return err
		}
		r.queue = r.queue[1:]
	}
	return nil
}

// listLegacyCursors returns the cursors of the 0.1.0 nodes in a partition. Those that have shipped the most come first.
func (f *Fold) listLegacyCursors(ctx context.Context, p partition) ([]control.Cursor, error) {
	return sqlite.All(ctx, f.store, "list cursors", headsCursorSQL+" AND c.db = '' ORDER BY c.seq DESC",
		[]any{p.tenant, p.part}, func(c *control.Cursor) []any { return []any{&c.Node, &c.Epoch, &c.Seq, &c.DB} })
}
