package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/outbox"
)

// ackFlushInterval is how long acknowledgements are batched before they are committed.
const ackFlushInterval = 10 * time.Millisecond

// ackLoop waits for PUBACKs in publish order and commits the acknowledged prefix in batches. A batch is flushed when it is
// full and every ackFlushInterval. The loop returns at the first record that gets no PUBACK, after flushing the earlier
// records.
func (s *session) ackLoop(ctx context.Context, stop <-chan struct{}) (err error) {
	b := ackBatch{s: s, stop: stop, marks: map[int64]outbox.Shipped{}}
	defer func() { err = errors.Join(err, b.flush(ctx)) }()
	flush := time.NewTicker(ackFlushInterval)
	defer flush.Stop()
	rate := ackRate{lastAck: time.Now()}
	var grace <-chan time.Time
	end := func() { // records in flight get the grace period
		stop = nil
		grace = time.After(s.r.o.Grace)
	}
	for {
		var f inFlightRecord
		var open bool
		for f.delivery == nil {
			select {
			case f, open = <-s.inFlight:
				if !open { // the publisher is exiting; wait, so that its error becomes the session's error
					if stop != nil {
						<-stop
					}
					return nil
				}
			case <-flush.C:
				s.r.health.supervisor.beat()
				if err := b.flush(ctx); err != nil {
					return err
				}
			case <-stop:
				end()
			case <-grace:
				return nil
			}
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
			case <-flush.C:
				s.r.health.supervisor.beat()
				now := time.Now() // before the flush, so that a slow commit does not cause a PUBACK timeout
				if err := b.flush(ctx); err != nil {
					s.markUnacked(f)
					return err
				}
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
		if err := b.add(ctx, f.shipped); err != nil {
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

// ackBatch collects acknowledgements for one transaction.
type ackBatch struct {
	s     *session
	stop  <-chan struct{} // closed when the session is stopping
	marks map[int64]outbox.Shipped
	n     int
}

func (b *ackBatch) add(ctx context.Context, shipped outbox.Shipped) error {
	earlier := b.marks[shipped.Branch]
	shipped.Expired = append(earlier.Expired, shipped.Expired...)
	shipped.Commands = append(earlier.Commands, shipped.Commands...)
	shipped.Retained = append(earlier.Retained, shipped.Retained...)
	shipped.Superseded = append(earlier.Superseded, shipped.Superseded...)
	b.marks[shipped.Branch] = shipped
	b.n++
	if b.n < b.s.r.o.AckBatch {
		return nil
	}
	return b.flush(ctx)
}

func (b *ackBatch) flush(ctx context.Context) error {
	if b.n == 0 {
		return nil
	}
	list := make([]outbox.Shipped, 0, len(b.marks))
	for _, m := range b.marks {
		list = append(list, m)
	}
	n := b.n
	clear(b.marks)
	b.n = 0
	if err := b.store(ctx, list); err != nil {
		for _, m := range list {
			b.s.unacked[m.Branch] = max(b.s.unacked[m.Branch], m.LSN)
		}
		return err
	}
	b.s.acked.Store(true)
	b.s.r.o.Birth.shipped()
	b.s.r.metrics.countAcked(int64(n))
	b.s.r.metrics.lastAck.SetToCurrentTime()
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	for _, m := range list {
		b.s.committed[m.Branch] = m.LSN
		b.s.r.metrics.superseded.Add(float64(len(m.Superseded)))
		b.s.retainedCommitted(m.Retained)
	}
	return nil
}

// store commits acknowledgements. It retries temporary failures, such as a full disk, for as long as the session lasts,
// and the window fills up meanwhile. Ending the session instead would resend the same records over and over.
func (b *ackBatch) store(ctx context.Context, list []outbox.Shipped) error {
	for failures := 0; ; failures++ {
		attemptCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := b.s.r.box.Ack(attemptCtx, b.s.fence, list)
		cancel()
		if !errors.Is(err, outbox.ErrNotNow) {
			return err
		}
		if b.s.r.throttle.Allow("ack") {
			b.s.r.log.Warn("acknowledgements cannot be stored; shipping is paused", "err", err)
		}
		t := time.NewTimer(storeBackoff.Limit(failures))
		select {
		case <-t.C:
			b.s.r.health.supervisor.beat()
		case <-b.stop:
			t.Stop()
			return err
		}
	}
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
