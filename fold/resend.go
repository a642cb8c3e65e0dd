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

// The last mile. A broker's PUBACK says nothing of a consumer: it may drop what waits for one, and forget it. So a fold looks for
// what is missing, and has its node send it again:
//
//	every minute, at once of a new tenant, and after a repair,
//	for each part of each tenant                    "what was shipped after my cursors?"   ─▶ nodes
//	                          nodes, if there is any  ─▶ heads: how far each branch was shipped
//	an event that names one that is not here,
//	or a head beyond what is here                    "send me these again"                  ─▶ its node
//	        the node, behind its live records         ─▶ the events · a hole for what it has removed · "answered"
//
// What still does not come after some answers is asked for as marks.

const (
	askedAtOnce    = 100 // ranges in one question
	maxDelayFactor = 16  // the delay between requests for the same event grows to this multiple of AskEvery
)

// asked is when an event was asked for.
type asked struct {
	times int
	next  time.Time // not again before
	node  int       // presence.times of its node then: a node that comes back is asked at once
	round int       // in which it was missing last
	from  int64     // where its range began then
}

type eventKey struct{ branch, lsn int64 }

// asker asks on one connection.
type asker struct {
	s      *Subscriber
	conn   *mqtt.Subscriber
	asked  map[eventKey]*asked
	round  int
	mended bool // something came that was asked for, since the last question for heads

	tenants []string // that were asked about last
}

// ask goes on until the end of ctx or of the connection. What goes wrong is tried again.
func (s *Subscriber) ask(ctx context.Context, conn *mqtt.Subscriber) {
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("what is missing is not asked for until the next session", "err", fmt.Errorf("panic: %v\n%s", p, debug.Stack()))
		}
	}()
	a := &asker{s: s, conn: conn, asked: map[eventKey]*asked{}}
	look := time.NewTicker(max(s.o.AskEvery/60, time.Millisecond))
	defer look.Stop()
	var heads time.Time
	var throttle retry.Throttle
	for {
		select {
		case <-look.C:
		case <-conn.Lost():
			return
		case <-ctx.Done():
			return
		}
		err := a.askRanges(ctx)
		// A broker that has left gaps has likely dropped the ends of runs too. TestGapHasTheFoldAskForLostEnds.
		if err == nil && (time.Since(heads) >= s.o.AskEvery || a.strangers() || a.mended && len(a.asked) == 0) {
			heads, a.mended = time.Now(), false
			err = a.askHeads(ctx)
		}
		if err != nil && ctx.Err() == nil && conn.Err() == nil && throttle.Allow("request") {
			s.log.Warn("what is missing cannot be asked for", "err", err)
		}
	}
}

// strangers says whether a node has tenants that nobody was asked about.
func (a *asker) strangers() bool {
	return a.s.o.Tenant == "" && slices.ContainsFunc(a.s.present.tenants(), func(t string) bool { return !slices.Contains(a.tenants, t) })
}

func (a *asker) say(tenant string, part int, m record.Sync) error {
	m.Fold = a.s.fold.name
	return a.conn.Say(a.s.o.Topics.Sync(tenant, part), m.Append(nil))
}

// askHeads asks how far was shipped, all tenants that are known by events or by births.
func (a *asker) askHeads(ctx context.Context) error {
	type place struct {
		tenant string
		part   int
	}
	cursors := map[place][]record.Cursor{}
	tenants, err := a.s.fold.tenants(ctx, func(tenant string, part int, c record.Cursor) {
		cursors[place{tenant, part}] = append(cursors[place{tenant, part}], c)
	})
	if err != nil {
		return err
	}
	tenants = append(tenants, a.s.present.tenants()...)
	if own := a.s.o.Tenant; own != "" {
		tenants = []string{own}
	}
	slices.Sort(tenants)
	a.tenants = slices.Compact(tenants)
	for _, t := range a.tenants {
		for _, part := range a.s.o.Partitions {
			if err := a.say(t, part, record.Sync{After: cursors[place{t, part}]}); err != nil {
				return err
			}
		}
	}
	return nil
}

