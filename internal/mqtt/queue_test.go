package mqtt_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/internal/test/mqtttest"
)

// windowedQueue is the broker's end of a connection. Like Mosquitto, it fills its window before it answers a ping.
type windowedQueue struct {
	net.Conn
	broker *mqtttest.Fake
	window int

	mu              sync.Mutex
	published, sent int
}

func (q *windowedQueue) publish(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.published += n
	for limit := min(q.published, len(q.broker.Acked())+q.window); q.sent < limit; {
		q.sent++
		q.Conn.Write([]byte{mqtttest.Publish<<4 | 2, 5, 0, 1, 't', byte(q.sent >> 8), byte(q.sent)})
	}
}

func (q *windowedQueue) Read(p []byte) (int, error)  { q.publish(0); return q.Conn.Read(p) }
func (q *windowedQueue) Write(p []byte) (int, error) { q.publish(0); return q.Conn.Write(p) }

func TestAwaitQueueFindsTheEnd(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		queued, window        int
		latency, commit, live time.Duration // live is the time between two new messages
		within                time.Duration
	}{
		"empty":                 {window: 20, within: 300 * ms},
		"five windows":          {queued: 100, window: 20, within: 500 * ms},
		"window of one":         {queued: 100, window: 1, commit: 20 * ms, within: 5000 * ms},
		"slow link":             {queued: 1000, window: 20, latency: 300 * ms, within: 34000 * ms},
		"stuck consumer":        {queued: 60, window: 20, commit: 90000 * ms, within: 10 * time.Minute},
		"busy topic":            {queued: 100, window: 20, live: 50 * ms, within: 800 * ms},
		"busy topic, slow disk": {queued: 100, window: 20, live: 50 * ms, commit: 80 * ms, within: 2000 * ms},
		"busy topic, slow link": {queued: 100, window: 20, live: 50 * ms, latency: 150 * ms, within: 5000 * ms},
		"overload":              {queued: 100, window: 20, live: 20 * ms, commit: 900 * ms, within: 3 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				queue := &windowedQueue{broker: network.Broker, window: c.window}
				network.Latency = c.latency
				network.Wrap = func(c net.Conn) net.Conn { queue.Conn = c; return queue }
				s := subscribe(t, network.Options(mqtt.Options{}), mqtt.Subscription{})
				queue.publish(c.queued)

				var tasks sync.WaitGroup
				defer tasks.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var consumed atomic.Int64
				tasks.Go(func() { consumeBatches(ctx, s, max(c.commit, ms), &consumed) })
				tasks.Go(func() {
					for c.live > 0 && retry.Sleep(ctx, c.live) {
						queue.publish(1)
					}
				})

				start := time.Now()
				if err := s.AwaitQueue(ctx); err != nil || consumed.Load() < int64(c.queued) {
					t.Errorf("returned %v after %d of %d messages", err, consumed.Load(), c.queued)
				}
				wantElapsed(t, start, 0, c.within)
			})
		})
	}
}

func consumeBatches(ctx context.Context, s *mqtt.Subscriber, commit time.Duration, consumed *atomic.Int64) {
	for retry.Sleep(ctx, time.Millisecond) {
		n := len(s.C())
		if n > 0 {
			retry.Sleep(ctx, commit)
		}
		for range n {
			consumed.Add(1)
			(<-s.C()).Ack()
		}
	}
}

func TestDeadLinkIsNotTheEndOfAQueue(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		s := subscribe(t, network.Options(mqtt.Options{}), mqtt.Subscription{})
		network.Stalled.Store(true)
		wantErr(t, s.AwaitQueue(t.Context()), mqtt.ErrTimeout)
	})
}
