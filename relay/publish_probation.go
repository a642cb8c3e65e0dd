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

// A broker may disconnect because of a poison record or because of an outage, and MQTT 3.1.1 does not report which. The
// relay finds out by experiment. If the same record was first in flight when two consecutive connections ended, the
// relay puts it on probation: its branch waits while the other branches keep shipping, and the record is retried
// periodically.
//
// Each retry is a trial. With nothing else in flight, the relay publishes a probe, the record, and a second probe. A
// probe is the node's state message, without the retain flag. The PUBACKs decide the result:
//
//	first probe    record                    second probe   result
//	no PUBACK      –                         –              outage
//	acknowledged   acknowledged              –              it was an outage; the branch continues
//	acknowledged   broker disconnects        –              failed delivery (*)
//	acknowledged   no PUBACK                 acknowledged   failed delivery
//	acknowledged   no PUBACK, other cause    no PUBACK      outage
//
//	(*) only if the connection lasted longer before the record was sent than after
//
// Identifiers call a failed delivery a strike. After maxStrikes of them, the record becomes a dead letter and its
// branch continues, unless Options.HoldPoison is set or the record is one of the runtime's own events. Failed
// deliveries do not count until the broker has acknowledged a record of the same kind since the relay started, because
// the node may lack permission to publish that kind. Such a record is reported as rejected and stays pending. Requeued
// dead letters are also sent as trials, after all pending records.
//
// A device broker has no state message, so the probe is an empty message on a topic of its own. The broker may forbid
// that topic, so a trial has probes only after one in which the record itself got no PUBACK. An acknowledged probe
// counts as a record of the same kind there, because a gateway may have no other run that could send one.

const (
	failuresBeforeProbation = 2
	maxStrikes              = 3
	// A trial waits until the connection is twice as old as the last one that the broker closed without a trial. A
	// broker that closes every connection after a fixed time then causes no failed deliveries. maxTrialDelay caps that
	// wait.
	maxTrialDelay = 5 * time.Second
	// quotaPeriod is how long the connection stays idle before the relay retries a record that the broker has ignored.
	// A broker that discards messages over a rate limit then causes at most one failed delivery.
	quotaPeriod = time.Second
	// minLinkRate is the slowest link speed that the timeouts of trials and bursts allow for.
	minLinkRate = 4 << 10 // bytes per second
)

// These texts are stored as the cause of a failed trial. They are fixed, because dead letters are grouped by their
// cause.
const (
	causeCloses  = "the broker closes the connection when it gets this record"
	causeIgnores = "the broker confirms what comes after this record, but not the record"
	causeRefused = "; it has acknowledged no %s since the relay started, so the node may lack permission to publish any"
)

var kindNames = map[record.Kind]string{record.Event: "event", record.Command: "command", record.Message: "message"}

// probation is the state of poison detection, which outlasts sessions. It is owned by publishLoop, and by Run between
// sessions.
type probation struct {
	// branch and lsn name the record that was first in flight when the last connection ended. failures counts the
	// consecutive connections that ended like that.
	branch, lsn int64
	failures    int
	// connAge is the age of the last connection without a trial, if the broker closed it, and otherwise 0.
	connAge time.Duration
	// ignored has the records on probation that the broker has ignored in a trial.
	ignored map[recordID]bool
	// At a device broker, probeNext and probing say whether the next and the current trial send probes to probeTopic,
	// which is empty elsewhere.
	probeNext, probing bool
	probeTopic         string
	// trial is the trial in progress, or nil.
	trial *trial
	// kindAcked says for each kind whether a record has had a PUBACK. ackLoop writes it too. At a device broker, all
	// entries are true from the start.
	kindAcked [record.Message + 1]bool
}

// useDeviceProbes adapts the trials to a device broker, where an acknowledged probe stands for a record of any kind.
func (p *probation) useDeviceProbes(topic string) {
	p.probeTopic = topic
	for kind := range p.kindAcked {
		p.kindAcked[kind] = true
	}
}

type recordID struct{ branch, lsn int64 }

// trial is one attempt to send a record in isolation.
type trial struct {
	*outbox.Item
	probed  bool          // the broker acknowledged the first probe
	connAge time.Duration // age of the connection when the record was sent
	ignored bool          // the broker acknowledged the second probe but not the record
}

