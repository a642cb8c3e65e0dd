package fold

import (
	"context"
	"time"
)

// wakeup ends the sleep of one loop that has nothing to do. Signals that are sent before the loop sleeps are merged.
type wakeup chan struct{}

func newWakeup() wakeup { return make(wakeup, 1) }

func (w wakeup) signal() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// sleep waits for a signal, for the end of ctx, or for limit ticks. It returns the number of whole ticks that have
// passed, but never more than limit.
func (w wakeup) sleep(ctx context.Context, tick time.Duration, limit int) int {
	start := time.Now()
	select {
	case <-w:
	case <-ctx.Done():
	case <-time.After(time.Duration(limit) * tick):
	}
	return min(int(time.Since(start)/tick), limit)
}
