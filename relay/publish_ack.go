package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
)

// pubackCheckInterval is how often the PUBACK timeout is checked while records are in flight.
const pubackCheckInterval = 10 * time.Millisecond

// ackLoop waits for PUBACKs in publish order and commits the acknowledged prefix in batches; see ackBatch. The loop returns at
// the first record that gets no PUBACK, after committing the earlier records.
func (s *session) ackLoop(ctx context.Context, stop <-chan struct{}) (err error) {
	b := newAckBatch(s, stop)
	defer func() { err = errors.Join(err, b.flush(ctx)) }()
	check := time.NewTicker(pubackCheckInterval)
	defer check.Stop()
	rate := ackRate{lastAck: time.Now()}
	var grace <-chan time.Time
	end := func() { // records in flight get the grace period
		stop = nil
		grace = time.After(s.r.o.Grace)
	}
	defer s.r.health.supervisor.Beat()
	for {
		var f inFlightRecord
		var open bool
		idle := len(s.inFlight) == 0
		for f.delivery == nil {
			if idle { // sleep without waking up for heartbeats
				check.Stop()
				s.r.health.supervisor.Suspend()
			}
			select {
			case f, open = <-s.inFlight:
				s.r.health.supervisor.Beat()
				if !open { // the publisher is exiting; wait, so that its error becomes the session's error
					if stop != nil {
						<-stop
					}
					return nil
				}
			case <-b.timer.C:
				if err := b.tick(ctx); err != nil {
					return err
				}
			case <-stop:
				end()
			case <-grace:
				return nil
			}
		}
		if idle {
			check.Reset(pubackCheckInterval)
		}
		for done := false; !done; {
			select {
			case <-f.delivery.Done():
				done = true
				continue
			default:
			}
			select {
			case <-f.delivery.Done():
				done = true
			case <-b.timer.C:
				if err := b.tick(ctx); err != nil {
					s.markUnacked(f)
					return err
				}
			case now := <-check.C: // the time of the tick, so that a slow commit does not cause a PUBACK timeout
				s.r.health.supervisor.Beat()
				if s.behindBurst(&f) {
					rate.lastAck = now
				}
				if limit := rate.timeout(s.inFlightBytes.Load(), s.r.ackTimeout); now.Sub(later(rate.lastAck, f.sentAt)) > limit {
					s.markUnacked(f)
					s.conn.Kill()
					return fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, limit.Round(time.Millisecond))
				}
			case <-stop:
				end()
			case <-grace:
				s.markUnacked(f)
				return nil
			}
		}
		if err := f.delivery.Error(); err != nil {
			s.markUnacked(f)
			return err
		}
		if _, skipped := f.delivery.(skippedDelivery); !skipped {
			s.r.probation.confirmed[f.kind] = true
		}
		rate.acked(f.size)
		if len(s.inFlight) == 0 {
			rate.sampleStart = time.Time{} // exclude idle time from the measured rate
		}
		s.inFlightBytes.Add(-f.size)
		s.windowBytes.Store(min(s.windowBytes.Load()+f.size, maxWindowBytes))
		<-s.slots
		s.wakePublisher()
		if err := b.add(ctx, &f); err != nil {
			return err
		}
	}
}

// wakePublisher makes waitWhile check its condition again.
func (s *session) wakePublisher() {
	select {
	case s.windowFreed <- struct{}{}:
	default:
	}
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
	lastAck        time.Time
	sampleStart    time.Time
	bytes          int64   // acknowledged in the current sample
	bytesPerSecond float64 // moving average; 0 until the first sample is complete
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
		p.sampleStart, p.bytes = now, 0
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
