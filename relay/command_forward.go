package relay

import (
	"context"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
)

// Forward calls send for each due input of a best-effort route, which bypasses the outbox. It returns the number of
// inputs that were sent successfully. send returns nil only after the PUBACK has arrived on the session's connection,
// and must not be called after Forward has returned. ctx is canceled when the session ends.
type Forward func(ctx context.Context, send func(ctx context.Context, r *record.Record) error) (n int, err error)

// forwardState is the forwarder's retry state, which outlasts sessions.
type forwardState struct {
	wake     retry.Wake
	failures int // consecutive failed calls of Forward
	retryAt  time.Time
}

// notify wakes forwardLoop.
func (c *commandSender) notify() { c.forward.wake.Signal() }

// forwardLoop calls Forward after every Notify and commit, and when ForwardDelay has passed, until ctx ends. Its errors
// and panics do not end the session. The backoff carries over to the next session, so that records are shipped before
// an input that broke the last connection is retried.
func (c *commandSender) forwardLoop(ctx context.Context, out *sideChannel) error {
	f := &c.forward
	poller := c.box.Poller(c.o.Poll)
	var emptyAt time.Time // when Forward last found nothing

	for delay := c.o.Poll; poller.Wait(ctx, f.wake, delay); {
		delay = c.o.Poll
		if time.Now().Before(f.retryAt) {
			continue
		}

		sent, acked, err := c.forwardOnce(ctx, out)
		switch {
		case err == nil, ctx.Err() != nil && acked == sent:
			f.failures = 0
			if c.o.ForwardDelay != nil {
				delay = max(delay, c.o.ForwardDelay())
			}

			if sent == 0 {
				if time.Since(emptyAt) < 2*maxLinger { // a busy node calls Notify after every step
					retry.Sleep(ctx, maxLinger)
				}
				emptyAt = time.Now()
			}
			continue
		case sent > 1: // all but the last were delivered, which is progress
			f.failures = 0
		}

		f.retryAt = time.Now().Add(retry.Backoff{Min: c.o.BackoffMin, Max: c.o.BackoffMax}.Delay(f.failures))
		f.failures++
		if ctx.Err() == nil && c.throttle.Allow("forward") {
			c.log.Warn("forwarding inputs on a best-effort route failed; will retry", "err", err)
		}
	}
	return nil
}

// forwardOnce calls Forward, and returns how many inputs it sent and how many of those the broker acknowledged.
func (c *commandSender) forwardOnce(ctx context.Context, out *sideChannel) (sent, acked int, err error) {
	send := func(ctx context.Context, r *record.Record) error {
		sent++
		if err := c.sendCommand(ctx, out, r); err != nil {
			return err
		}
		acked++
		return nil
	}

	err = recovering(func() error {
		_, err := c.o.Forward(ctx, send)
		return err
	})()
	return sent, acked, err
}

// sendCommand publishes a command and waits for its PUBACK.
func (c *commandSender) sendCommand(ctx context.Context, out *sideChannel, r *record.Record) error {
	payload := r.AppendCloudEvent(make([]byte, 0, len(r.Data)+envelopeBytes))

	out.Lock()
	defer out.Unlock()
	return out.sendBurst(ctx, []message{{c.topics.Of(r), payload}})
}
