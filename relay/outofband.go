package relay

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
)

// Answers to folds, repeated commands and forwarded inputs go beside the live records: on their connection, outside their
// window, one burst at a time.

const (
	burstBytes = 64 << 10    // what a live record may have to wait for, or one message
	yieldFor   = time.Second // an answer waits this long for the live records, at the most
)

// burst is how many of the messages go at once.
func burst(messages []wire) int {
	size := 0
	for i, m := range messages {
		if size += len(m.payload); size > burstBytes && i > 0 {
			return i
		}
	}
	return len(messages)
}

// yield waits a little for a moment when no live record is in flight.
func (s *session) yield(ctx context.Context) {
	look := time.NewTicker(gatherFor)
	defer look.Stop()
	for began := time.Now(); s.bytes.Load() > 0 && time.Since(began) < yieldFor && ctx.Err() == nil; {
		<-look.C
	}
}

// deliver publishes a burst and waits for its PUBACKs, as long as the slowest link takes for it and for what is before it.
func (s *session) deliver(ctx context.Context, messages ...wire) error {
	s.beside.Lock()
	defer s.beside.Unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	s.burstAt.Store(new(time.Now()))
	defer s.burstAt.Store(nil)
	size := s.bytes.Load()
	deliveries := make([]mqtt.Delivery, 0, len(messages))
	for _, m := range messages {
		size += int64(len(m.topic) + len(m.payload))
		deliveries = append(deliveries, s.conn.Publish(m.topic, false, m.payload))
	}
	for _, d := range deliveries {
		if err := s.await(ctx, d, s.r.patience+time.Duration(size/slowest)*time.Second); err != nil {
			return err
		}
	}
	return nil
}

// behindBurst says that a record cannot have its PUBACK yet, and that this is no silence of the broker: a burst is before it
// on the link. TestLargestRecordsOnASlowLink.
func (s *session) behindBurst(f *flight) bool {
	at := s.burstAt.Load()
	return at != nil && !at.After(f.at)
}

// notTaken says whether an error of deliver may be what the broker thinks of one of the messages.
func notTaken(err error) bool {
	return errors.Is(err, mqtt.ErrPeerClosed) || errors.Is(err, mqtt.ErrTimeout)
}

// period is a stretch of time that outlives sessions; the zero value is over.
type period struct{ end atomic.Pointer[time.Time] }

func (p *period) begin(d time.Duration) { p.end.Store(new(time.Now().Add(d))) }

func (p *period) left() time.Duration {
	if end := p.end.Load(); end != nil {
		return max(time.Until(*end), 0)
	}
	return 0
}

// await waits for a PUBACK as long as its patience lasts; at the end of ctx for the grace period. One that came is never
// called an error: what it is for would be sent again.
func (s *session) await(ctx context.Context, d mqtt.Delivery, patience time.Duration) error {
	limit := time.NewTimer(patience)
	defer limit.Stop()
	err := error(nil)
	select {
	case <-d.Done():
	case <-limit.C:
		err = fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, patience)
	case <-ctx.Done():
		grace := time.NewTimer(s.r.o.Grace)
		defer grace.Stop()
		select {
		case <-d.Done():
		case <-grace.C:
			err = context.Cause(ctx)
		}
	}
	select {
	case <-d.Done():
		return d.Error()
	default:
		return err
	}
}