// tenants lists those of which anything has come, and tells all cursors.
func (f *Fold) tenants(ctx context.Context, tell func(tenant string, part int, c record.Cursor)) (list []string, err error) {
	rows, err := f.store.Query(ctx, `SELECT c.tenant, c.part, n.name, c.epoch, c.seq FROM cursor c JOIN node n ON n.id = c.node
		UNION ALL SELECT tenant, -1, '', 0, 0 FROM (SELECT DISTINCT tenant FROM run)`)
	if err != nil {
		return nil, fmt.Errorf("list cursors: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var tenant string
		var part int
		var c record.Cursor
		if err := rows.Scan(&tenant, &part, &c.Node, &c.Epoch, &c.Seq); err != nil {
			return nil, fmt.Errorf("list cursors: %w", err)
		}
		if part < 0 {
			list = append(list, tenant)
		} else {
			tell(tenant, part, c)
		}
	}
	return list, rows.Err()
}

// askRanges looks for missing events and asks for those whose time has come.
func (a *asker) askRanges(ctx context.Context) error {
	a.round++
	questions := questions{a: a}
	takes := func(tenant, run string) bool {
		return (a.s.o.Tenant == "" || a.s.o.Tenant == tenant) && slices.Contains(a.s.o.Partitions, record.Partition(tenant, run))
	}
	for after, first := int64(0), true; first || after > 0; first = false {
		list, more, err := a.s.fold.missing(ctx, after, takes)
		if err != nil {
			return err
		}
		if first {
			retries, err := a.s.fold.retries(ctx)
			if err != nil {
				return err
			}
			for _, m := range retries {
				if takes(m.tenant, m.Run) {
					list = append(list, m)
				}
			}
		}
		for _, m := range list {
			if !a.due(m) {
				continue
			}
			times, err := a.s.fold.tried(ctx, m.branch, m.To)
			if err != nil {
				return err
			}
			m.Mark = times >= vainTimes
			if err := questions.add(m); err != nil {
				return err
			}
		}
		after = more
	}
	for key, at := range a.asked {
		if at.round != a.round { // it came
			delete(a.asked, key)
			a.mended = a.mended || at.times > 0
		}
	}
	return questions.end()
}

// due says whether to ask now: not on the first look, since it may be on its way, nor when its node is away, nor all the time.
func (a *asker) due(m missing) bool {
	node, known := a.s.present.of(m.Node)
	key, now := eventKey{m.branch, m.To}, time.Now()
	at := a.asked[key]
	if at == nil || at.node != node.times {
		a.asked[key] = &asked{next: now, node: node.times, round: a.round, from: m.From}
		return false
	}
	at.round = a.round
	if at.from != m.From { // an answer is coming in
		at.from, at.next = m.From, now.Add(a.s.o.AskEvery)
	}
	if now.Before(at.next) || known && !node.Online {
		return false
	}
	backoff := retry.Backoff{Min: a.s.o.AskEvery, Max: maxDelayFactor * a.s.o.AskEvery}
	at.next = now.Add(backoff.Limit(at.times))
	at.times++
	return true
}

// questions gathers ranges by topic.
type questions struct {
	a    *asker
	open map[string]*question
}

type question struct {
	tenant string
	part   int
	ranges []record.Range
}

func (q *questions) add(m missing) error {
	part := record.Partition(m.tenant, m.Run)
	topic := q.a.s.o.Topics.Sync(m.tenant, part)
	one := q.open[topic]
	if one == nil {
		if q.open == nil {
			q.open = map[string]*question{}
		}
		one = &question{tenant: m.tenant, part: part}
		q.open[topic] = one
	}
	one.ranges = append(one.ranges, m.Range)
	if len(one.ranges) < askedAtOnce {
		return nil
	}
	delete(q.open, topic)
	return q.a.say(one.tenant, one.part, record.Sync{Ranges: one.ranges})
}

func (q *questions) end() (err error) {
	for _, one := range q.open {
		err = errors.Join(err, q.a.say(one.tenant, one.part, record.Sync{Ranges: one.ranges}))
	}
	return err
}
