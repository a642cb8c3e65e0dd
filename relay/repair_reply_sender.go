package relay

import (
	"context"
	"slices"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

const (
	// maxTurn is how long replies may keep retried commands and forwarded inputs waiting.
	maxTurn = 250 * time.Millisecond
	// readAhead is the payload size up to which short replies are read before any is published. They then share network
	// writes, and a commit at the fold.
	readAhead = burstBytes / 2
)

// replySender publishes the replies to sync requests. It keeps up to burstBytes in flight and sends more with each
// PUBACK. Waiting for all PUBACKs of a reply would cost a round trip per request, plus 40 ms at a broker that uses
// Nagle's algorithm. While live records are in flight, it yields to them after each burstBytes.
//
// When the broker rejects a message, the unacknowledged requests are queued again and sent one event at a time. An
// event that is also rejected in isolation is skipped. The fold counts that as a failed resend, and after several
// failed resends it requests a mark instead.
type replySender struct {
	r   *repairer
	out *sideChannel

	// unsent has the replies that were read from the database, but are not completely published. next is the index of the
	// next message of the first.
	unsent []*reply
	next   int
	// inFlight has the messages that await their PUBACKs, and bytes is the size of their payloads.
	inFlight []sentReply
	bytes    int

	// acksCommitted is true once this turn has called commitAcks. A commit for each request would slow down a long repair.
	acksCommitted bool
}

// sentReply is a message of a reply that awaits its PUBACK.
type sentReply struct {
	reply    *reply
	index    int
	delivery mqtt.Delivery
	at       time.Time
}

// replyLoop replies to sync requests until ctx ends. Its errors and panics do not end the session.
func (r *repairer) replyLoop(ctx context.Context, out *sideChannel) error {
	retry.Sleep(ctx, out.resendPause())

	w := replySender{r: r, out: out}
	for ctx.Err() == nil && out.open() { // otherwise, leave the queued requests to the next session
		if len(w.unsent) == 0 && r.syncRequests.empty() {
			select {
			case <-ctx.Done():
			case <-r.syncRequests.added:
			}
			continue
		}

		out.yield(ctx)
		err := recovering(func() error { return w.turn(ctx) })()
		if err == nil {
			continue
		}
		if ctx.Err() != nil && out.open() {
			continue
		}

		if possiblyRejected(err) {
			w.isolate()
		}
		w = replySender{r: r, out: out}
		out.resendFailed()
		r.warnReplyFailed(err)
	}

	<-ctx.Done()
	return nil
}

func (r *repairer) warnReplyFailed(err error, attrs ...any) {
	if r.throttle.Allow("answer") {
		r.log.With(attrs...).Warn("reply to a sync request failed; the fold will retry", "err", err)
	}
}

// turn publishes replies until there are none or other traffic should go first, and then waits for their PUBACKs.
func (w *replySender) turn(ctx context.Context) error {
	r, out := w.r, w.out
	out.Lock()
	defer out.Unlock()
	defer out.setBurstStart(nil)

	w.acksCommitted = false
	began := time.Now()
	sent := 0 // payload bytes
	for {
		open := ctx.Err() == nil && out.open() && time.Since(began) < maxTurn
		var wake <-chan struct{}
		switch {
		case !open:
		case len(w.unsent) == 0 && r.syncRequests.empty():
			wake = r.syncRequests.added
		case len(w.unsent) == 0:
			w.read(ctx)
			continue
		default:
			size := len(w.unsent[0].messages[w.next].payload)
			yield := sent > 0 && sent+size > burstBytes && out.busy()
			if !yield && w.hasRoom(size) {
				w.publish()
				sent += size
				continue
			}
		}

		if len(w.inFlight) == 0 {
			return nil
		}
		if err := w.awaitOldest(ctx, wake); err != nil {
			return err
		}
	}
}

// read takes requests from the queue and adds their replies to unsent, unless they are empty.
func (w *replySender) read(ctx context.Context) {
	r := w.r
	for size := 0; size < readAhead && !r.syncRequests.empty(); {
		q := r.syncRequests.pop()
		if !q.unrequested && !w.acksCommitted {
			w.out.commitAcks(ctx)
			w.acksCommitted = true
		}

		p, err := r.readReply(ctx, q)
		if err != nil && ctx.Err() == nil {
			r.warnReplyFailed(err, "fold", q.Fold, "tenant", q.tenant)
		}
		if err != nil {
			return
		}

		if len(p.messages) == 0 {
			if p.rest != nil {
				r.enqueueSync(*p.rest)
			}
			return // so that turn checks the time
		}

		w.unsent = append(w.unsent, p)
		for _, m := range p.messages {
			size += len(m.payload)
		}
	}
}

// hasRoom reports whether the next message, of the given size, may be published before another PUBACK arrives.
func (w *replySender) hasRoom(size int) bool {
	if len(w.inFlight) == 0 {
		return true
	}

	isolated := w.unsent[0].request.isolated || w.inFlight[0].reply.request.isolated
	return !isolated && w.bytes+size <= burstBytes
}

func (w *replySender) publish() {
	p := w.unsent[0]
	now := time.Now()
	m := p.messages[w.next]
	if w.next == len(p.messages)-1 && len(p.request.Ranges) > 0 {
		w.r.syncRequests.cancel(p.request)
	}

	if len(w.inFlight) == 0 {
		w.out.setBurstStart(&now)
	}
	delivery := w.out.publish(m)
	w.inFlight = append(w.inFlight, sentReply{reply: p, index: w.next, delivery: delivery, at: now})
	w.bytes += len(m.payload)

	w.next++
	if w.next == len(p.messages) {
		w.unsent = slices.Delete(w.unsent, 0, 1)
		w.next = 0
	}
}

// awaitOldest waits for the PUBACK of the oldest message in flight. It returns early if wake receives a value.
func (w *replySender) awaitOldest(ctx context.Context, wake <-chan struct{}) error {
	oldest := w.inFlight[0]
	timeout := w.out.timeout(int64(w.bytes))

	if wake != nil {
		select {
		case <-wake:
			return nil
		case <-oldest.delivery.Done():
		case <-time.After(maxTurn):
		}
	}
	if err := w.out.awaitPuback(ctx, oldest.delivery, timeout); err != nil {
		return err
	}

	p := oldest.reply
	w.bytes -= len(p.messages[oldest.index].payload)
	w.inFlight[0] = sentReply{}
	w.inFlight = w.inFlight[1:]
	if len(w.inFlight) > 0 {
		w.out.setBurstStart(new(w.inFlight[0].at))
	} else {
		w.out.setBurstStart(nil)
	}

	// Queue the rest behind the other requests, so that a long one does not delay them.
	if oldest.index == len(p.messages)-1 && p.rest != nil {
		w.r.enqueueSync(*p.rest)
	}
	return nil
}

// isolate queues the unacknowledged part of each range again, after the broker may have rejected a message. The oldest
// is the most likely cause, so it goes last.
func (w *replySender) isolate() {
	r := w.r
	for _, p := range w.unsent {
		if !slices.ContainsFunc(w.inFlight, func(m sentReply) bool { return m.reply == p }) {
			r.enqueueSync(*p.request)
		}
	}

	firsts := slices.CompactFunc(w.inFlight, func(a, b sentReply) bool { return a.reply == b.reply })
	for _, m := range slices.Backward(firsts) {
		q := *m.reply.request
		lsn := m.reply.lsns[m.index]
		switch {
		case q.unrequested: // there may be no fold, and an ACL that forbids heads
			r.announcePause.start(rejectedHeadsPause)
			continue
		case len(q.Ranges) == 0: // requests for the other partitions are queued too, and each would cost a connection
			r.headsPause.start(2 * stableSessionAge)
			continue
		case q.isolated && lsn == 0:
			continue
		case q.isolated:
			q.skipLSN = lsn
		}

		q.isolated = true
		q.Ranges[0].From = max(q.Ranges[0].From, lsn)
		r.enqueueSync(q)
	}
}
