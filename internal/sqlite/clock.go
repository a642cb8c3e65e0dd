package sqlite

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Clocks holds a store's time sources. Zero fields default to the system's clocks and boot ID; tests set their own.
type Clocks struct {
	Wall   func() time.Time     // wall clock, which may jump in either direction at any time
	Uptime func() time.Duration // time since boot, including time spent suspended; never decreases
	Boot   string               // ID of the boot that Uptime is measured from

	// Status tells whether Wall is synchronized. The default is the kernel's answer if Wall and Boot are the system's, and
	// otherwise ClockUnknown.
	Status func() ClockStatus
}

const virtualBoot = "virtual"

// VirtualClocks returns the clocks of a synctest bubble, which the kernel's uptime does not follow. No other process may use
// a store with these clocks, because its pollers do not poll.
func VirtualClocks() Clocks {
	return Clocks{Boot: virtualBoot, Uptime: func() time.Duration { return time.Since(time.Unix(0, 0)) }}
}

// IsVirtual reports whether a store has VirtualClocks.
func IsVirtual(s *Store) bool { return s.clock.Boot == virtualBoot }

// ClockStatus tells whether a time service has synchronized the wall clock.
type ClockStatus int

const (
	ClockUnknown ClockStatus = iota // the system does not say, or the process may not ask
	ClockUnsynchronized
	ClockSynchronized
)

func (c Clocks) withDefaults() Clocks {
	if c.Status == nil {
		c.Status = func() ClockStatus { return ClockUnknown }
		if c.Wall == nil && c.Boot == "" && bootID() != "" {
			c.Status = clockStatus
		}
	}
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

// PlausibleClock reports whether t could be the reading of a correctly set wall clock, that is, whether t is in 2025 or
// later. A machine without a real-time clock starts in 1970 or at the build time of its operating system.
func PlausibleClock(t time.Time) bool { return t.UnixMicro() >= 1735689600000000 }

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

func (t timestamps) wall() int64 { return t.steady + t.offset }

// at returns the times of a later transaction in the same boot. Steady time and recorded time advance with the uptime, which
// all processes share. Recorded time absorbs a backward step of the wall clock, up to maxLeadUS.
func (t timestamps) at(wall, up int64) timestamps {
	since := max(0, up-t.up)
	recorded := t.recorded + since
	if recorded < wall || recorded-wall > maxLeadUS {
		recorded = wall
	}
	return timestamps{recorded, t.steady + since, up, stableOffset(t.offset, wall-t.steady-since)}
}

// clockState is all that a transaction knows about time.
type clockState struct {
	timestamps
	boot      string
	estimate  estimate
	revisions []revision  // shared between copies, so never modified
	status    ClockStatus // read only while the estimate is open
}

// clock extrapolates the current times from the last transaction known to this process.
type clock struct {
	Clocks
	revises      bool  // Schema.RevisesDowntime
	steadyAtOpen int64 // steady time of the last transaction before this process

	mu   sync.Mutex
	last timestamps

	// committed is the state at the last transaction that this process has committed, or found when it opened the
	// store.
	committed clockState

	sinceUp int64 // uptime at which the store was opened, or recorded time last went back
}

// stored reads the state and the sequence number of the last transaction. known are the revisions that were read before.
func (c *clock) stored(ctx context.Context, from Querier, known []revision) (s clockState, seq int64, err error) {
	query := "SELECT commit_seq, boot, clock_us, steady_us, up_us, wall_us - steady_us, NULL FROM meta WHERE id = 1"
	if c.revises {
		query = "SELECT commit_seq, boot, clock_us, steady_us, up_us, wall_us - steady_us, downtime FROM meta WHERE id = 1"
	}

	var text []byte
	err = GetRow(ctx, from, query, nil, &seq, &s.boot, &s.recorded, &s.steady, &s.up, &s.offset, &text)
	if err != nil || text == nil {
		return s, seq, err
	}
	if err := json.Unmarshal(text, &s.estimate); err != nil {
		return s, seq, fmt.Errorf("read meta.downtime: %w", err)
	}

	if s.revisions = known; int64(len(known)) != s.estimate.Revision {
		s.revisions, err = readRevisions(ctx, from)
	}
	return s, seq, err
}

// next returns the state of a transaction that follows last and begins now. If shiftUS is not 0, the downtime of
// last.estimate was that much longer than counted.
func (c *clock) next(last clockState) (now clockState, shiftUS int64) {
	now = last
	now.boot, now.status = c.Boot, ClockUnknown
	if c.revises && (last.estimate.Open || last.boot != c.Boot) {
		now.status = c.Status() // before the wall clock, which a time service steps before it reports success
	}
	wall, up := c.read()

	if last.boot == c.Boot {
		now.timestamps = last.at(wall, up)
		now.estimate = last.estimate.observe(now.offset-last.offset, now.steady, now.status)
		return now, now.estimate.DowntimeUS - last.estimate.DowntimeUS
	}

	e, shiftUS := last.estimate.afterReboot(last.timestamps, wall)
	now.timestamps = timestamps{wall, e.StartUS, up, stableOffset(last.offset, wall-e.StartUS)}
	if c.revises && (last.boot != "" || last.up != 0) { // a new database has no earlier boot
		now.estimate = e.observe(0, now.steady, now.status)
	}
	return now, shiftUS
}

// load initializes the clock from the last transaction's times in meta.
func (c *clock) load(ctx context.Context, from Querier) error {
	last, _, err := c.stored(ctx, from, nil)
	if err != nil {
		return err
	}

	now, _ := c.next(last)
	c.committed, c.steadyAtOpen, c.last, c.sinceUp = last, last.steady, now.timestamps, now.up
	return nil
}

// publish replaces the committed state, and returns the previous one.
func (c *clock) publish(s clockState) (before clockState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, c.committed = c.committed, s
	return before
}

// project returns the committed state, and the result of next for it.
func (c *clock) project() (last, now clockState, shiftUS int64) {
	c.mu.Lock()
	last = c.committed
	c.mu.Unlock()

	now, shiftUS = c.next(last)
	return last, now, shiftUS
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
func (s *Store) SteadyUS() int64 {
	up := s.clock.Uptime().Microseconds() // each reading of a clock is a system call, and the wall clock is not needed
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	return s.clock.last.steady + max(0, up-s.clock.last.up)
}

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
