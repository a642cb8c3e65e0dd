package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
)

// Replies to folds, retried commands and forwarded inputs are sent out of band. They use the same connection as the
// live records, which are the pending records that publishLoop ships, but they do not count towards the window. One
// burst is in flight at a time. A burst is a group of messages that are published together and then awaited together;
// see replySender for the replies to folds.

const (
	burstBytes = 64 << 10    // payload limit of a burst, which bounds the delay of live records
	maxYield   = time.Second // maximum time that a resend waits for the live records
)

// yield waits until no live record is in flight, at most for maxYield.
func (s *session) yield(ctx context.Context) {
	poll := time.NewTicker(minLinger)
	defer poll.Stop()
	for start := time.Now(); s.inFlightBytes.Load() > 0 && time.Since(start) < maxYield && ctx.Err() == nil; {
		<-poll.C
	}
}

// sendBurst publishes messages and waits for their PUBACKs. The timeout allows for sending them, and the records
// already in flight, at minLinkRate.
func (s *session) sendBurst(ctx context.Context, messages ...message) error {
	s.outOfBand.Lock()
	defer s.outOfBand.Unlock()
	return s.sendBurstLocked(ctx, messages)
}

// sendBurstLocked is sendBurst for a caller that holds outOfBand.
func (s *session) sendBurstLocked(ctx context.Context, messages []message) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	s.burstAt.Store(new(time.Now()))
	defer s.burstAt.Store(nil)

	size := s.inFlightBytes.Load()
	deliveries := make([]mqtt.Delivery, 0, len(messages))
	for _, m := range messages {
		size += int64(len(m.topic) + len(m.payload))
		deliveries = append(deliveries, s.conn.Publish(m.topic, false, m.payload))
	}

	timeout := s.r.ackTimeout + time.Duration(size/minLinkRate)*time.Second
	for _, d := range deliveries {
		if err := s.awaitPuback(ctx, d, timeout); err != nil {
			return err
		}
	}
	return nil
}

// behindBurst reports whether f is queued on the link behind a burst. The wait for that burst does not count towards
// the PUBACK timeout of f. See TestLargestRecordsOnASlowLink.
func (s *session) behindBurst(f *inFlightRecord) bool {
	at := s.burstAt.Load()
	return at != nil && !at.After(f.sentAt)
}

// possiblyRejected reports whether an error of sendBurst may mean that the broker rejects one of the messages.
func possiblyRejected(err error) bool {
	return errors.Is(err, mqtt.ErrPeerClosed) || errors.Is(err, mqtt.ErrTimeout)
}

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
func (s *session) awaitPuback(ctx context.Context, d mqtt.Delivery, timeout time.Duration) error {
	limit := time.NewTimer(timeout)
	defer limit.Stop()

	var err error
	select {
	case <-d.Done():
	case <-limit.C:
		err = fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, timeout)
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
