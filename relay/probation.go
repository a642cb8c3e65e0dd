package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// A record may drive the broker away, and a broker may go away by itself. MQTT 3.1.1 has no word for the difference, so it is
// found by trial. The record that was the first in flight when two connections in a row ended is on probation: its branch
// is held, the others ship on, and now and then it is sent alone, between two probes. A probe is the node's state, which the
// broker retains anyway.
//
//	probe before   record                 probe after   what it was
//	lost           –                      –             an outage
//	confirmed      confirmed              –             an outage: its branch goes on
//	confirmed      lost: broker closes    –             a strike, if the connection had lasted longer without the record
//	confirmed      lost                   confirmed     a strike
//	confirmed      lost: anything else    lost          an outage
//
// After strikesToDie it is a dead letter, and its branch goes on. But a strike does not count while the broker has confirmed
// no record of that kind since the relay started: perhaps the node may not send them. Such a record is refused, and waits.
// A dead letter that was requeued is sent in the same way, after all that is pending.

const (
	endsToProbation = 2
	strikesToDie    = 3
	// A trial begins when the connection is older than the last one became without a trial, so that a broker that closes each
	// after a while strikes nobody; but never later than this.
	trialAge = 5 * time.Second
	// A record on trial gets the time that it takes at this pace: others wait, and it may be a slow link, and no silence.
	slowest = 4 << 10 // bytes per second
)

// Causes of strikes are always the same words, so that dead letters can be grouped by them.
const (
	causeCloses  = "the broker closes the connection when it gets this record"
	causeIgnores = "the broker confirms what comes after this record, but not the record"
	causeRefused = "; it has confirmed no %s since the relay started: perhaps the node may not send any"
)

var kinds = map[record.Kind]string{record.Event: "event", record.Command: "command", record.Message: "message"}

// probation is what a session leaves to those after it. It belongs to the publisher, and between sessions to Run.
type probation struct {
	branch, lsn int64                    // first in flight when the last connection ended
	ends        int                      // in a row, with that one
	age         time.Duration            // of the last connection without a trial, if the broker closed it
	trial       *trial                   // under way
	confirmed   [record.Message + 1]bool // by kind; the settler's
}

type trial struct {
	*outbox.Item
	probed  bool          // the probe before was confirmed
	age     time.Duration // of the connection when the record was sent
	ignored bool          // the probe after was confirmed, and the record was not
}

// try sends the next record on probation, if there is one, and waits for what comes of it. With nothing else to do it takes
// also what was requeued. Nothing else is in flight meanwhile.
func (s *session) try(ctx context.Context, idle bool) (tried bool, err error) {
	p := &s.r.probation
	if time.Since(s.began) < min(2*p.age, trialAge) || !s.beside.TryLock() {
		return false, nil
	}
	defer s.beside.Unlock()
	it, err := s.r.box.Suspect(ctx, idle)
	if it == nil || err != nil {
		return false, err
	}
	s.r.c.waits.Store(true)
	defer func() { s.r.c.published.set(); s.r.c.waits.Store(false) }()
	if !s.waitWhile(ctx, func() bool { return s.bytes.Load() > 0 }) {
		return true, nil
	}
	probe, err := s.probe(ctx)
	if probe != nil && err == nil {
		err = s.await(ctx, probe, s.r.patience)
	}
	if err != nil {
		return true, err
	}
	if rewound, err := s.watch.Rewound(ctx); rewound || err != nil || ctx.Err() != nil {
		return true, err
	}
	expired := s.r.box.Expired(&it.Record)
	if !expired && !it.Withheld {
		p.trial = &trial{Item: it, probed: probe != nil, age: time.Since(s.began)}
		if err := s.sendAlone(ctx, p.trial); err != nil {
			return true, err
		}
		p.trial, p.confirmed[it.Kind] = nil, true
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second) // the record is not to be sent twice
	defer cancel()
	if it.Requeued {
		err = s.r.box.Requeued(ctx, s.fence, it, expired)
	} else {
		shipped := outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
		switch {
		case expired:
			shipped.Expired = []int64{it.LSN}
		case it.Kind == record.Command && !it.Withheld:
			shipped.Commands = []outbox.Awaited{{LSN: it.LSN, Receiver: it.ToNode}}
		}
		err = s.r.box.Ack(ctx, s.fence, []outbox.Shipped{shipped})
	}
	if err == nil {
		s.acked.Store(true)
		s.r.m.acked.Inc()
		s.r.m.lastAck.SetToCurrentTime()
	}
	return true, err
}

