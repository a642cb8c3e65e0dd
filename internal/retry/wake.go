package retry

import (
	"context"
	"time"
)

// Wake wakes one goroutine. Signals that are sent before it waits are merged.
type Wake chan struct{}

// NewWake returns a Wake without a pending signal.
func NewWake() Wake { return make(Wake, 1) }

// Signal ends the current or next wait. It never blocks.
func (w Wake) Signal() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// Clear discards a pending signal.
func (w Wake) Clear() {
	select {
	case <-w:
	default:
	}
}

// Wait waits for a signal. It returns false if ctx has ended.
func (w Wake) Wait(ctx context.Context) bool {
	select {
	case <-w:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// WaitTicks waits for a signal, for the end of ctx, or for limit ticks. It returns the number of whole ticks that have
// passed, but never more than limit.
func (w Wake) WaitTicks(ctx context.Context, tick time.Duration, limit int) int {
	start := time.Now()
	select {
	case <-w:
	case <-ctx.Done():
	case <-time.After(time.Duration(limit) * tick):
	}
	return min(int(time.Since(start)/tick), limit)
}

// Closed reports whether c has been closed, without waiting. Nothing must be sent on c.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
