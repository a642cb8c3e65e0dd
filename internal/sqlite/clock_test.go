package sqlite

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

// fakeClocks are clocks controlled by the test.
type fakeClocks struct {
	wall, up atomic.Int64 // microseconds
	boot     string
}

const (
	second = int64(1_000_000)
	hour   = 3600 * second
	day    = 24 * hour
	year   = 365 * day
	noon   = 1_770_000_000 * second // in 2026
)

func newFakeClocks() *fakeClocks {
	m := &fakeClocks{boot: "first"}
	m.wall.Store(noon)
	m.up.Store(5 * hour)
	return m
}

func (m *fakeClocks) clocks() Clocks {
	return Clocks{Boot: m.boot, Wall: func() time.Time { return time.UnixMicro(m.wall.Load()) },
		Uptime: func() time.Duration { return time.Duration(m.up.Load()) * time.Microsecond }}
}

func (m *fakeClocks) advance(us int64) { m.wall.Add(us); m.up.Add(us) }

// reboot simulates a reboot with the given boot ID and wall clock time.
func (m *fakeClocks) reboot(boot string, wall int64) {
	m.boot = boot
	m.up.Store(20 * second)
	m.wall.Store(wall)
}

// txTimes holds a transaction's times and meta.skip_us.
type txTimes struct{ recorded, steady, wall, skip int64 }

func commitTimes(t *testing.T, s *Store) (m txTimes) {
	t.Helper()
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		m = txTimes{recorded: tx.NowUS, steady: tx.SteadyUS, wall: tx.WallUS}
		return tx.Get(ctx, "SELECT skip_us FROM meta", nil, &m.skip)
	})
	if err != nil {
		t.Fatal(err)
	}
	if s.NowUS() != m.recorded || s.SteadyUS() != m.steady {
		t.Errorf("the store has recorded time %d and steady time %d, its transaction %d and %d", s.NowUS(), s.SteadyUS(), m.recorded, m.steady)
	}
	return m
}

// Within a boot, steady time follows the uptime in every process, however the wall clock is adjusted. Across boots, it
// advances by the elapsed wall clock time, if that is plausible.
func TestSteadyTimeIgnoresWallClockAdjustments(t *testing.T) {
	t.Parallel()
	m, path := newFakeClocks(), newPath(t)
	s := open(t, path, Options{Create: true, Clocks: m.clocks()})
	steady, recorded := noon, noon
	check := func(what string) {
		t.Helper()
		got := commitTimes(t, s)
		if got.steady != steady || got.recorded != recorded || got.wall != m.wall.Load() {
			t.Errorf("%s: steady time is off by %+d µs, recorded time by %+d µs, wall time by %+d µs", what, got.steady-steady, got.recorded-recorded, got.wall-m.wall.Load())
		}
		reader, err := Open(t.Context(), path, rowsSchema, Options{ReadOnly: true, Clocks: m.clocks()})
		if err != nil {
			t.Fatal(err)
		}
		if reader.SteadyUS() != steady || reader.NowUS() != recorded || reader.FoundUS() != steady {
			t.Errorf("%s: in a read-only store, SteadyUS is off by %+d µs, NowUS by %+d µs, FoundUS by %+d µs", what, reader.SteadyUS()-steady, reader.NowUS()-recorded, reader.FoundUS()-steady)
		}
		m.advance(second)
		steady, recorded = steady+second, recorded+second
		for _, s := range []*Store{s, reader} {
			if s.SteadyUS() != steady || s.NowUS() != recorded {
				t.Errorf("%s: one second later, SteadyUS is off by %+d µs, NowUS by %+d µs", what, s.SteadyUS()-steady, s.NowUS()-recorded)
			}
			if got, want := s.Wall(steady+hour), m.wall.Load()+hour; got-want > 1000 || want-got > 1000 {
				t.Errorf("%s: the wall time for one hour from now is off by %+d µs", what, got-want)
			}
		}
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
	}
	reopen := func() {
		t.Helper()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		found := s.SteadyUS()
		last := queryInt(t, open(t, path, Options{ReadOnly: true, Clocks: m.clocks()}), "SELECT steady_us FROM meta")
		s = open(t, path, Options{Clocks: m.clocks()})
		if s.FoundUS() != last || last > found {
			t.Errorf("the last transaction was at %d, but FoundUS = %d", last, s.FoundUS())
		}
	}
	check("new")
	m.wall.Add(-hour)
	check("set back an hour")
	reopen()
	check("set back an hour, another process")
	m.advance(10 * second)
	steady, recorded = steady+10*second, recorded+10*second
	reopen()
	check("ten seconds without a process")

	m.wall.Add(30 * year)
	recorded = m.wall.Load()
	check("set ahead by years")
	reopen()
	check("set ahead by years, another process")
	m.wall.Store(noon + hour)
	recorded = m.wall.Load()
	check("set back again")
	reopen()
	check("set back again, another process")

	m.wall.Add(year)
	recorded = m.wall.Load()
	check("set ahead by a year")
	m.wall.Add(-year)
	recorded = m.wall.Load()
	reopen()
	check("corrected while no process was running")

	m.reboot("second", m.wall.Load()+2*hour)
	steady, recorded = steady+2*hour, m.wall.Load()
	reopen()
	check("another boot, off for two hours, with the right clock")

	m.reboot("third", 100*second)
	recorded = m.wall.Load()
	steady -= second // the time after the last transaction was never recorded
	reopen()
	check("another boot in 1970")
	m.wall.Store(noon + day)
	recorded = m.wall.Load()
	check("clock corrected after booting in 1970")

	m.reboot("fourth", 100*second)
	recorded = m.wall.Load()
	steady -= second
	reopen()
	check("1970 again")
	m.reboot("fifth", noon+2*day)
	recorded = m.wall.Load()
	steady -= second
	reopen()
	check("booted with the right clock after an unknown downtime")

	m.up.Store(5 * second)
	steady -= second
	check("less uptime within one boot")
}