// runDueTrial runs a trial if one is due. Trials alternate with ordinary batches, which go first, unless the session is idle.
// If it is idle and no trial is due, delay is the time until the next.
func (s *session) runDueTrial(ctx context.Context, idle bool) (tried bool, delay time.Duration, err error) {
	defer func() { s.trialTurn = !tried }()
	if !s.trialTurn && !idle {
		return false, 0, nil
	}

	delay, err = s.r.box.UntilSuspect(ctx)
	if err != nil {
		return false, delay, err
	}
	if delay > 0 {
		return false, delay, nil
	}

	tried, err = s.runTrial(ctx, idle)
	return tried, delay, err
}

// runTrial sends the next record on probation, if any, and waits for the result. If idle is true, it also considers
// requeued dead letters. No other record is in flight during a trial.
func (s *session) runTrial(ctx context.Context, idle bool) (tried bool, err error) {
	tooEarly := time.Since(s.connectedAt) < min(2*s.r.probation.connAge, maxTrialDelay)
	if tooEarly || !s.outOfBand.TryLock() {
		return false, nil
	}
	defer s.outOfBand.Unlock()

	it, err := s.r.box.Suspect(ctx, idle)
	if err != nil {
		return false, err
	}
	if it == nil {
		return false, nil
	}

	s.r.health.waitingForAcks.Store(true)
	defer func() {
		s.r.health.publisher.Beat()
		s.r.health.waitingForAcks.Store(false)
	}()
	return true, s.tryRecord(ctx, it)
}

// tryRecord waits for an idle connection, and sends the first probe and then the record. The caller holds outOfBand.
func (s *session) tryRecord(ctx context.Context, it *outbox.Item) error {
	p := &s.r.probation
	id := recordID{it.Branch, it.LSN}

	if !s.waitWhile(ctx, func() bool { return s.inFlightBytes.Load() > 0 }) {
		return nil
	}
	order, err := s.awaitMessageOrder(ctx, it)
	if err != nil {
		return unlessStopping(ctx, err)
	}
	if p.ignored[id] && !retry.Sleep(ctx, quotaPeriod) {
		return nil
	}

	p.probing = p.probeNext
	p.probeNext = false
	probe, err := s.sendTrialProbe(ctx)
	if err != nil {
		return err
	}
	if probe != nil {
		if err := s.outOfBand.awaitPuback(ctx, probe, s.r.ackTimeout); err != nil {
			return err
		}
	}

	rewound, err := s.watch.Rewound(ctx)
	if err != nil {
		return err
	}
	if rewound || ctx.Err() != nil {
		return nil
	}

	expired, known := s.r.box.CheckExpiry(it)
	if !known {
		return nil
	}
	superseded := !expired && order.Superseded()
	if superseded && it.Requeued && !it.Retain {
		superseded = false
		if s.r.throttle.Allow("late requeue") {
			s.r.log.Warn("requeued message is sent after a later one on its topic",
				"tenant", it.Key.Tenant, "run", it.Key.Run, "topic", it.Topic)
		}
	}
	if isSent(it, expired, superseded) {
		p.trial = &trial{Item: it, probed: probe != nil, connAge: time.Since(s.connectedAt)}
		if err := s.sendIsolated(ctx, p.trial); err != nil {
			p.probeNext = true
			return err
		}
		p.trial = nil
		p.kindAcked[it.Kind] = true
	}

	delete(p.ignored, id)
	if err := s.ackTrial(ctx, it, order.Position, expired, superseded); err != nil {
		return err
	}

	s.handledOwn.Store(true)
	s.noteShipped(1)
	if superseded && it.Retain {
		s.r.metrics.superseded.Inc()
	}
	return nil
}

// ackTrial marks the record of a trial as shipped. It does so even if the session is stopping, so that the record is
// not sent twice. position applies to a message; see outbox.RetainedOrder.
func (s *session) ackTrial(ctx context.Context, it *outbox.Item, position int64, expired, superseded bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()

	switch {
	case it.Requeued && superseded:
		return s.r.box.RequeuedSuperseded(ctx, s.fence, it)
	case it.Requeued:
		return s.r.box.Requeued(ctx, s.fence, it, expired)
	}

	shipped := newInFlightRecord(it).shipped
	s.r.noteOutcome(&shipped, it, position, expired, superseded)
	return s.r.box.Ack(ctx, s.fence, []outbox.Shipped{shipped})
}

// sendTrialProbe publishes the node's state, which the broker is known to accept. It returns a nil delivery if the
// state cannot be published. A trial without probes never counts as a failed delivery.
func (s *session) sendTrialProbe(ctx context.Context) (mqtt.Delivery, error) {
	if p := &s.r.probation; p.probeTopic != "" && p.probing {
		return s.conn.Publish(p.probeTopic, false, nil), nil
	}
	if s.r.o.Birth == nil {
		return nil, nil
	}
	return s.r.o.Birth.repeatState(ctx, s.conn)
}

