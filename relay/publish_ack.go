package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

// pubackCheckInterval is how often the PUBACK timeout is checked while records are in flight.
const pubackCheckInterval = 10 * time.Millisecond

// ackLoop waits for PUBACKs in publish order, and adds each acknowledged record to an ackBatch. They stop being
// pending only when the batch is committed to the outbox. The loop returns at the first record that gets no PUBACK, after
// committing the earlier records, so a failure causes duplicates and never gaps.
func (s *session) ackLoop(ctx context.Context, stop <-chan struct{}) (err error) {
	w := &ackWaiter{
		s:     s,
		batch: newAckBatch(s, stop),
		check: time.NewTicker(pubackCheckInterval),
		rate:  ackRate{lastAck: time.Now()},
		stop:  stop,
	}
	defer func() { err = errors.Join(err, w.finishUnproven(ctx), w.batch.flush(ctx)) }()
	defer w.check.Stop()
	defer s.r.health.supervisor.Beat()

	for {
		f, ok, err := w.next(ctx)
		if !ok {
			return err
		}

		if acked, err := w.await(ctx, &f); !acked {
			s.markUnacked(f)
			return err
		}

		w.measure(&f)
		s.inFlightBytes.Add(-f.size)
		<-s.slots
		s.windowFreed.Signal()

		if err := w.accept(ctx, &f); err != nil {
			return err
		}
		w.extendGrace()
	}
}

// ackWaiter is the state of ackLoop. While it waits, it commits the batch whenever that is due.
type ackWaiter struct {
	s     *session
	batch *ackBatch
	// check is the ticker of the PUBACK timeout. It is stopped while no record is in flight.
	check *time.Ticker
	rate  ackRate
	// stop is closed when the session is stopping. startGrace then sets it to nil, and sets grace, which ends the grace
	// period.
	stop  <-chan struct{}
	grace <-chan time.Time

	// graceLimit is the latest time to which extendGrace moves the end of the grace period.
	graceLimit time.Time
	unproven   unprovenFrame
	// largestFrame is the size of the largest frame that has had a PUBACK on this connection.
	largestFrame int64
}

// measure learns from a PUBACK how fast the link is, and that the broker accepts this kind of record.
func (w *ackWaiter) measure(f *inFlightRecord) {
	if !isSkipped(f.delivery) {
		w.s.r.probation.kindAcked[f.kind] = true
		w.s.window.acked(f, time.Now())
		if f.alone && f.size > minWindowBytes { // on a slow link, such records never overlap
			w.rate.sampleStart = f.sentAt
			w.rate.bytes = 0
		}
	}

	w.rate.acked(f.size)
	if len(w.s.inFlight) == 0 {
		w.rate.sampleStart = time.Time{} // exclude idle time from the measured rate
	}
}

// startGrace gives the records in flight a limited time for their PUBACKs.
func (w *ackWaiter) startGrace() {
	w.stop = nil
	w.grace = time.After(w.s.r.o.Grace)
	w.graceLimit = time.Now().Add(flushGraces * w.s.r.o.Grace)
}

// extendGrace restarts the grace period after progress, up to a limit, so that the open batches can be flushed.
func (w *ackWaiter) extendGrace() {
	if grace := w.s.r.o.Grace; w.grace != nil && w.s.r.o.Batch > 0 {
		w.grace = time.After(min(grace, time.Until(w.graceLimit)))
	}
}

// next waits for the next published record. ok is false after an error, and when the session has stopped.
func (w *ackWaiter) next(ctx context.Context) (f inFlightRecord, ok bool, err error) {
	s := w.s
	idle := len(s.inFlight) == 0

	for f.delivery == nil {
		if idle { // sleep without waking up for heartbeats
			w.check.Stop()
			s.r.health.supervisor.Suspend()
		}

		select {
		case f, ok = <-s.inFlight:
			s.r.health.supervisor.Beat()
			if !ok { // the publisher is exiting; wait, so that its error becomes the session's error
				if w.stop != nil {
					<-w.stop
				}
				return f, false, nil
			}
		case <-w.batch.timer.C:
			if err := w.batch.tick(ctx); err != nil {
				return f, false, err
			}
		case done := <-s.flushRequests:
			if err := w.batch.flushFor(ctx, done); err != nil {
				return f, false, err
			}
		case <-w.unproven.survived:
			if err := w.checkSurvival(ctx); err != nil {
				return f, false, err
			}
		case <-w.stop:
			w.startGrace()
		case <-w.grace:
			return f, false, nil
		}
	}

	if idle {
		w.check.Reset(pubackCheckInterval)
	}
	return f, true, nil
}

// await waits for the PUBACK of f. acked is false after an error, and when the grace period has ended.
func (w *ackWaiter) await(ctx context.Context, f *inFlightRecord) (acked bool, err error) {
	for {
		if retry.Closed(f.delivery.Done()) { // takes precedence over the timers
			err := f.delivery.Error()
			return err == nil, err
		}

		select {
		case <-f.delivery.Done():
			err := f.delivery.Error()
			return err == nil, err
		case <-w.batch.timer.C:
			if err := w.batch.tick(ctx); err != nil {
				return false, err
			}
		case done := <-w.s.flushRequests:
			if err := w.batch.flushFor(ctx, done); err != nil {
				return false, err
			}
		case <-w.unproven.survived:
			if err := w.checkSurvival(ctx); err != nil {
				return false, err
			}
		case now := <-w.check.C: // the time of the tick, so that a slow commit does not cause a PUBACK timeout
			w.s.r.health.supervisor.Beat()
			if err := w.checkTimeout(f, now); err != nil {
				w.s.conn.Kill()
				return false, err
			}
		case <-w.stop:
			w.startGrace()
		case <-w.grace:
			return false, nil
		}
	}
}

