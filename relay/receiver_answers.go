package relay

import (
	"context"
	"time"
)

// The publisher and the receiver connect separately. If a command left first, the broker would drop a device's immediate
// answer, unless it had both the receiver's session and QoS 1. So while workflows listen for answers, messages wait for the
// receiver.

const (
	maxReceiverWait = 5 * time.Second // the device still gets its command if the receiver cannot subscribe
	receiverPoll    = 5 * time.Millisecond
	pollsPerAttempt = 100 // the receiver then retries, whatever its backoff
)

func (v *Receiver) receiving() bool { return v.conn.Load() != nil && v.subscribed.Load() }

// backOff waits between two sessions, until the delay has passed or a message waits for the receiver.
func (v *Receiver) backOff(ctx context.Context, delay time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, delay)
	defer cancel()
	v.needed.Wait(ctx)
}
