package sqlite

import (
	"context"
	"crypto/rand"
	"database/sql"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Clocks holds a store's time sources. Zero fields default to the system's clocks and boot ID; tests set their own.
type Clocks struct {
	Wall   func() time.Time     // wall clock, which may jump in either direction at any time
	Uptime func() time.Duration // time since boot, including time spent suspended; never decreases
	Boot   string               // ID of the boot that Uptime is measured from
}

func (c Clocks) withDefaults() Clocks {
	if c.Wall == nil {
		c.Wall = time.Now
	}
	if c.Uptime == nil {
		c.Uptime = uptime
	}
	if c.Boot == "" {
		c.Boot = bootID()
	}
	if c.Boot == "" { // without a boot ID, uptimes from different processes cannot be compared
		c.Boot = "process " + rand.Text()
	}
	return c
}

// read returns the wall clock and the uptime at the same instant, in microseconds. It retries if the process was paused
// between the two readings, because the pause would look like a wall clock adjustment.
func (c Clocks) read() (wall, up int64) {
	for range 10 {
		before := c.Uptime()
		now := c.Wall()
		after := c.Uptime()
		wall, up = now.UnixMicro(), after.Microseconds()
		if after-before < time.Millisecond {
			break
		}
	}
	return wall, up
}

func gettime(clock int32) time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(clock, &t) != nil {
		return 0 // the clock is unavailable, so the time between processes is measured by the wall clock
	}
	return time.Duration(t.Nano())
}

// maxLeadUS is how far recorded time may be ahead of the wall clock: two hours. A greater lead means that a wrong clock was
// corrected, and recorded time then follows the correction.
const maxLeadUS = 7_200_000_000

// These expressions compute a transaction's times from those of the previous transaction, which are stored in meta.
// ?1 is the boot ID, ?2 the wall clock and ?3 the uptime.
//
// Within one boot, steady time and recorded time advance with the uptime, which all processes share. Across a reboot, only
// the wall clock can measure the elapsed time. It is used if its previous reading was plausible and it has moved forward.
// Recorded time absorbs a backward step of the wall clock, up to maxLeadUS.
const (
	elapsedSQL = `CASE WHEN boot = ?1 THEN max(0, ?3 - up_us)
		WHEN wall_us >= 1735689600000000 THEN max(0, ?2 - wall_us) ELSE 0 END` // 2025-01-01, which predates this program
	recordedNowSQL = `CASE WHEN boot = ?1 AND clock_us + max(0, ?3 - up_us) - ?2 BETWEEN 0 AND 7200000000
		THEN clock_us + max(0, ?3 - up_us) ELSE ?2 END` // maxLeadUS
	steadyNowSQL = "steady_us + " + elapsedSQL

	readTimes = "SELECT " + recordedNowSQL + ", " + steadyNowSQL + ", steady_us, wall_us - steady_us FROM meta WHERE id = 1"
)

// PlausibleClock reports whether t could be the reading of a correctly set wall clock, that is, whether t is in 2025 or
// later. A machine without a real-time clock starts in 1970 or at the build time of its operating system.
func PlausibleClock(t time.Time) bool { return t.UnixMicro() >= 1735689600000000 } // same limit as in elapsedSQL

// timestamps are the times of a transaction, in microseconds.
type timestamps struct {
	recorded, steady, up int64
	offset               int64 // wall clock minus steady time; see stableOffset
}

// stableOffset returns the previous offset of the wall clock from steady time, unless the measured one differs by more than
// 10 ms. Each measurement has some jitter. Without a stable offset, timers for the same wall-clock time would get different
// due times and lose their order.
func stableOffset(previous, measured int64) int64 {
	if d := measured - previous; d < -10_000 || d > 10_000 {
		return measured
	}
	return previous
}

// at computes recordedNowSQL and steadyNowSQL within one boot.
func (t timestamps) at(wall, up int64) timestamps {
	since := max(0, up-t.up)
	recorded := t.recorded + since
	if recorded < wall || recorded-wall > maxLeadUS {
		recorded = wall
	}
	return timestamps{recorded, t.steady + since, up, stableOffset(t.offset, wall-t.steady-since)}
}

// clock extrapolates the current times from the last transaction known to this process.
type clock struct {
	Clocks
	steadyAtOpen int64 // steady time of the last transaction before this process

	mu      sync.Mutex
	last    timestamps
	sinceUp int64 // uptime at which the store was opened, or recorded time last went back
}

// load initializes the clock from the last transaction's times in meta.
func (c *clock) load(ctx context.Context, from interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}) error {
	wall, up := c.read()
	var recorded, steady, offset int64
	if err := from.QueryRowContext(ctx, readTimes, c.Boot, wall, up).Scan(&recorded, &steady, &c.steadyAtOpen, &offset); err != nil {
		return err
	}
	c.last, c.sinceUp = timestamps{recorded, steady, up, stableOffset(offset, wall-steady)}, up
	return nil
}

func (c *clock) update(t timestamps) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.recorded < c.last.recorded {
		c.sinceUp = t.up
	}
	c.last = t
}

// now returns the times that a transaction would get if it began now.
func (c *clock) now() timestamps {
	wall, up := c.read()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last.at(wall, up)
}

// NowUS returns the Tx.NowUS that a transaction would get if it began now, based on the last transaction known to this
// process. Compare recorded times with this value, not with the wall clock.
func (s *Store) NowUS() int64 { return s.clock.now().recorded }

// ClockSinceUS returns the recorded time at which this store was opened or, if later, at which recorded time went back. A row
// with a time in the future was written no later than that.
func (s *Store) ClockSinceUS() int64 {
	wall, up := s.clock.read()
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	return s.clock.last.at(wall, up).recorded - max(0, up-s.clock.sinceUp)
}

// SteadyUS returns the Tx.SteadyUS that a transaction would get if it began now.
func (s *Store) SteadyUS() int64 { return s.clock.now().steady }

// WallOffsetUS returns the Tx.WallUS - Tx.SteadyUS that a transaction would get if it began now. All processes share the
// value, and it changes only when the wall clock has been set or has drifted by more than 10 ms.
func (s *Store) WallOffsetUS() int64 { return s.clock.now().offset }

// FoundUS returns the steady time, in microseconds, of the last transaction before this store was opened. No earlier
// transaction can have handled work that became due after that time.
func (s *Store) FoundUS() int64 { return s.clock.steadyAtOpen }

// Wall converts a steady time to wall clock time, both in microseconds, using the current offset between the two clocks.
// The result is intended for display and is accurate to about 10 ms.
func (s *Store) Wall(steadyUS int64) int64 {
	return time.UnixMicro(steadyUS + s.WallOffsetUS()).Round(time.Millisecond).UnixMicro()
}
