package relay

import (
	"context"
	"time"

	"postrider/internal/retry"
)

// The publisher and the receiver connect separately. If a command left first, the broker would drop a device's immediate
// answer, unless it had both the receiver's session and QoS 1. So while workflows listen for answers, messages wait for the
// receiver.

const (
	maxReceiverWait = 5 * time.Second // the device still gets its command if the receiver cannot subscribe
	receiverPoll    = 5 * time.Millisecond
	pollsPerAttempt = 100 // the receiver then retries, whatever its backoff
)

// awaitSubscription waits until the receiver has subscribed, and reports whether that wait has timed out. late is the last
// result: after a timeout, further calls do not wait until the receiver is back. v may be nil.
func (v *Receiver) awaitSubscription(ctx context.Context, late bool) bool {
	if v == nil || v.receiving() {
		return false
	}
	if late || !v.ingress.Listens() {
		return late
	}

	ctx, cancel := context.WithTimeout(ctx, maxReceiverWait)
	defer cancel()
	for i := 0; !v.receiving() && !late; i++ {
		if i%pollsPerAttempt == 0 {
			v.needed.Signal()
		}
		late = !retry.Sleep(ctx, receiverPoll)
	}
	return late
}

func (v *Receiver) receiving() bool { return v.conn.Load() != nil && v.subscribed.Load() }

// backOff waits between two sessions, until the delay has passed or a message waits for the receiver.
func (v *Receiver) backOff(ctx context.Context, delay time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, delay)
	defer cancel()
	v.needed.Wait(ctx)
}
