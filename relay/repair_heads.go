package relay

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/outbox"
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
	if err != nil {
		return err
	}
	if stored.ShipSeq == since.Seq {
		return nil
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
				After:       []control.Cursor{after},
				Paged:       true,
			})
		}
	}

	since.Epoch = stored.Epoch
	since.Seq = stored.ShipSeq
	return nil
}

// A node that has stopped answers no poll, and may never return. Its last heads are then a fold's only way to notice
// that the broker lost its last events. They list everything that no fold has confirmed, because earlier announcements
// may have been lost too, and a killed process has announced nothing.

// stopReadTimeout limits the database reads that precede the last heads, and again the offline state. Options.Grace is
// too short for a stalled disk.
const stopReadTimeout = 4 * time.Second

// announceLastHeads publishes those heads after a session has stopped shipping. From the first message, it takes at
// most Options.Grace, and reports whether the broker has acknowledged everything in that time. last has the heads'
// events, latest shipment first. r may be nil.
func (r *repairer) announceLastHeads(stopped context.Context, conn Conn) (last []control.LastEvent, acked bool) {
	if r == nil || r.o.Birth.lostName() {
		return nil, true
	}
	if r.headsPause.remaining() > 0 || r.announcePause.remaining() > 0 {
		return nil, true // the broker would disconnect before the offline state
	}

	ctx, cancel := context.WithCancelCause(context.WithoutCancel(stopped))
	defer cancel(nil)
	limit := time.AfterFunc(max(stopReadTimeout, r.o.Grace), func() { cancel(context.DeadlineExceeded) })
	defer limit.Stop()
	startGrace := sync.OnceFunc(func() { limit.Reset(r.o.Grace) })

	w := lastHeadsWriter{conn: conn}
	var listed []control.Head
	err := r.eachLastHeads(ctx, func(tenant string, part int, h *control.Heads) error {
		startGrace()
		listed = append(listed, h.Runs...)
		return w.publish(ctx, r.headsMessage(tenant, part, h))
	})
	if err == nil {
		err = w.awaitBelow(ctx, 1)
	}

	if err != nil {
		r.log.Warn("the last heads could not be announced; folds check the last events when the node returns",
			"err", cmp.Or(context.Cause(ctx), err))
	}
	return lastEvents(listed), err == nil || len(w.inFlight) == 0
}

func lastEvents(heads []control.Head) (last []control.LastEvent) {
	slices.SortStableFunc(heads, func(a, b control.Head) int { return cmp.Compare(b.ShipSeq, a.ShipSeq) })
	for _, h := range heads {
		if h.EventLSN > 0 {
			last = append(last, control.LastEvent{Branch: h.Branch, LSN: h.EventLSN})
		}
	}
	return last
}

// eachLastHeads visits the messages of the last heads.
func (r *repairer) eachLastHeads(ctx context.Context, visit func(tenant string, part int, h *control.Heads) error) error {
	stored, err := r.box.Standing(ctx)
	if err != nil {
		return err
	}
	folds, err := r.box.Folds(ctx)
	if err != nil {
		return err
	}

	for _, tenant := range stored.Tenants {
		starts, err := r.lastHeadsStarts(ctx, folds, tenant)
		if err != nil {
			return err
		}
		parts, err := r.box.ShippedPartitions(ctx, tenant, slices.Min(starts[:]))
		if err != nil {
			return err
		}

		for _, part := range parts {
			after := control.Cursor{Node: r.box.Node(), DB: stored.DB, Epoch: stored.Epoch, Seq: starts[part]}
			err := r.eachHeadsPage(ctx, tenant, part, after, func(h *control.Heads) error { return visit(tenant, part, h) })
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// lastHeadsStarts returns the shipment after which the last heads of each partition start. No fold that is up to date
// has its cursor before it, so each can advance to the end.
func (r *repairer) lastHeadsStarts(
	ctx context.Context, folds []outbox.FoldStatus, tenant string,
) (starts [record.Partitions]int64, err error) {
	unconfirmed := r.headsSent.firstSeq
	for _, f := range folds {
		cursors, err := r.box.ConfirmedCursors(ctx, f.Name, tenant)
		if err != nil {
			return starts, err
		}

		unconfirmed = min(unconfirmed, f.ConfirmedSeq)
		for part, c := range cursors {
			starts[part] = max(starts[part], c.Seq)
		}
	}

	for part, confirmed := range starts {
		if confirmed == 0 {
			starts[part] = unconfirmed
		}
	}
	return starts, nil
}

// eachHeadsPage visits the messages that list all heads of a partition after a cursor.
func (r *repairer) eachHeadsPage(
	ctx context.Context, tenant string, part int, after control.Cursor, visit func(*control.Heads) error,
) error {
	for {
		h, more, err := r.box.Heads(ctx, tenant, part, after)
		if err != nil {
			return err
		}
		if h == nil {
			return nil
		}

		h.Partial = more
		for _, m := range h.Split() {
			if err := visit(&m); err != nil {
				return err
			}
		}
		if !more {
			return nil
		}
		after.Seq = h.Seq
	}
}

// lastHeadsWindow is the number of messages in flight, which the offline state may have to wait behind.
const lastHeadsWindow = burstBytes / record.MaxControlBytes

// lastHeadsWriter publishes within that window.
type lastHeadsWriter struct {
	conn     Conn
	inFlight []mqtt.Delivery
}

func (w *lastHeadsWriter) publish(ctx context.Context, m message) error {
	if err := w.awaitBelow(ctx, lastHeadsWindow); err != nil {
		return err
	}
	w.inFlight = append(w.inFlight, w.conn.Publish(m.topic, false, m.payload))
	return ctx.Err()
}

// awaitBelow waits until fewer than n messages are in flight.
func (w *lastHeadsWriter) awaitBelow(ctx context.Context, n int) error {
	for ; len(w.inFlight) >= n; w.inFlight = w.inFlight[1:] {
		select {
		case <-w.inFlight[0].Done():
			if err := w.inFlight[0].Error(); err != nil {
				return err
			}
		case <-w.conn.Lost():
			return errLost
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