// probe has the broker confirm something that it takes; nil: there is no such thing, and then nobody is struck.
func (s *session) probe(ctx context.Context) (mqtt.Delivery, error) {
	if s.r.o.Birth == nil {
		return nil, nil
	}
	return s.r.o.Birth.say(ctx, s.conn, true)
}

// sendAlone returns nil only when the record is confirmed.
func (s *session) sendAlone(ctx context.Context, t *trial) error {
	one := drained{items: []outbox.Item{*t.Item}}
	one.encode(s.r.topics)
	w := one.wire[0]
	sent := s.conn.Publish(w.topic, t.Kind == record.Message && t.Retain, w.payload)
	s.r.m.published.Inc()
	probe, err := s.probe(ctx)
	if err != nil {
		return err
	}
	var after <-chan struct{}
	if probe != nil {
		after = probe.Done()
	}
	limit := time.After(s.r.o.AckTimeout + time.Duration(len(w.payload))*time.Second/slowest)
	for err == nil {
		select {
		case <-sent.Done():
			return sent.Error()
		case <-after:
			err = probe.Error()
			after, limit = nil, time.After(s.r.o.AckTimeout/4) // brokers confirm in order, but one may not
		case <-limit:
			err = fmt.Errorf("%w: no PUBACK for a record on probation", mqtt.ErrTimeout)
			t.ignored = probe != nil && after == nil
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	select {
	case <-sent.Done(): // at the same moment
		return sent.Error()
	default:
		return err
	}
}

// judge draws the conclusions from the end of a connection.
func (r *Relay) judge(ctx context.Context, end ended) error {
	p := &r.probation
	t, closed := p.trial, errors.Is(end.err, mqtt.ErrPeerClosed)
	p.trial = nil
	if t == nil {
		if p.age = 0; closed {
			p.age = end.age
		}
		return r.suspect(ctx, end)
	}
	p.ends = 0
	log := r.log.With("tenant", t.Key.Tenant, "run", t.Key.Run, "branch", t.Key.Branch, "lsn", t.LSN)
	backoff := retry.Backoff{Min: r.o.BackoffMin, Max: r.o.BackoffMax}
	o := outbox.Trial{Cause: cut(end.err.Error()), Pause: backoff.Limit(int(min(t.Deliveries, 16)))}
	switch {
	case t.ignored:
		o.Cause, o.Strike = causeIgnores, true
	case closed && t.probed && t.age > end.age-t.age:
		o.Cause, o.Strike = causeCloses, true
	}
	if o.Strike && !p.confirmed[t.Kind] {
		o.Strike = false
		o.Cause += fmt.Sprintf(causeRefused, kinds[t.Kind])
		if r.throttle.Allow("refused record") {
			log.Error("record is refused and waits, with what comes after it in its branch", "err", o.Cause)
		}
	}
	if !r.o.HoldPoison {
		o.Limit = strikesToDie
	}
	dead, err := r.box.Tried(ctx, end.fence, t.Item, o)
	if dead && r.throttle.Allow("dead record") {
		log.Error("record is a dead letter; its branch goes on", "err", o.Cause)
	}
	return err
}

// suspect puts the first record in flight on probation when it was that one for the second time.
func (r *Relay) suspect(ctx context.Context, end ended) error {
	p := &r.probation
	f := end.first
	if f == nil {
		p.ends = 0
		return nil
	}
	if p.ends == 0 || f.shipped.Branch != p.branch || f.shipped.LSN != p.lsn {
		p.branch, p.lsn, p.ends = f.shipped.Branch, f.shipped.LSN, 0
	}
	if p.ends++; p.ends < endsToProbation {
		return nil
	}
	p.ends = 0
	return r.box.Hold(ctx, end.fence, p.branch, p.lsn)
}