// Time windows count at most one day of each gap between transactions. The rest of the gap is added to meta.skip_us.
func TestSkippedTime(t *testing.T) {
	t.Parallel()
	m, path := newFakeClocks(), newPath(t)
	skip := int64(0)
	for _, c := range []struct {
		what        string
		pass, skips int64
		boot        string
	}{
		{"an hour", hour, 0, ""}, {"a day", day, 0, ""}, {"a week", 7 * day, 6 * day, ""},
		{"a week off", 7 * day, 6 * day, "second"}, {"an hour off", hour, 0, "third"},
	} {
		if c.boot == "" {
			m.advance(c.pass)
		} else {
			m.reboot(c.boot, m.wall.Load()+c.pass)
		}
		s := open(t, path, Options{Create: true, Clocks: m.clocks()})
		if c.what == "an hour" {
			m.advance(c.pass)
		}
		skip += c.skips
		if got := commitTimes(t, s).skip; got != skip {
			t.Errorf("%s: %d s are skipped, want %d", c.what, got/second, skip/second)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A pause between reading the wall clock and the uptime is not mistaken for a wall clock adjustment.
func TestClocksAreReadConsistently(t *testing.T) {
	t.Parallel()
	m := newFakeClocks()
	c := m.clocks()
	stops := 3
	c.Wall = func() time.Time {
		now := time.UnixMicro(m.wall.Load())
		if stops--; stops >= 0 {
			m.advance(hour)
		}
		return now
	}
	if wall, up := c.read(); wall != m.wall.Load() || up != m.up.Load() {
		t.Errorf("got wall time %d and uptime %d, want %d and %d", wall, up, m.wall.Load(), m.up.Load())
	}
}

// Store.Wall returns a stable result despite the microseconds between reading the two clocks, but follows wall clock
// adjustments.
func TestWallTimeHasNoJitter(t *testing.T) {
	t.Parallel()
	m := newFakeClocks()
	s := open(t, newPath(t), Options{Create: true, Clocks: m.clocks()})
	due := s.SteadyUS() + hour
	want := s.Wall(due)
	if d := want - (noon + hour); d < -1000 || d > 1000 {
		t.Errorf("the wall time for one hour from now is off by %d µs", d)
	}
	for _, d := range []int64{700, -1400, 5000, -5000} {
		m.wall.Add(d)
		if got := s.Wall(due); got != want {
			t.Errorf("jitter changed Wall from %d to %d", want, got)
		}
	}
	m.wall.Add(-hour)
	if got := s.Wall(due); got > want-hour+10_000 || got < want-hour-10_000 {
		t.Errorf("after the clock was set back by an hour: %d, was %d", got, want)
	}
}

// With the system clocks, steady time advances between transactions, and two processes agree on it.
func TestSteadyTimeWithSystemClocks(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := open(t, path, Options{Create: true})
	if bootID() == "" || uptime() <= 0 {
		t.Errorf("boot %q, up for %v", bootID(), uptime())
	}
	before := s.SteadyUS()
	eventually(t, "steady time advances", func() bool { return s.SteadyUS() > before+2000 })
	var inside int64
	if err := s.Write(t.Context(), func(_ context.Context, tx *Tx) error { inside = tx.SteadyUS; return nil }); err != nil {
		t.Fatal(err)
	}
	for _, o := range []Options{{}, {ReadOnly: true}} {
		other := open(t, path, o)
		if a, b, c := s.SteadyUS(), other.SteadyUS(), s.SteadyUS(); b < a || b > c || a < inside {
			t.Errorf("%+v: %d is not between %d and %d, after %d", o, b, a, c, inside)
		}
	}
	if from, now, to := time.Now().UnixMicro(), s.Wall(s.SteadyUS()), time.Now().UnixMicro(); now < from-second || now > to+second {
		t.Errorf("now is %d, the wall clock went from %d to %d", now, from, to)
	}
}

// Without a boot ID, the time between processes is measured by the wall clock.
func TestUnknownBootUsesTheWallClock(t *testing.T) {
	t.Parallel()
	m, path := newFakeClocks(), newPath(t)
	m.boot = "no boot"
	s := open(t, path, Options{Create: true, Clocks: m.clocks()})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	m.wall.Add(hour)
	m.up.Add(-hour)
	m.boot = "no boot either"
	if s = open(t, path, Options{Clocks: m.clocks()}); s.SteadyUS() != noon+hour {
		t.Errorf("steady time is %d, want %d", s.SteadyUS(), noon+hour)
	}
	if a, b := (Clocks{}).withDefaults(), (Clocks{}).withDefaults(); a.Boot != b.Boot || a.Boot == "" {
		t.Errorf("got different or empty boot IDs %q and %q", a.Boot, b.Boot)
	}
}

// The times of a transaction that follows another process's transaction are computed in SQL.
func TestCorrectedClockReplacesAnotherProcessesFutureTime(t *testing.T) {
	t.Parallel()
	m, path := newFakeClocks(), newPath(t)
	first := open(t, path, Options{Create: true, Clocks: m.clocks()})
	other := open(t, path, Options{Clocks: m.clocks()})
	m.wall.Add(year)
	commitTimes(t, other)
	m.wall.Add(-year)
	if got := commitTimes(t, first); got.recorded != noon {
		t.Errorf("recorded time is off by %+d µs", got.recorded-noon)
	}
}
