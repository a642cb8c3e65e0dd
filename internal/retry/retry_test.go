package retry

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestLimitDoublesUpToMax(t *testing.T) {
	for _, c := range []struct {
		b        Backoff
		failures int
		want     time.Duration
	}{
		{Backoff{time.Second, time.Minute}, -1, time.Second},
		{Backoff{time.Second, time.Minute}, 0, time.Second},
		{Backoff{time.Second, time.Minute}, 5, 32 * time.Second},
		{Backoff{time.Second, time.Minute}, 6, time.Minute},
		{Backoff{time.Second, time.Minute}, math.MaxInt, time.Minute},
		{Backoff{time.Second, math.MaxInt64}, 34, math.MaxInt64},
		{Backoff{time.Minute, time.Second}, 0, time.Second},
		{Backoff{}, 3, 1},
	} {
		if got := c.b.Limit(c.failures); got != c.want {
			t.Errorf("%v after %d failures: got %v, want %v", c.b, c.failures, got, c.want)
		}
	}
}

func TestDelayCoversItsRange(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Backoff{1, 100}.Delay(2)] = true
	}
	if len(seen) != 4 || !seen[1] || !seen[2] || !seen[3] || !seen[4] {
		t.Errorf("got delays %v, want 1 to 4 ns", seen)
	}
}

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if !Sleep(ctx, time.Second) || time.Since(start) != time.Second {
			t.Errorf("full sleep ended after %v", time.Since(start))
		}
		if Sleep(ctx, time.Hour) || time.Since(start) != 3*time.Second {
			t.Errorf("cancelled sleep ended after %v", time.Since(start))
		}
	})
}

func TestThrottleAllowsEachKeyOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		for i, c := range []struct {
			wait time.Duration
			key  string
			want bool
		}{{0, "a", true}, {0, "a", false}, {59 * time.Second, "a", false}, {0, "b", true}, {time.Second, "a", true}, {0, "b", false}} {
			Sleep(t.Context(), c.wait)
			if got := throttle.Allow(c.key); got != c.want {
				t.Errorf("call %d, key %s: got %t", i, c.key, got)
			}
		}
	})
}
