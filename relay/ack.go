package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/outbox"
)

// flushAfter is how long acknowledgements are batched before they are committed.
const flushAfter = 10 * time.Millisecond

// settle waits for the PUBACKs in the order of publishing and acknowledges the contiguous prefix, in batches: one is
// flushed when it is full, and when its oldest acknowledgement has waited a while. It ends with the first record that has
// no PUBACK; what was acknowledged before is flushed all the same.
func (s *session) settle(ctx context.Context, stop <-chan struct{}) (err error) {
	b := batch{s: s, stop: stop, marks: map[int64]outbox.Shipped{}}
	defer func() { err = errors.Join(err, b.flush(ctx)) }()
	flush := time.NewTicker(flushAfter)
	defer flush.Stop()
	pace := pace{last: time.Now()}
	var grace <-chan time.Time
	end := func() { // told to stop: what is in flight gets the grace period
		stop = nil
		grace = time.After(s.r.o.Grace)
	}
	for {
		var f flight
		var open bool
		for f.delivery == nil {
			select {
			case f, open = <-s.flights:
				if !open { // the publisher is ending: its reason goes first
					if stop != nil {
						<-stop
					}
					return nil
				}
			case <-flush.C:
				s.r.c.turned.set()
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
				s.r.c.turned.set()
				now := time.Now() // what the database takes is no silence of the broker
				if err := b.flush(ctx); err != nil {
					s.unsettled(f)
					return err
				}
				if s.behindBurst(&f) {
					pace.last = now
				}
				if limit := pace.limit(s.bytes.Load(), s.r.patience); now.Sub(later(pace.last, f.at)) > limit {
					s.unsettled(f)
					s.conn.Kill()
					return fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, limit.Round(time.Millisecond))
				}
			case <-stop:
				end()
			case <-grace:
				s.unsettled(f)
				return nil
			}
		}
		if err := f.delivery.Error(); err != nil {
			s.unsettled(f)
			return err
		}
		if _, passed := f.delivery.(unsent); !passed {
			s.r.probation.confirmed[f.kind] = true
		}
		pace.acked(f.size)
		if len(s.flights) == 0 {
			pace.since = time.Time{} // idle time is not slowness
		}
		s.bytes.Add(-f.size)
		s.window.Store(min(s.window.Load()+f.size, mostBytes))
		<-s.slots
		select {
		case s.room <- struct{}{}:
		default:
		}
		if err := b.add(ctx, f.shipped); err != nil {
			return err
		}
	}
}

// unsettled notes a record whose PUBACK this session does not wait for any more. It is used by one goroutine at a time.
func (s *session) unsettled(f flight) {
	if s.leftFirst == nil {
		s.leftFirst = &f
	}
	s.left[f.shipped.Branch] = max(s.left[f.shipped.Branch], f.shipped.LSN)
}

// batch gathers acknowledgements for one transaction.
type batch struct {
	s     *session
	stop  <-chan struct{} // the session ends
	marks map[int64]outbox.Shipped
	n     int
}

func (b *batch) add(ctx context.Context, shipped outbox.Shipped) error {
	shipped.Expired = append(b.marks[shipped.Branch].Expired, shipped.Expired...)
	shipped.Commands = append(b.marks[shipped.Branch].Commands, shipped.Commands...)
	b.marks[shipped.Branch] = shipped
	b.n++
	if b.n < b.s.r.o.AckBatch {
		return nil
	}
	return b.flush(ctx)
}

func (b *batch) flush(ctx context.Context) error {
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
			b.s.left[m.Branch] = max(b.s.left[m.Branch], m.LSN)
		}
		return err
	}
	b.s.acked.Store(true)
	b.s.r.m.acked.Add(float64(n))
	b.s.r.m.lastAck.SetToCurrentTime()
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	for _, m := range list {
		b.s.settled[m.Branch] = m.LSN
	}
	return nil
}

// store commits acknowledgements. While the database takes nothing, a full disk say, it tries again for as long as the
// session lasts, and the window fills: were the session to end for that, all in it would be sent again, time after time.
func (b *batch) store(ctx context.Context, list []outbox.Shipped) error {
	for failures := 0; ; failures++ {
		within, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := b.s.r.box.Ack(within, b.s.fence, list)
		cancel()
		if !errors.Is(err, outbox.ErrNotNow) {
			return err
		}
		if b.s.r.throttle.Allow("ack") {
			b.s.r.log.Warn("acknowledgements cannot be stored; nothing more is shipped until they are", "err", err)
		}
		t := time.NewTimer(storeBackoff.Limit(failures))
		select {
		case <-t.C:
			b.s.r.c.turned.set()
		case <-b.stop:
			t.Stop()
			return err
		}
	}
}

// pace measures how fast PUBACKs come, to tell a slow link from a silent broker.
type pace struct {
	last  time.Time // PUBACK
	since time.Time // of the present sample
	bytes int64     // in it
	rate  float64   // bytes per second; 0: not measured yet
}

func (p *pace) acked(n int64) {
	now := time.Now()
	p.last = now
	if p.since.IsZero() {
		p.since = now
		return
	}
	p.bytes += n
	if d := now.Sub(p.since); d > 100*time.Millisecond {
		sample := float64(p.bytes) / d.Seconds()
		if p.rate == 0 {
			p.rate = sample
		}
		p.rate = 0.7*p.rate + 0.3*sample
		p.since, p.bytes = now, 0
	}
}

// limit is how long no PUBACK at all may come with that many bytes in flight.
func (p *pace) limit(inFlight int64, least time.Duration) time.Duration {
	if p.rate == 0 {
		return least
	}
	return max(least, time.Duration(4*float64(inFlight)/p.rate*float64(time.Second)))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
