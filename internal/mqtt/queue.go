package mqtt

import (
	"context"
	"net"
	"sync"
	"time"

	"postrider/internal/retry"
)

// MQTT does not mark the end of a session's queue. A broker sends it in windows of unacknowledged messages, and a SUBACK
// or a retained message overtakes the part that is not in flight yet. Silence shows the end, but a busy topic is never
// silent. So the subscriber also pings: the messages before the PINGRESP, less the PUBACKs before the PINGREQ, are the
// broker's own count of messages in flight. A queue keeps that window full, and live messages do not.

const (
	// The shortest silence that ends a queue. A remote broker may have to load its sessions from another server.
	localSilence  = 100 * time.Millisecond
	remoteSilence = 250 * time.Millisecond

	// A broker that refills its window late looks idle at times. Its queue still shows in full windows of usualWindow
	// messages or more, and in bursts that bring more than one message per burstSpacing.
	usualWindow  = 10
	burstSpacing = time.Millisecond

	// maxQueueTime ends the wait under a permanent overload.
	maxQueueTime = 2 * time.Minute
)

// inboundCounts counts the packets of one connection.
type inboundCounts struct {
	delivered, consumed int // messages of any QoS
	qos1, pubacks       int
	pings, pongs        int

	inFlight int  // messages in flight at the broker when it answered the last ping
	emptied  bool // inFlight has been 0
}

// inboundFlow follows the messages from the broker.
type inboundFlow struct {
	changed retry.Wake

	mu sync.Mutex
	inboundCounts
	pubacksAtPing []int // the value of pubacks at each unanswered ping
}

func (f *inboundFlow) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.changed.Signal()
}

func (f *inboundFlow) counts() inboundCounts {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inboundCounts
}

func (f *inboundFlow) messageRead(qos int) (unqueued bool) {
	f.update(func() { f.delivered, f.qos1, unqueued = f.delivered+1, f.qos1+qos, qos == 0 && f.emptied })
	return unqueued
}

func (f *inboundFlow) messageConsumed() { f.update(func() { f.consumed++ }) }
func (f *inboundFlow) pubackSent()      { f.update(func() { f.pubacks++ }) }

func (f *inboundFlow) pingSent() {
	f.update(func() { f.pings, f.pubacksAtPing = f.pings+1, append(f.pubacksAtPing, f.pubacks) })
}

func (f *inboundFlow) pingAnswered() {
	f.update(func() {
		if len(f.pubacksAtPing) > 0 {
			f.pongs, f.inFlight, f.pubacksAtPing = f.pongs+1, f.qos1-f.pubacksAtPing[0], f.pubacksAtPing[1:]
			f.emptied = f.emptied || f.inFlight == 0
		}
	})
}

// AwaitQueue returns once the consumer has acknowledged what the broker had queued, as far as that can be observed: after
// a short silence, or after twice that time with room in the broker's window. The caller must keep reading from C
// meanwhile. Only one goroutine at a time may call AwaitQueue or InFlight.
func (s *Subscriber) AwaitQueue(ctx context.Context) error {
	silence := max(remoteSilence, 2*s.conn.roundTrip)
	if s.Local() {
		silence = max(localSilence, 2*s.conn.roundTrip)
	}

	var total, withRoom time.Duration
	for window := 1; withRoom < 2*silence && total < maxQueueTime; {
		start, before := time.Now(), s.conn.inbound.counts()
		probed, err := s.probe(ctx)
		if err != nil {
			return err
		}

		if probed.inFlight == 0 {
			next := func(c inboundCounts) bool { return c.qos1 > before.qos1 }
			c, err := s.awaitCounts(ctx, time.After(silence), next)
			if err != nil {
				return err
			}
			if !next(c) {
				break
			}
		} else if err := s.awaitConsumed(ctx); err != nil {
			return err
		}

		// The limits on a round keep a pause of the process or the consumer from using up the time.
		took, arrived := time.Since(start), s.conn.inbound.counts().qos1-before.qos1
		window = max(window, probed.inFlight)
		full := probed.inFlight == window && (withRoom == 0 || window >= usualWindow)
		burst := arrived >= usualWindow/2 && took < time.Duration(arrived)*burstSpacing
		if !full && !burst {
			withRoom += min(took, silence)
		}
		total += min(took, time.Second+silence)
	}

	return s.awaitConsumed(ctx)
}

// AwaitPong pings the broker, and waits for its answer.
func (s *Subscriber) AwaitPong(ctx context.Context) error {
	_, err := s.probe(ctx)
	return err
}

// probe pings the broker and waits for the answer, or for the keep-alive to end the connection.
func (s *Subscriber) probe(ctx context.Context) (inboundCounts, error) {
	if _, err := s.conn.Write([]byte{packetPingreq << 4, 0}); err != nil {
		return inboundCounts{}, err
	}
	pings := s.conn.inbound.counts().pings
	return s.awaitCounts(ctx, nil, func(c inboundCounts) bool { return c.pongs >= pings })
}

// awaitConsumed waits until the messages that have arrived so far are acknowledged.
func (s *Subscriber) awaitConsumed(ctx context.Context) error {
	delivered := s.conn.inbound.counts().delivered
	_, err := s.awaitCounts(ctx, nil, func(c inboundCounts) bool { return c.consumed >= delivered })
	return err
}

// awaitCounts returns the counts once they satisfy ok, or at the timeout, which may be nil.
func (s *Subscriber) awaitCounts(
	ctx context.Context, timeout <-chan time.Time, ok func(inboundCounts) bool,
) (inboundCounts, error) {
	for {
		c := s.conn.inbound.counts()
		if ok(c) {
			return c, nil
		}

		select {
		case <-s.conn.inbound.changed:
		case <-timeout:
			return s.conn.inbound.counts(), nil
		case <-s.lost:
			return c, s.Err()
		case <-ctx.Done():
			return c, context.Cause(ctx)
		}
	}
}

// Local reports whether the broker is at a loopback address.
func (s *Subscriber) Local() bool {
	addr, ok := s.conn.tcp.RemoteAddr().(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}

// BytesRead returns how much the broker has sent on this connection.
func (s *Subscriber) BytesRead() int64 { return s.conn.received.Load() }
