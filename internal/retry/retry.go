// Package retry provides what retry loops share: exponential backoff, a cancellable sleep, a wake channel, panic
// recovery, a heartbeat, and a throttle for repeated log messages.
package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff computes delays that double from Min up to Max.
type Backoff struct{ Min, Max time.Duration }

// Limit returns the delay without jitter after the given number of earlier failures: Min for 0, twice that for 1, and
// so on up to Max. The result is always positive.
func (b Backoff) Limit(failures int) time.Duration {
	first, last, n := max(b.Min, 1), max(b.Max, 1), max(failures, 0)
	if first > last>>n { // also when first<<n would overflow
		return last
	}
	return first << n
}

// Delay returns a random delay in (0, Limit(failures)], so that clients that failed together do not retry together.
func (b Backoff) Delay(failures int) time.Duration { return rand.N(b.Limit(failures)) + 1 }

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// UntilTick returns the time until the wall clock next reaches a multiple of interval. Periodic loops that sleep this long
// share their wake-ups, which are most of an idle process's CPU time.
func UntilTick(interval time.Duration) time.Duration {
	now := time.Now()
	return interval - now.Sub(now.Truncate(interval))
}
