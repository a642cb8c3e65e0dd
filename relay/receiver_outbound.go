package relay

import (
	"context"
	"log/slog"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/outbox"
)

// The publisher and the receiver connect separately. If a command left first, the broker would drop a device's immediate
// answer, unless it had both the receiver's session and QoS 1. So while workflows listen for answers, messages wait for the
// receiver.

const (
	maxReceiverWait = 5 * time.Second // the device still gets its command if the receiver cannot subscribe
	maxCommandWait  = 1500 * time.Millisecond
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

// awaitFirstSubscription delays the first command of a process until the receiver has subscribed. The broker would drop
// an earlier receipt, and the command would be sent again half a minute later. v may be nil.
func (v *Receiver) awaitFirstSubscription(ctx context.Context) {
	if v == nil {
		return
	}

	v.firstCommand.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, maxCommandWait)
		defer cancel()
		for !v.receiving() {
			if !retry.Sleep(ctx, receiverPoll) {
				return
			}
		}
	})
}

func (v *Receiver) receiving() bool { return v.conn.Load() != nil && v.subscribed.Load() }

// backOff waits between two sessions, until the delay has passed or a message waits for the receiver.
func (v *Receiver) backOff(ctx context.Context, delay time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, delay)
	defer cancel()
	v.needed.Wait(ctx)
}

// warnOfEcho logs, once for each rule, that a published message will come back as an input. An agent that answers such
// inputs never stops. That may be intended, so the message is neither delayed nor ignored. v may be nil.
func (v *Receiver) warnOfEcho(it *outbox.Item, log *slog.Logger) {
	if it.Kind != record.Message || v == nil || v.echoed == nil {
		return
	}

	for _, i := range ingress.RulesFor(v.ingress, it.Topic) {
		if v.echoed[i].Swap(true) {
			continue
		}

		rule := v.ingress.Rules[i]
		log.Warn("a published message matches a subscription, so it comes back as an input",
			"topic", truncate(it.Topic), "run", it.Key.Run, "filter", rule.Filter, "agent", rule.Agent,
			"hint", "unless this is intended, narrow the filter, or exclude the topic with --ignore FILTER")
	}
}
