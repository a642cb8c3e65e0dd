package relay

import (
	"context"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// The publisher and the receiver connect separately. If a command left first, the broker would drop a device's immediate
// answer, unless it had both the receiver's session and QoS 1. So while workflows listen for answers, messages wait for the
// receiver.

const (
	maxReceiverWait = 5 * time.Second // the device still gets its command if the receiver cannot subscribe
	receiverPoll    = 5 * time.Millisecond
	pollsPerAttempt = 100 // the receiver then retries, whatever its backoff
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

func (v *Receiver) receiving() bool { return v.conn.Load() != nil && v.subscribed.Load() }

// backOff waits between two sessions, until the delay has passed or a message waits for the receiver.
func (v *Receiver) backOff(ctx context.Context, delay time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, delay)
	defer cancel()
	v.needed.Wait(ctx)
}