// sendIsolated publishes the trial's record and the second probe. It returns nil only if the broker acknowledges the
// record.
func (s *session) sendIsolated(ctx context.Context, t *trial) error {
	one := outboundBatch{items: []outbox.Item{*t.Item}}
	one.encode(s.r.topics)
	sent := s.publishRecord(&t.Record, one.messages[0])

	probe, err := s.sendTrialProbe(ctx)
	if err != nil {
		return err
	}
	var after <-chan struct{}
	if probe != nil {
		after = probe.Done()
	}
	limit := time.After(s.r.minAckTimeout + time.Duration(wireSize(one.messages))*time.Second/minLinkRate)

	for err == nil {
		select {
		case <-sent.Done():
			return sent.Error()
		case <-after:
			err = probe.Error()
			after = nil
			// PUBACKs should arrive in order, but allow for a broker that reorders them.
			limit = time.After(s.r.o.AckTimeout / 4)
		case <-limit:
			err = fmt.Errorf("%w: no PUBACK for a record on probation", mqtt.ErrTimeout)
			t.ignored = probe != nil && after == nil
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}

	if retry.Closed(sent.Done()) { // the record's own result takes precedence over a simultaneous error
		return sent.Error()
	}
	return err
}

// classifyFailure decides whether a lost connection counts against a record, and stores the result.
func (r *Relay) classifyFailure(ctx context.Context, end sessionResult) error {
	p := &r.probation
	t := p.trial
	closed := errors.Is(end.err, mqtt.ErrPeerClosed)
	p.trial = nil
	r.fallback.ended(end.firstUnacked)
	if t == nil {
		p.connAge = 0
		if closed {
			p.connAge = end.age
		}
		return r.trackSuspect(ctx, end)
	}

	p.failures = 0
	log := r.log.With("tenant", t.Key.Tenant, "run", t.Key.Run, "branch", t.Key.Branch, "lsn", t.LSN)
	backoff := retry.Backoff{Min: r.o.BackoffMin, Max: r.o.BackoffMax}
	o := outbox.Trial{Cause: truncate(end.err.Error()), Pause: backoff.Limit(int(min(t.Deliveries, 16)))}

	closedSoon := closed && t.connAge > end.age-t.connAge // sooner after the record than the connection had lasted before
	switch {
	case t.ignored:
		o.Cause = causeIgnores
		o.Strike = true
	case closedSoon && t.probed:
		o.Cause = causeCloses
		o.Strike = true
	}

	if o.Strike && !t.Requeued {
		r.cursor.Rejected(t.Item)
	}
	if o.Strike && !p.kindAcked[t.Kind] {
		o.Strike = false
		o.Cause += fmt.Sprintf(causeRefused, kindNames[t.Kind])
		if r.throttle.Allow("refused record") {
			log.Error("broker rejects a record; it and the rest of its branch stay pending", "err", o.Cause)
		}
	}

	if !r.o.HoldPoison {
		o.Limit = maxStrikes
	}
	dead, err := r.box.Tried(ctx, end.fence, t.Item, o)
	if id := (recordID{t.Branch, t.LSN}); dead {
		delete(p.ignored, id)
	} else if t.ignored {
		p.ignored[id] = true
	}

	if dead && r.throttle.Allow("dead record") {
		log.Error("record became a dead letter; its branch continues", "err", o.Cause)
	}
	return err
}

// trackSuspect puts a record on probation once it has been first in flight at the end of enough consecutive
// connections.
func (r *Relay) trackSuspect(ctx context.Context, end sessionResult) error {
	p := &r.probation
	f := end.firstUnacked
	if f == nil {
		p.failures = 0
		return nil
	}

	if f.frameEnd != 0 { // see publish_fallback.go; the failure only makes the next session start with one message
		p.branch = 0
		p.lsn = 0
		p.failures = 1
		return nil
	}

	sameRecord := f.shipped.Branch == p.branch && f.shipped.LSN == p.lsn
	if p.failures == 0 || !sameRecord {
		p.branch = f.shipped.Branch
		p.lsn = f.shipped.LSN
		p.failures = 0
	}
	p.failures++
	if p.failures < failuresBeforeProbation {
		return nil
	}

	p.failures = 0
	return r.box.Hold(ctx, end.fence, p.branch, p.lsn)
}
