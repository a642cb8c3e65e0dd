package relay

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/retry"
)

// A broker can acknowledge an event and still lose it, so folds check for gaps themselves. A fold sends sync requests for
// the heads (the last shipped event of each branch) and for ranges of missing events. Replies yield to live records and are
// sent in small bursts. Requests are not stored: a fold that gets no reply repeats its request.
//
// When the broker rejects a burst, the rest of its range is queued behind the other requests and sent one event at a time.
// An event that is also rejected in isolation is skipped. The fold counts that as a failed resend, and after several
// failed resends it requests a mark instead. The node then sends a mark in the event's place.

const (
	maxQueuedSyncs   = 256  // further requests are dropped
	maxResendPerTurn = 1024 // records resent for one request before the next request is served
)

// syncRequest is a fold's request to all nodes of a tenant about one partition.
type syncRequest struct {
	tenant string
	part   int
	record.Sync

	isolated bool  // send one event at a time, because the broker rejected a burst
	skipLSN  int64 // the event that the broker also rejected in isolation
}

// handleSync parses and queues a message from a sync topic.
func (r *Relay) handleSync(topic record.Topic, payload []byte) {
	m, err := record.ParseSync(payload)
	if err != nil {
		if r.throttle.Allow("sync") {
			r.log.Warn("ignoring an invalid sync request", "tenant", topic.Tenant, "err", err)
		}
		return
	}
	r.enqueueSync(syncRequest{tenant: topic.Tenant, part: topic.Part, Sync: m})
}

func (r *Relay) enqueueSync(q syncRequest) {
	select {
	case r.syncRequests <- q:
	default:
	}
}

// syncLoop replies to sync requests until ctx ends. Its errors and panics do not end the session.
func (s *session) syncLoop(ctx context.Context) error {
	retry.Sleep(ctx, s.r.resendPause.remaining())
	for {
		if ctx.Err() != nil || s.conn.Err() != nil { // leave the queued requests to the next session
			<-ctx.Done()
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case q := <-s.r.syncRequests:
			err := recovering(func() error { return s.reply(ctx, q) })()
			if ctx.Err() != nil && s.conn.Err() == nil {
				return nil
			}
			if err != nil && s.conn.Err() != nil {
				s.r.resendPause.start(stableSessionAge)
			}
			if err != nil && s.r.throttle.Allow("answer") {
				s.r.log.Warn("reply to a sync request failed; the fold will retry", "fold", q.Fold, "tenant", q.tenant, "err", err)
			}
		}
	}
}

func (s *session) reply(ctx context.Context, q syncRequest) error {
	if len(q.Ranges) == 0 {
		return s.replyHeads(ctx, q)
	}
	for i, g := range q.Ranges {
		if g.Node != s.r.box.Node() || record.Partition(q.tenant, g.Run) != q.part {
			continue
		}
		next, err := s.resend(ctx, q, g)
		if err != nil {
			if q.Ranges = q.Ranges[i+1:]; len(q.Ranges) > 0 {
				s.r.enqueueSync(q)
			}
			if next != nil {
				s.r.enqueueSync(*next)
			}
			return err
		}
		if next != nil { // serve the other requests first
			next.Ranges = append(next.Ranges, q.Ranges[i+1:]...)
			s.r.enqueueSync(*next)
			return nil
		}
	}
	return nil
}

// replyHeads publishes, to all folds, the heads of the branches shipped after the request's cursor.
func (s *session) replyHeads(ctx context.Context, q syncRequest) error {
	if s.r.headsPause.remaining() > 0 {
		return nil
	}
	var after record.Cursor
	for _, c := range q.After {
		if c.Node == s.r.box.Node() {
			after = c
		}
	}
	for more := true; more; {
		var h *record.Heads
		var err error
		if h, more, err = s.r.box.Heads(ctx, q.tenant, q.part, after); h == nil || err != nil {
			return err
		}
		s.yield(ctx)
		if err := s.sendBurst(ctx, message{s.r.topics.Heads(q.tenant, q.part), h.Append(nil)}); err != nil {
			if possiblyRejected(err) { // requests for the other partitions are queued too, and each would cost a connection
				s.r.headsPause.start(2 * stableSessionAge)
			}
			return err
		}
		after = record.Cursor{Node: h.Node, Epoch: h.Epoch, Seq: h.Seq}
	}
	return nil
}

// resend sends the events of a range, up to about maxResendPerTurn. It returns a request for the rest, also after an
// error, or nil if nothing is left to send.
func (s *session) resend(ctx context.Context, q syncRequest, g record.Range) (next *syncRequest, err error) {
	topic := s.r.topics.Resend(q.tenant, q.Fold, g.Node, g.Run)
	q.Ranges = []record.Range{g}
	rest := &q.Ranges[0]
	for sent := 0; sent <= maxResendPerTurn; {
		a, err := s.r.box.Answer(ctx, q.tenant, *rest)
		if err != nil {
			return nil, err
		}
		var messages []message
		var lsns []int64 // the LSN of each message; 0 if the message is not an event
		add := func(lsn int64, payload []byte) {
			messages, lsns = append(messages, message{topic, payload}), append(lsns, lsn)
		}
		if a.Hole != nil {
			add(0, a.Hole.Append(nil))
		}
		for i := range a.Events {
			if e := &a.Events[i]; e.LSN != q.skipLSN {
				add(e.LSN, e.AppendCloudEvent(nil))
			}
		}
		if a.Upto >= g.To && a.Complete {
			add(0, (&record.Answered{Branch: g.Branch, From: g.From, To: g.To}).Append(nil))
		}
		s.yield(ctx)
		for i, n := 0, 1; i < len(messages); i += n {
			if !q.isolated {
				n = burstLen(messages[i:])
			}
			if err := s.sendBurst(ctx, messages[i:i+n]...); err != nil {
				return q.remainder(err, lsns[i]), err
			}
		}
		if a.Upto >= g.To {
			return nil, nil
		}
		sent += len(messages)
		rest.From = a.Upto + 1
	}
	return &q, nil
}

// remainder returns the unsent part of a single-range request after a failed burst, or nil to drop the request. lsn is the
// LSN of the burst's first message, or 0 if that message was not an event.
func (q *syncRequest) remainder(err error, lsn int64) *syncRequest {
	if !possiblyRejected(err) || q.isolated && lsn == 0 {
		return nil
	}
	if q.isolated {
		q.skipLSN = lsn
	}
	q.isolated, q.Ranges[0].From = true, max(q.Ranges[0].From, lsn)
	return q
}
