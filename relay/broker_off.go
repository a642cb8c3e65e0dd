package relay

import (
	"context"
	"time"

	"postrider/internal/retry"
)

const (
	// settleLinger is how long events wait for a step's transaction, so that they need no fsync of their own. A finished
	// run cannot be removed meanwhile, and a new dead letter waits as long.
	settleLinger = time.Second
	settlePause  = 100 * time.Millisecond // lets the records of a busy node collect
)

// settle takes the place of a session if Options.BrokerOff is set. It runs until an error occurs or ctx is done.
func (r *Relay) settle(ctx context.Context) (end sessionResult) {
	fence, err := r.box.Lease(ctx, processID())
	if err == nil {
		err = r.box.Connected(ctx, fence)
	}
	if err != nil {
		return sessionResult{err: err}
	}

	poller := r.box.Poller(r.o.Poll)
	for ctx.Err() == nil {
		end.err = r.settlePending(ctx, fence, settleLinger)
		if end.err != nil {
			break
		}
		end.progress = true
		r.health.ended(end, false, 0) // clears the last error

		retry.Sleep(ctx, settlePause)
		poller.Wait(ctx, r.wake, time.Minute)
	}

	if ctx.Err() != nil { // the next start settles whatever this leaves
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.o.Grace)
		defer cancel()
		end.err = r.settlePending(last, fence, 0)
	}
	return end
}

func (r *Relay) settlePending(ctx context.Context, fence int64, linger time.Duration) error {
	for {
		r.health.supervisor.Beat()
		dead, more, err := r.box.Settle(ctx, fence, linger)
		if err != nil {
			return err
		}

		if dead > 0 && r.throttle.Allow("broker off") {
			r.log.Warn("commands or messages have become dead letters, because the broker is off; see postrider outbox dead")
		}
		if !more {
			return nil
		}
	}
}
