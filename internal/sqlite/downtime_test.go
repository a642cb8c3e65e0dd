package sqlite

import (
	"context"
	"errors"
	"testing"
	"time"
)

const minute = 60 * second

// gateway is a node's database on a machine that the test reboots. Each event runs in a process of its own.
type gateway struct {
	*testing.T
	*fakeClocks
	path   string
	status ClockStatus
}

func newGateway(t *testing.T) *gateway {
	g := &gateway{T: t, fakeClocks: newFakeClocks(), path: newPath(t), status: ClockUnsynchronized}
	g.wall.Store(noon + 5*year)
	return g
}

func (g *gateway) open(o Options) *Store {
	g.Helper()
	o.Create, o.Clocks = true, g.clocks()
	o.Clocks.Status = func() ClockStatus { return g.status }
	s, err := openNode(g.T, g.path, o)
	if err != nil {
		g.Fatal(err)
	}
	return s
}

// setTimer stores an input that is due now. Its age is the time that the node has counted since.
func (g *gateway) setTimer() {
	s := g.open(Options{})
	defer s.Close()
	err := s.Write(g.Context(), func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, `INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
			VALUES ('d', 'r', 'a', 'i', 't', 'timer', 0, ?, x'')`, tx.SteadyUS)
		return err
	})
	if err != nil {
		g.Fatal(err)
	}
}

func (g *gateway) mustHaveCounted(s *Store, want int64) {
	g.Helper()
	if got := s.SteadyUS() - queryInt(g.T, s, "SELECT due_us FROM inbox ORDER BY id DESC LIMIT 1"); got != want {
		g.Errorf("counted %v, want %v", time.Duration(got)*time.Microsecond, time.Duration(want)*time.Microsecond)
	}
}

func TestDowntimeEstimates(t *testing.T) {
	t.Parallel()
	type event = func(*gateway)
	boot := func(by int64) event {
		return func(g *gateway) { g.reboot(g.boot+"+", g.wall.Load()+by); g.status = ClockUnsynchronized }
	}
	set := func(by int64) event { return func(g *gateway) { g.wall.Add(by); g.status = ClockUnsynchronized } }
	ntp := func(by int64) event { return func(g *gateway) { g.wall.Add(by); g.status = ClockSynchronized } }
	pass := func(us int64) event { return func(g *gateway) { g.advance(us) } }
	timer := (*gateway).setTimer

	for name, c := range map[string]struct {
		events []event
		want   int64
	}{
		"old time, corrected":         {[]event{boot(0), pass(minute), ntp(3 * day)}, 3*day + minute},
		"new work":                    {[]event{boot(0), timer, ntp(3 * day)}, 0},
		"no reboot":                   {[]event{ntp(3 * day)}, 0},
		"several boots":               {[]event{boot(0), pass(hour), boot(-minute), boot(0), ntp(day + minute)}, day + hour},
		"saved time first":            {[]event{boot(-240 * day), set(240*day + minute), ntp(day)}, day + minute},
		"corrected by hand, once":     {[]event{boot(0), set(day), set(day)}, day},
		"set after the correction":    {[]event{boot(0), ntp(minute), set(day), ntp(day)}, minute},
		"synchronized, then set":      {[]event{boot(hour), ntp(0), set(day), ntp(day)}, hour},
		"synchronized long ago":       {[]event{boot(0), ntp(0), pass(hour), ntp(day)}, hour},
		"synchronized too early":      {[]event{boot(0), ntp(0), ntp(day)}, day},
		"behind, then right":          {[]event{boot(-240 * day), pass(hour), boot(241 * day)}, day + hour},
		"behind twice":                {[]event{boot(-240 * day), boot(10 * day), boot(231 * day)}, day},
		"behind, then the saved time": {[]event{boot(-2 * year), boot(2*year - minute)}, 0},
		"1970, then right":            {[]event{boot(-noon - 5*year), boot(noon + 5*year + day)}, day},
		"ahead, corrected":            {[]event{boot(10 * year), ntp(hour - 10*year), boot(day)}, day + hour},
		"ahead, then right":           {[]event{boot(10 * year), boot(hour - 10*year), boot(day)}, day + hour},
		"created ahead":               {[]event{boot(-3 * year), boot(day), boot(0), ntp(day)}, 2 * day},
		"a month ahead":               {[]event{boot(30 * day), boot(-30 * day), boot(0), timer, boot(day)}, day},
		"behind, but synchronized":    {[]event{boot(-30 * day), ntp(0), boot(day)}, day},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGateway(t)
			g.setTimer()
			for _, e := range c.events {
				e(g)
				g.open(Options{}).Close()
			}

			s := g.open(Options{ReadOnly: true})
			defer s.Close()
			g.mustHaveCounted(s, c.want)
		})
	}
}

// Until a process has committed or read the revision, it holds old work back, even after the wait for the clock.
func TestRevisionHappensOnceAcrossProcessesAndFailures(t *testing.T) {
	t.Parallel()
	g := newGateway(t)
	g.setTimer()
	g.reboot("second", g.wall.Load())
	node, relay := g.open(Options{}), g.open(Options{})
	defer node.Close()
	defer relay.Close()
	expiresUS := node.SteadyUS() + hour
	waits := func(s *Store) bool { return s.Downtime().InputWaitUS(1, expiresUS) != 0 }

	if d := relay.Downtime(); !waits(relay) || d.InputWaitUS(1, 0) != 0 || d.InputWaitUS(2, expiresUS) != 0 {
		t.Error("exactly the expiring work from the first boot must wait")
	}
	if g.advance(minute); waits(relay) {
		t.Error("the wait has not ended")
	}

	g.wall.Add(day)
	if node.Write(t.Context(), func(context.Context, *Tx) error { return errors.New("rolled back") }) == nil {
		t.Fatal("no error")
	}
	g.mustHaveCounted(node, minute)

	for _, s := range []*Store{node, relay} {
		if !waits(s) {
			t.Error("a process may act on the old expiry")
		}
		s.Poller(time.Millisecond).Wait(t.Context(), nil, Forever)
		g.mustHaveCounted(s, day+minute)
		if waits(s) {
			t.Error("old work still waits after a poll")
		}
	}
}

// BenchmarkRevision measures the transaction that revises 100,000 pending timers.
func BenchmarkRevision(b *testing.B) {
	m, path := newFakeClocks(), b.TempDir()+"/node.db"
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	s, err := Open(b.Context(), path, NodeSchema("n1", path), Options{Create: true, Clocks: m.clocks()})
	must(err)
	must(s.Write(b.Context(), func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000)
			INSERT INTO inbox (run, tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
			SELECT i, 'd', i, 'a', i, 't', 'timer', 0, ? + i, zeroblob(100) FROM n`, tx.SteadyUS+year)
		return err
	}))
	must(s.Close())

	m.reboot("second", noon)
	s, err = Open(b.Context(), path, NodeSchema("n1", path), Options{Clocks: m.clocks()})
	must(err)
	defer s.Close()
	for b.Loop() {
		m.wall.Add(minute)
		must(s.Write(b.Context(), func(context.Context, *Tx) error { return nil }))
	}
}