// checkTimeout returns an error if the PUBACK of f is overdue.
func (w *ackWaiter) checkTimeout(f *inFlightRecord, now time.Time) error {
	if w.s.outOfBand.delays(f) {
		w.rate.lastAck = now
	}

	limit := w.rate.timeout(w.s.inFlightBytes.Load(), w.s.r.ackTimeout)
	if now.Sub(later(w.rate.lastAck, f.sentAt)) > limit {
		return fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, limit.Round(time.Millisecond))
	}
	return nil
}

// markUnacked records that the session has stopped waiting for the PUBACK of f. It is not safe for concurrent use.
func (s *session) markUnacked(f inFlightRecord) {
	if s.firstUnacked == nil {
		s.firstUnacked = &f
	}
	s.unacked[f.shipped.Branch] = max(s.unacked[f.shipped.Branch], f.shipped.LSN)
}

// ackRate measures the rate at which bytes are acknowledged, to distinguish a slow link from an unresponsive broker.
type ackRate struct {
	lastAck time.Time
	// The current sample began at sampleStart, and bytes have been acknowledged since then.
	sampleStart time.Time
	bytes       int64
	// bytesPerSecond is a moving average. It is 0 until the first sample is complete.
	bytesPerSecond float64
}

func (p *ackRate) acked(n int64) {
	now := time.Now()
	p.lastAck = now
	if p.sampleStart.IsZero() {
		p.sampleStart = now
		return
	}

	p.bytes += n
	if d := now.Sub(p.sampleStart); d > 100*time.Millisecond {
		sample := float64(p.bytes) / d.Seconds()
		if p.bytesPerSecond == 0 {
			p.bytesPerSecond = sample
		}
		p.bytesPerSecond = 0.7*p.bytesPerSecond + 0.3*sample
		p.sampleStart = now
		p.bytes = 0
	}
}

// timeout returns how long to wait for the next PUBACK: four times the expected transfer time of inFlight bytes, but at
// least minimum.
func (p *ackRate) timeout(inFlight int64, minimum time.Duration) time.Duration {
	if p.bytesPerSecond == 0 {
		return minimum
	}
	return max(minimum, time.Duration(4*float64(inFlight)/p.bytesPerSecond*float64(time.Second)))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Mosquitto may acknowledge a message above its size limit, drop it, and then disconnect. So the PUBACK of a frame that is
// larger than all earlier ones on its connection counts only if the connection survives: until the next PUBACK, or for
// survivalTime. Otherwise the frame stays pending, and the fallback treats it like one that got no PUBACK.
//
// Only the shipped mark waits. The window moves on, so this costs no throughput.

const survivalTime = 250 * time.Millisecond

// unprovenFrame is such a frame, between its PUBACK and the proof.
type unprovenFrame struct {
	// records has those of the frame, and the skipped ones after it. It is empty if there is no frame.
	records []inFlightRecord
	// survived fires after survivalTime. It is nil if there is no frame, or after it has fired.
	survived <-chan time.Time
}

// includes reports whether f has no PUBACK other than the frame's.
func (u *unprovenFrame) includes(f *inFlightRecord) bool {
	return len(u.records) > 0 && (f.inFrame || isSkipped(f.delivery))
}

// accept adds an acknowledged or skipped record to the batch, unless it must wait for a proof.
func (w *ackWaiter) accept(ctx context.Context, f *inFlightRecord) error {
	if w.unproven.includes(f) {
		w.unproven.records = append(w.unproven.records, *f)
		return nil
	}
	if err := w.acceptUnproven(ctx); err != nil {
		return err
	}

	if f.frameEnd != 0 && f.size > w.largestFrame {
		w.largestFrame = f.size
		f.unproven = true
		w.unproven = unprovenFrame{records: []inFlightRecord{*f}, survived: time.After(survivalTime)}
		return nil
	}
	return w.batch.add(ctx, f)
}

func (w *ackWaiter) acceptUnproven(ctx context.Context) error {
	records := w.unproven.records
	w.unproven = unprovenFrame{}
	for i := range records {
		if err := w.batch.add(ctx, &records[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkSurvival accepts the unproven frame if the connection is still open.
func (w *ackWaiter) checkSurvival(ctx context.Context) error {
	w.unproven.survived = nil
	if w.s.conn.Err() != nil {
		return nil
	}
	return w.acceptUnproven(ctx)
}

// finishUnproven decides about the unproven frame when ackLoop returns.
func (w *ackWaiter) finishUnproven(ctx context.Context) (err error) {
	if w.unproven.survived != nil {
		select {
		case <-w.unproven.survived:
			err = w.checkSurvival(ctx)
		case <-w.s.conn.Lost():
		}
	}

	if len(w.unproven.records) > 0 {
		w.s.firstUnacked = nil // the frame precedes it
	}
	for _, f := range w.unproven.records {
		w.s.markUnacked(f)
	}
	return err
}
