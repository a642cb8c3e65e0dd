package relay

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// awaitReceiver delays a message for the devices until the receiver has subscribed. Once the wait has timed out, further
// messages pass until the receiver is back. Only publishLoop calls it.
func (s *session) awaitReceiver(ctx context.Context, it *outbox.Item) {
	v := s.r.o.Receiver
	if it.Kind != record.Message || v == nil || s.r.device != nil {
		return
	}
	if v.receiving() {
		s.receiverLate = false
		return
	}
	if s.receiverLate || !v.ingress.Listens() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, maxReceiverWait)
	defer cancel()
	for i := 0; !v.receiving() && !s.receiverLate; i++ {
		if i%pollsPerAttempt == 0 {
			v.needed.Signal()
		}
		s.receiverLate = !retry.Sleep(ctx, receiverPoll)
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
