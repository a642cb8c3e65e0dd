package relay

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

const (
	burstBytes = 64 << 10    // payload limit of a burst, which bounds the delay of live records
	maxYield   = time.Second // maximum time that a resend waits for the live records
)

// sideChannel is how the loops of repair and commands use a session. It sends replies to folds, retried commands and
// forwarded inputs out of band. They use the same connection as the live records, which are the pending records that
// publishLoop ships, but they do not count towards the window.
//
// A burst is a group of messages that are published together and then awaited together. A sender locks the channel until
// its burst is acknowledged, so one is in flight at a time. A trial locks it too.
type sideChannel struct {
	channelLock
	s *session

	// burstAt is when the oldest message in flight was sent, or nil if there is none.
	burstAt atomic.Pointer[time.Time]
}

// fence returns the number of the session's lease, which writes to the outbox need.
func (c *sideChannel) fence() int64 { return c.s.fence }

// open reports whether the connection still exists.
func (c *sideChannel) open() bool { return c.s.conn.Err() == nil }

// busy reports whether live records are in flight.
func (c *sideChannel) busy() bool { return c.s.inFlightBytes.Load() > 0 }

// yield waits until no live record is in flight, at most for maxYield.
func (c *sideChannel) yield(ctx context.Context) {
	poll := time.NewTicker(minLinger)
	defer poll.Stop()
	for start := time.Now(); c.busy() && time.Since(start) < maxYield && ctx.Err() == nil; {
		<-poll.C
	}
}

// publish sends one message. The caller has locked the channel, and calls setBurstStart.
func (c *sideChannel) publish(m message) mqtt.Delivery {
	return c.s.conn.Publish(m.topic, false, m.payload)
}

// setBurstStart notes when the oldest message in flight was sent. at is nil if there is none.
func (c *sideChannel) setBurstStart(at *time.Time) { c.burstAt.Store(at) }

// timeout returns how long to wait for a PUBACK. It allows for sending size bytes, and the live records in flight, at
// minLinkRate.
func (c *sideChannel) timeout(size int64) time.Duration {
	return c.s.r.ackTimeout + time.Duration((c.s.inFlightBytes.Load()+size)/minLinkRate)*time.Second
}

// sendBurst publishes messages and waits for their PUBACKs. The caller has locked the channel.
func (c *sideChannel) sendBurst(ctx context.Context, messages []message) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	c.setBurstStart(new(time.Now()))
	defer c.setBurstStart(nil)

	timeout := c.timeout(wireSize(messages))
	deliveries := make([]mqtt.Delivery, 0, len(messages))
	for _, m := range messages {
		deliveries = append(deliveries, c.publish(m))
	}

	for _, d := range deliveries {
		if err := c.awaitPuback(ctx, d, timeout); err != nil {
			return err
		}
	}
	return nil
}

// delays reports whether f is queued on the link behind a burst. The wait for that burst does not count towards the PUBACK
// timeout of f. See TestLargestRecordsOnASlowLink.
func (c *sideChannel) delays(f *inFlightRecord) bool {
	at := c.burstAt.Load()
	return at != nil && !at.After(f.sentAt)
}

// possiblyRejected reports whether an error of sendBurst may mean that the broker rejects one of the messages.
func possiblyRejected(err error) bool {
	return errors.Is(err, mqtt.ErrPeerClosed) || errors.Is(err, mqtt.ErrTimeout)
}

// resendFailed notes that a reply to a fold or a command retry has failed. If the connection has ended, the next session
// starts with a pause.
func (c *sideChannel) resendFailed() {
	if !c.open() {
		c.s.r.lostDuringResend.Store(true)
	}
}

// resendPause returns how long replies to folds and command retries must still wait.
func (c *sideChannel) resendPause() time.Duration { return c.s.r.resendPause.remaining() }

// pauseResendsAfterDisconnect is called when a session starts. If the last connection ended during a resend, the broker
// may reject the same message again, so replies to folds and command retries wait while the live records ship. The
// pause outlasts the longest wait for a trial and the poll that starts it. Otherwise a branch on probation would never
// ship.
func (r *Relay) pauseResendsAfterDisconnect() {
	if r.lostDuringResend.Swap(false) {
		r.resendPause.start(maxTrialDelay + r.o.Poll + time.Second)
	}
}

// awaitPuback waits for a PUBACK until the timeout, or for the grace period once ctx ends. A PUBACK that has arrived
// takes precedence over both, because an error would cause the message to be sent again.
func (c *sideChannel) awaitPuback(ctx context.Context, d mqtt.Delivery, timeout time.Duration) error {
	limit := time.NewTimer(timeout)
	defer limit.Stop()

	var err error
	select {
	case <-d.Done():
	case <-limit.C:
		err = fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, timeout)
	case <-ctx.Done():
		grace := time.NewTimer(c.s.r.o.Grace)
		defer grace.Stop()
		select {
		case <-d.Done():
		case <-grace.C:
			err = context.Cause(ctx)
		}
	}

	if retry.Closed(d.Done()) {
		return d.Error()
	}
	return err
}
