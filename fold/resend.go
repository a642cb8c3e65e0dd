package fold

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

// A broker's PUBACK does not mean that a consumer received the message: the broker may still drop it. So the fold looks for
// missing events and requests them from their node:
//
//  1. For each partition of each tenant, the fold asks what was shipped after its cursors. It does so every AskEvery, when
//     a new tenant appears, and after a repair. Nodes that have shipped more reply with the head of each branch.
//  2. If an event or a head refers to an event that has not arrived, the fold requests that range.
//  3. The node sends the events, a hole for those it has removed, and an "answered" message. These replies have lower
//     priority than the records that it is shipping.
//
// After maxFailedResends replies without the event, the fold requests a mark instead.

const (
	maxRequestRanges = 100 // ranges per request
	maxDelayFactor   = 16  // the delay between requests for the same event grows to this multiple of AskEvery
)

// requestState tracks the resend requests for one missing event.
type requestState struct {
	attempts     int
	notBefore    time.Time // earliest time of the next request
	nodeConnects int       // presence.connects of the event's node; a reconnect resets the backoff
	lastScan     int       // the last scan that found the event missing
	from         int64     // start of the missing range in that scan
}

type eventKey struct{ branch, lsn int64 }

// requester requests heads and missing events on one connection.
type requester struct {
	s        *Subscriber
	conn     *mqtt.Subscriber
	pending  map[eventKey]*requestState
	scan     int
	repaired bool // a requested event has arrived since the last heads request

	tenants []string // covered by the last heads request
}

// runRequester runs until ctx or the connection ends. A failed scan is retried on the next tick.
func (s *Subscriber) runRequester(ctx context.Context, conn *mqtt.Subscriber) {
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("resend requests stopped until the next session", "err", fmt.Errorf("panic: %v\n%s", p, debug.Stack()))
		}
	}()
	r := &requester{s: s, conn: conn, pending: map[eventKey]*requestState{}}
	ticker := time.NewTicker(max(s.o.AskEvery/60, time.Millisecond))
	defer ticker.Stop()
	var heads time.Time
	var throttle retry.Throttle
	for {
		select {
		case <-ticker.C:
		case <-conn.Lost():
			return
		case <-ctx.Done():
			return
		}
		err := r.requestMissing(ctx)
		// Request heads after a repair, because a broker that left gaps has probably dropped the last events of some runs too.
		// See TestGapTriggersAHeadsRequest.
		if err == nil && (time.Since(heads) >= s.o.AskEvery || r.hasNewTenants() || r.repaired && len(r.pending) == 0) {
			heads, r.repaired = time.Now(), false
			err = r.requestHeads(ctx)
		}
		if err != nil && ctx.Err() == nil && conn.Err() == nil && throttle.Allow("request") {
			s.log.Warn("cannot request missing events; will retry", "err", err)
		}
	}
}

// hasNewTenants reports whether a node has tenants that the last heads request did not cover.
func (r *requester) hasNewTenants() bool {
	return r.s.o.Tenant == "" && slices.ContainsFunc(r.s.presence.tenants(), func(t string) bool { return !slices.Contains(r.tenants, t) })
}

func (r *requester) send(tenant string, part int, m record.Sync) error {
	m.Fold, m.Topics = r.s.fold.name, r.s.readsTopics()
	return r.conn.PublishQoS0(r.s.o.Topics.Sync(tenant, part), m.Append(nil))
}

// requestHeads asks the nodes how far they have shipped, for every tenant known from events or birth messages.
func (r *requester) requestHeads(ctx context.Context) error {
	type partition struct {
		tenant string
		part   int
	}
	cursors := map[partition][]record.Cursor{}
	tenants, err := r.s.fold.listCursors(ctx, func(tenant string, part int, c record.Cursor) {
		cursors[partition{tenant, part}] = append(cursors[partition{tenant, part}], c)
	})
	if err != nil {
		return err
	}
	tenants = append(tenants, r.s.presence.tenants()...)
	if own := r.s.o.Tenant; own != "" {
		tenants = []string{own}
	}
	slices.Sort(tenants)
	r.tenants = slices.Compact(tenants)
	for _, t := range r.tenants {
		for _, part := range r.s.o.Partitions {
			if err := r.send(t, part, record.Sync{After: cursors[partition{t, part}]}); err != nil {
				return err
			}
		}
	}
	return nil
}

