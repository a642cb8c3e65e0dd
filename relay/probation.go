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

// A broker may disconnect because of a poison record or because of an outage, and MQTT 3.1.1 does not say which. The relay
// finds out by trial. A record that was first in flight when two consecutive connections ended is put on probation: its
// branch is held, the others keep shipping, and the record is periodically retried in isolation between two probes. A
// probe is the node's state message, which the broker retains anyway.
//
//	probe before   record                 probe after   what it was
//	lost           –                      –             an outage
//	confirmed      confirmed              –             an outage: its branch goes on
//	confirmed      lost: broker closes    –             a strike, if the connection had lasted longer without the record
//	confirmed      lost                   confirmed     a strike
//	confirmed      lost: anything else    lost          an outage
//
// After maxStrikes the record becomes a dead letter and its branch continues. Strikes do not count until the broker has
// acknowledged a record of the same kind since the relay started, because the node may lack permission for that kind. Such
// a record is reported as refused and waits. Requeued dead letters are sent in the same way, after all pending records.

const (
	failuresBeforeProbation = 2
	maxStrikes              = 3
	// A trial waits until the connection has outlived the last one without a trial, so that a broker that closes every
	// connection after a while causes no strikes. maxTrialDelay caps that wait.
	maxTrialDelay = 5 * time.Second
	// minLinkRate is the slowest link that the timeouts of trials and bursts allow for.
	minLinkRate = 4 << 10 // bytes per second
)

// Causes of strikes are always the same words, so that dead letters can be grouped by them.
const (
	causeCloses  = "the broker closes the connection when it gets this record"
	causeIgnores = "the broker confirms what comes after this record, but not the record"
	causeRefused = "; it has confirmed no %s since the relay started: perhaps the node may not send any"
)

var kindNames = map[record.Kind]string{record.Event: "event", record.Command: "command", record.Message: "message"}

// probation is the state of poison detection, which outlasts sessions. It is owned by publishLoop, and by Run between
// sessions.
type probation struct {
	branch, lsn int64                    // first in flight when the last connection ended
	failures    int                      // consecutive connections that ended with that record first
	connAge     time.Duration            // of the last connection without a trial, if the broker closed it
	trial       *trial                   // in progress
	confirmed   [record.Message + 1]bool // whether the broker has acknowledged a record of each kind; also written by ackLoop
}

type trial struct {
	*outbox.Item
	probed  bool          // the probe before was confirmed
	connAge time.Duration // of the connection when the record was sent
	ignored bool          // the probe after was confirmed, and the record was not
}

// runTrial sends the next record on probation, if any, and waits for the result. When idle, it also takes requeued dead
// letters. Nothing else is in flight meanwhile.
func (s *session) runTrial(ctx context.Context, idle bool) (tried bool, err error) {
	p := &s.r.probation
	if time.Since(s.connectedAt) < min(2*p.connAge, maxTrialDelay) || !s.outOfBand.TryLock() {
		return false, nil
	}
	defer s.outOfBand.Unlock()
	it, err := s.r.box.Suspect(ctx, idle)
	if it == nil || err != nil {
		return false, err
	}
	s.r.health.waitingForAcks.Store(true)
	defer func() { s.r.health.publisher.beat(); s.r.health.waitingForAcks.Store(false) }()
	if !s.waitWhile(ctx, func() bool { return s.inFlightBytes.Load() > 0 }) {
		return true, nil
	}
	probe, err := s.probe(ctx)
	if probe != nil && err == nil {
		err = s.awaitPuback(ctx, probe, s.r.ackTimeout)
	}
	if err != nil {
		return true, err
	}
	if rewound, err := s.watch.Rewound(ctx); rewound || err != nil || ctx.Err() != nil {
		return true, err
	}
	expired := s.r.box.Expired(&it.Record)
	if !expired && !it.Withheld {
		p.trial = &trial{Item: it, probed: probe != nil, connAge: time.Since(s.connectedAt)}
		if err := s.sendIsolated(ctx, p.trial); err != nil {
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
		s.r.metrics.acked.Inc()
		s.r.metrics.lastAck.SetToCurrentTime()
	}
	return true, err
}

// probe publishes a message that the broker is known to accept. It returns nil if there is none; no strikes are given
// then.
func (s *session) probe(ctx context.Context) (mqtt.Delivery, error) {
	if s.r.o.Birth == nil {
		return nil, nil
	}
	return s.r.o.Birth.announce(ctx, s.conn, true)
}

// sendIsolated returns nil only when the record is confirmed.
func (s *session) sendIsolated(ctx context.Context, t *trial) error {
	one := outboundBatch{items: []outbox.Item{*t.Item}}
	one.encode(s.r.topics)
	w := one.messages[0]
	sent := s.conn.Publish(w.topic, t.Kind == record.Message && t.Retain, w.payload)
	s.r.metrics.published.Inc()
	probe, err := s.probe(ctx)
	if err != nil {
		return err
	}
	var after <-chan struct{}
	if probe != nil {
		after = probe.Done()
	}
	limit := time.After(s.r.o.AckTimeout + time.Duration(len(w.payload))*time.Second/minLinkRate)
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

// classifyFailure decides whether a lost connection counts against a record, and stores the result.
func (r *Relay) classifyFailure(ctx context.Context, end sessionResult) error {
	p := &r.probation
	t, closed := p.trial, errors.Is(end.err, mqtt.ErrPeerClosed)
	p.trial = nil
	if t == nil {
		if p.connAge = 0; closed {
			p.connAge = end.age
		}
		return r.trackSuspect(ctx, end)
	}
	p.failures = 0
	log := r.log.With("tenant", t.Key.Tenant, "run", t.Key.Run, "branch", t.Key.Branch, "lsn", t.LSN)
	backoff := retry.Backoff{Min: r.o.BackoffMin, Max: r.o.BackoffMax}
	o := outbox.Trial{Cause: truncate(end.err.Error()), Pause: backoff.Limit(int(min(t.Deliveries, 16)))}
	switch {
	case t.ignored:
		o.Cause, o.Strike = causeIgnores, true
	case closed && t.probed && t.connAge > end.age-t.connAge:
		o.Cause, o.Strike = causeCloses, true
	}
	if o.Strike && !p.confirmed[t.Kind] {
		o.Strike = false
		o.Cause += fmt.Sprintf(causeRefused, kindNames[t.Kind])
		if r.throttle.Allow("refused record") {
			log.Error("record is refused and waits, with what comes after it in its branch", "err", o.Cause)
		}
	}
	if !r.o.HoldPoison {
		o.Limit = maxStrikes
	}
	dead, err := r.box.Tried(ctx, end.fence, t.Item, o)
	if dead && r.throttle.Allow("dead record") {
		log.Error("record is a dead letter; its branch goes on", "err", o.Cause)
	}
	return err
}

// trackSuspect puts a record on probation once it has been first in flight at the end of enough consecutive connections.
func (r *Relay) trackSuspect(ctx context.Context, end sessionResult) error {
	p := &r.probation
	f := end.firstUnacked
	if f == nil {
		p.failures = 0
		return nil
	}
	if p.failures == 0 || f.shipped.Branch != p.branch || f.shipped.LSN != p.lsn {
		p.branch, p.lsn, p.failures = f.shipped.Branch, f.shipped.LSN, 0
	}
	if p.failures++; p.failures < failuresBeforeProbation {
		return nil
	}
	p.failures = 0
	return r.box.Hold(ctx, end.fence, p.branch, p.lsn)
}
