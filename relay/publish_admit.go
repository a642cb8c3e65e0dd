package relay

import (
	"context"

	"postrider/internal/record"
	"postrider/outbox"
)

// awaitReceiver delays a message for the devices until the receiver has subscribed, so that no answer is lost. With a Device,
// only its publisher waits.
func (s *session) awaitReceiver(ctx context.Context, it *outbox.Item) {
	if it.Kind == record.Message && s.r.device == nil {
		s.receiverLate = s.r.o.Receiver.awaitSubscription(ctx, s.receiverLate)
	}
}

// acquireWindow waits until a message of size bytes with n records fits into the window, and takes their slots. It
// returns false if ctx ends first.
func (s *session) acquireWindow(ctx context.Context, n int, size int64) bool {
	full := func() bool { return len(s.slots)+n > cap(s.slots) || !s.window.fits(s.inFlightBytes.Load(), size) }

	if full() {
		s.r.health.waitingForAcks.Store(true)
		fits := s.waitWhile(ctx, full)
		s.r.health.publisher.Beat()
		s.r.health.waitingForAcks.Store(false)
		if !fits {
			return false
		}
	}

	for range n {
		s.slots <- struct{}{} // never blocks, because only this goroutine takes slots
	}
	return true
}

func (s *session) releaseSlots(n int) {
	for range n {
		<-s.slots
	}
}

// waitWhile waits until a PUBACK or its commit makes blocked false. It returns false if ctx ends first.
func (s *session) waitWhile(ctx context.Context, blocked func() bool) bool {
	for blocked() {
		select {
		case <-s.windowFreed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