// listCursors calls visit for every cursor, and returns the tenants that have runs.
func (f *Fold) listCursors(ctx context.Context, visit func(tenant string, part int, c record.Cursor)) (list []string, err error) {
	rows, err := f.store.Query(ctx, `SELECT c.tenant, c.part, n.name, c.epoch, c.seq, c.db FROM cursor c JOIN node n ON n.id = c.node
		UNION ALL SELECT tenant, -1, '', 0, 0, '' FROM (SELECT DISTINCT tenant FROM run)`)
	if err != nil {
		return nil, fmt.Errorf("list cursors: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var tenant string
		var part int
		var c record.Cursor
		if err := rows.Scan(&tenant, &part, &c.Node, &c.Epoch, &c.Seq, &c.DB); err != nil {
			return nil, fmt.Errorf("list cursors: %w", err)
		}
		if part < 0 {
			list = append(list, tenant)
		} else {
			visit(tenant, part, c)
		}
	}
	return list, rows.Err()
}

// requestMissing scans for missing events and requests those that are due.
func (r *requester) requestMissing(ctx context.Context) error {
	r.scan++
	requests := requestBatcher{requester: r}
	includes := func(tenant, run string) bool {
		return (r.s.o.Tenant == "" || r.s.o.Tenant == tenant) && slices.Contains(r.s.o.Partitions, record.Partition(tenant, run))
	}
	for after, first := int64(0), true; first || after > 0; first = false {
		list, more, err := r.s.fold.scanGaps(ctx, after, includes)
		if err != nil {
			return err
		}
		if first {
			retries, err := r.s.fold.markRetries(ctx)
			if err != nil {
				return err
			}
			for _, m := range retries {
				if includes(m.tenant, m.Run) {
					list = append(list, m)
				}
			}
		}
		for _, m := range list {
			if !r.due(m) {
				continue
			}
			times, err := r.s.fold.failedResends(ctx, m.branch, m.To)
			if err != nil {
				return err
			}
			m.Mark = times >= maxFailedResends && !m.Confirm
			if err := requests.add(m); err != nil {
				return err
			}
		}
		after = more
	}
	for key, state := range r.pending {
		if state.lastScan != r.scan { // the event is no longer missing
			delete(r.pending, key)
			r.repaired = r.repaired || state.attempts > 0
		}
	}
	return requests.flush()
}

// due reports whether to request m now, and if so schedules the next request. It skips the first scan, because the event
// may be in flight, and waits while the event's database is offline.
func (r *requester) due(m missingRange) bool {
	node, known := r.s.presence.get(m.Node)
	key, now := eventKey{m.branch, m.To}, time.Now()
	state := r.pending[key]
	if state == nil || state.nodeConnects != node.connects {
		r.pending[key] = &requestState{notBefore: now, nodeConnects: node.connects, lastScan: r.scan, from: m.From}
		return false
	}
	state.lastScan = r.scan
	if state.from != m.From { // the range changed, so a reply is still arriving
		state.from, state.notBefore = m.From, now.Add(r.s.o.AskEvery)
	}
	if now.Before(state.notBefore) || known && !node.canResend(m) {
		return false
	}
	backoff := retry.Backoff{Min: r.s.o.AskEvery, Max: maxDelayFactor * r.s.o.AskEvery}
	state.notBefore = now.Add(backoff.Limit(state.attempts))
	state.attempts++
	return true
}

// requestBatcher groups ranges into requests by topic.
type requestBatcher struct {
	requester *requester
	open      map[string]*rangeRequest
}

type rangeRequest struct {
	tenant string
	part   int
	ranges []record.Range
}

func (b *requestBatcher) add(m missingRange) error {
	part := record.Partition(m.tenant, m.Run)
	topic := b.requester.s.o.Topics.Sync(m.tenant, part)
	request := b.open[topic]
	if request == nil {
		if b.open == nil {
			b.open = map[string]*rangeRequest{}
		}
		request = &rangeRequest{tenant: m.tenant, part: part}
		b.open[topic] = request
	}
	request.ranges = append(request.ranges, m.Range)
	if len(request.ranges) < maxRequestRanges {
		return nil
	}
	delete(b.open, topic)
	return b.requester.send(request.tenant, request.part, record.Sync{Ranges: request.ranges})
}

func (b *requestBatcher) flush() (err error) {
	for _, request := range b.open {
		err = errors.Join(err, b.requester.send(request.tenant, request.part, record.Sync{Ranges: request.ranges}))
	}
	return err
}
