package relay

import (
	"context"
	"sync"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// No later event reveals that the broker dropped the last event of a run, and folds ask for heads only once a minute. A
// node therefore sends the heads of what it has shipped without being asked. An idle node sends nothing.

const (
	announceHeadsInterval = 20 * time.Second
	rejectedHeadsPause    = 10 * time.Minute // how long announcements stop after the broker has rejected one
)

// sentHeads holds, for each partition, where the last heads ended. Folds that received them have their cursors there.
type sentHeads struct {
	mu      sync.Mutex
	cursors map[syncKey]control.Cursor

	// The shipments up to announced have been announced in all partitions. announceHeadsLoop owns it.
	announced *control.Cursor
	// firstSeq is the last shipment before the first session.
	firstSeq int64
}

// set records the end of the last heads. The zero cursor means that they were incomplete.
func (s *sentHeads) set(tenant string, part int, c control.Cursor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cursors == nil {
		s.cursors = map[syncKey]control.Cursor{}
	}
	s.cursors[syncKey{tenant: tenant, part: part}] = c
}

func (s *sentHeads) get(tenant string, part int) control.Cursor {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cursors[syncKey{tenant: tenant, part: part}]
}

// prepare notes where announcements begin. It must be called before a session ships anything.
func (r *repairer) prepare(ctx context.Context, _ int64) error {
	if r.headsSent.announced != nil {
		return nil
	}
	stored, err := r.box.Standing(ctx)
	if err != nil {
		return err
	}

	r.headsSent.firstSeq = stored.ShipSeq
	r.headsSent.announced = &control.Cursor{Node: r.box.Node(), Epoch: stored.Epoch, Seq: stored.ShipSeq, DB: stored.DB}
	return nil
}

// announceHeadsLoop runs until ctx ends. Its errors do not end the session.
func (r *repairer) announceHeadsLoop(ctx context.Context, _ *sideChannel) error {
	tick := time.NewTicker(announceHeadsInterval)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}

		if r.announcePause.remaining() > 0 {
			continue
		}
		if err := r.announceHeads(ctx); err != nil && ctx.Err() == nil && r.throttle.Allow("announce heads") {
			r.log.Warn("cannot announce heads; will retry", "err", err)
		}
	}
}

// announceHeads queues one page of heads for each partition in which something was shipped since the last call. A fold
// whose cursor is before that page, or that sees that more follow, requests the others.
func (r *repairer) announceHeads(ctx context.Context) error {
	since := r.headsSent.announced
	stored, err := r.box.Standing(ctx)
	if err != nil || stored.ShipSeq == since.Seq {
		return err
	}

	for _, tenant := range stored.Tenants {
		shipped, err := r.box.ShippedPartitions(ctx, tenant, since.Seq)
		if err != nil {
			return err
		}

		for _, part := range shipped {
			after := r.headsSent.get(tenant, part)
			if after.Seq == 0 {
				after = *since
			}
			r.enqueueSync(syncRequest{
				tenant:      tenant,
				part:        part,
				unrequested: true,
				Sync:        control.Sync{After: []control.Cursor{after}, Paged: true, Topics: record.ReadsBoth},
			})
		}
	}

	since.Epoch, since.Seq = stored.Epoch, stored.ShipSeq
	return nil
}
