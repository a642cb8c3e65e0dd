package relay

import (
	"context"
	"slices"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// handleStatus passes a fold's sync request to the tracker of known folds, and queues the answer to a probe of this node.
func (r *Relay) handleStatus(topic record.Topic, m *control.Sync) {
	if r.o.Folds != nil {
		r.o.Folds.Observe(topic.Tenant, topic.Part, m)
	}
	if slices.Contains(m.Probe, r.box.Node()) {
		r.enqueueSync(syncRequest{tenant: topic.Tenant, part: topic.Part, probe: true, Sync: control.Sync{Fold: m.Fold, Topics: m.Topics}})
	}
}

// expandCheck queues a heads request for each partition of a check, from where the fold has confirmed it. The node therefore
// repeats its heads at every check until both they and the fold's confirmation have arrived.
func (r *Relay) expandCheck(ctx context.Context, q *syncRequest) error {
	cursors, err := r.box.ConfirmedCursors(ctx, q.Fold, q.tenant)
	if err != nil {
		return err
	}
	for _, part := range q.CheckedParts() {
		r.enqueueSync(syncRequest{tenant: q.tenant, part: part, afterCheck: true,
			Sync: control.Sync{Fold: q.Fold, Topics: q.Topics, After: cursors[part : part+1], Paged: true}})
	}
	return nil
}

// readProbeAnswer returns heads that list nothing and advance no cursor. They show the fold that the node's heads can reach it.
func (r *Relay) readProbeAnswer(ctx context.Context, q *syncRequest) (*reply, error) {
	p := &reply{request: q}
	if r.headsPause.remaining() > 0 {
		return p, nil
	}
	stored, err := r.box.Standing(ctx)
	if err != nil {
		return nil, err
	}
	h := control.Heads{Node: r.box.Node(), DB: stored.DB, Epoch: stored.Epoch, After: stored.ShipSeq, Seq: stored.ShipSeq, Probe: true}
	p.add(0, r.headsMessages(ctx, *q, h.Append(nil))...)
	return p, nil
}
