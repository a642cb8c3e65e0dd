package testkit

import (
	"sync/atomic"
	"time"

	"postrider/internal/sqlite"
)

// Clock is a store's clock that runs with package time and that a test can move. The zero value is ready.
type Clock struct{ elapsed, wallOffset atomic.Int64 }

// Advance lets d pass on both the uptime and the wall clock.
func (c *Clock) Advance(d time.Duration) { c.elapsed.Add(int64(d)) }

// ShiftWall moves only the wall clock, as NTP or an operator would.
func (c *Clock) ShiftWall(d time.Duration) { c.wallOffset.Add(int64(d)) }

// Clocks returns the value for sqlite.Options.Clocks.
func (c *Clock) Clocks() sqlite.Clocks {
	return sqlite.Clocks{
		Boot:   "boot",
		Wall:   func() time.Time { return time.Now().Add(time.Duration(c.elapsed.Load() + c.wallOffset.Load())) },
		Uptime: func() time.Duration { return uptime() + time.Duration(c.elapsed.Load()) },
	}
}

// uptime follows package time instead of the kernel, so it also works inside a synctest bubble.
func uptime() time.Duration { return time.Since(time.Unix(0, 0)) }
