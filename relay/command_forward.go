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

// forwardLoop calls Forward after every Notify and commit, and when ForwardDelay has passed, until ctx ends. Its errors
// and panics do not end the session. The backoff carries over to the next session, so that records are shipped before
// an input that broke the last connection is retried.
func (s *session) forwardLoop(ctx context.Context) error {
	f := &s.r.forward
	poller := s.r.box.Poller(s.r.o.Poll)
	var emptyAt time.Time // when Forward last found nothing

	for delay := s.r.o.Poll; poller.Wait(ctx, f.wake, delay); {
		delay = s.r.o.Poll
		if time.Now().Before(f.retryAt) {
			continue
		}

		sent, acked, err := s.forwardOnce(ctx)
		switch {
		case err == nil, ctx.Err() != nil && acked == sent:
			f.failures = 0
			if s.r.o.ForwardDelay != nil {
				delay = max(delay, s.r.o.ForwardDelay())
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

		f.retryAt = time.Now().Add(retry.Backoff{Min: s.r.o.BackoffMin, Max: s.r.o.BackoffMax}.Delay(f.failures))
		f.failures++
		if ctx.Err() == nil && s.r.throttle.Allow("forward") {
			s.r.log.Warn("forwarding inputs on a best-effort route failed; will retry", "err", err)
		}
	}
	return nil
}

// forwardOnce calls Forward, and returns how many inputs it sent and how many of those the broker acknowledged.
func (s *session) forwardOnce(ctx context.Context) (sent, acked int, err error) {
	send := func(ctx context.Context, r *record.Record) error {
		sent++
		if err := s.sendCommand(ctx, r); err != nil {
			return err
		}
		acked++
		return nil
	}

	err = recovering(func() error {
		_, err := s.r.o.Forward(ctx, send)
		return err
	})()
	return sent, acked, err
}

// sendCommand publishes a command and waits for its PUBACK.
func (s *session) sendCommand(ctx context.Context, r *record.Record) error {
	payload := r.AppendCloudEvent(make([]byte, 0, len(r.Data)+envelopeBytes))
	return s.sendBurst(ctx, s.r.commandMessages(ctx, r, 0, payload)...)
}
