package sqlite

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const testPoll = 200 * time.Millisecond

// polledStore is a store in a synctest bubble whose reads are counted and whose clocks can jump.
type polledStore struct {
	*Store
	options             Options
	reads               atomic.Int64
	unreadable          atomic.Bool
	suspended, wallStep atomic.Int64
}

func newPolledStore(t *testing.T) *polledStore {
	s, start := &polledStore{}, time.Now()
	s.options.Clocks = Clocks{
		Wall:   func() time.Time { return time.Now().Add(time.Duration(s.suspended.Load() + s.wallStep.Load())) },
		Uptime: func() time.Duration { return time.Since(start) + time.Duration(s.suspended.Load()) },
	}
	counted := s.options
	counted.BeforeRead = func(string) error {
		if s.reads.Add(1); s.unreadable.Load() {
			return errors.New("unreadable")
		}
		return nil
	}
	s.Store = newStore(t, counted)
	return s
}

func mustInsert(t *testing.T, s *Store) {
	if err := s.Write(t.Context(), insert(1)); err != nil {
		t.Error(err)
	}
}

func TestPollerWakesForEachReasonOnce(t *testing.T) {
	t.Parallel()
	const eventAt, nextPoll, fallback = 1050 * time.Millisecond, 1200 * time.Millisecond, fallbackPolls * testPoll
	type event func(t *testing.T, s *polledStore, wake chan struct{})
	nothing := func(*testing.T, *polledStore, chan struct{}) {}
	stepWall := func(d time.Duration) event {
		return func(_ *testing.T, s *polledStore, _ chan struct{}) { s.wallStep.Add(int64(d)) }
	}
	for name, c := range map[string]struct {
		event       event
		delay, want time.Duration
	}{
		"nothing":               {nothing, Forever, fallback},
		"delay":                 {nothing, 1234 * time.Millisecond, 1234 * time.Millisecond},
		"signal":                {func(_ *testing.T, _ *polledStore, wake chan struct{}) { wake <- struct{}{} }, Forever, eventAt},
		"own commit":            {func(t *testing.T, s *polledStore, _ chan struct{}) { mustInsert(t, s.Store) }, Forever, nextPoll},
		"another process":       {func(t *testing.T, s *polledStore, _ chan struct{}) { mustInsert(t, open(t, s.Path(), s.options)) }, Forever, nextPoll},
		"wall clock set ahead":  {stepWall(11 * time.Millisecond), Forever, nextPoll},
		"wall clock set back":   {stepWall(-time.Hour), Forever, nextPoll},
		"wall clock jitter":     {stepWall(time.Millisecond), Forever, fallback},
		"machine was suspended": {func(_ *testing.T, s *polledStore, _ chan struct{}) { s.suspended.Add(int64(time.Hour)) }, time.Hour, nextPoll},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, wake, start := newPolledStore(t), make(chan struct{}, 1), time.Now()
				var wg sync.WaitGroup
				defer wg.Wait()
				wg.Go(func() { <-time.After(eventAt); c.event(t, s, wake) })
				p := s.Poller(testPoll)
				if ok := p.Wait(t.Context(), wake, c.delay); !ok || time.Since(start) != c.want {
					t.Errorf("Wait returned %t after %s, want true after %s", ok, time.Since(start), c.want)
				}
				start = time.Now()
				if p.Wait(t.Context(), wake, Forever); time.Since(start) <= fallback-testPoll {
					t.Errorf("the next Wait returned after %s, although nothing else happened", time.Since(start))
				}
			})
		})
	}
}

// A commit during a scan may have come too late for it. An earlier commit of this process has been seen by the scan.
func TestPollerRescansOnlyForCommitsAfterTheScanStarted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newPolledStore(t)
		p, start := s.Poller(testPoll), time.Now()
		mustInsert(t, s.Store)
		if p.Wait(t.Context(), nil, time.Second); time.Since(start) != testPoll {
			t.Errorf("a commit during the scan was noticed after %s, want %s", time.Since(start), testPoll)
		}
		if err := s.Write(t.Context(), insert(2)); err != nil {
			t.Fatal(err)
		}
		p.Wait(t.Context(), nil, 0)
		start = time.Now()
		if p.Wait(t.Context(), nil, time.Second); time.Since(start) != time.Second {
			t.Errorf("a commit before the scan caused another scan after %s", time.Since(start))
		}
	})
}

func TestPollersShareOneQuery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newPolledStore(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*testPoll+testPoll/2)
		defer cancel()
		var beats atomic.Int64
		var wg sync.WaitGroup
		for range 5 {
			<-time.After(7 * time.Millisecond) // they do not start in step
			p := s.Poller(testPoll)
			p.OnIdle = func() { beats.Add(1) }
			wg.Go(func() {
				if p.Wait(ctx, nil, Forever) {
					t.Error("Wait returned true, although only its context ended")
				}
			})
		}
		if wg.Wait(); s.reads.Load() != 10 || beats.Load() != 50 {
			t.Errorf("5 pollers made %d queries and %d heartbeats in 10 intervals, want 10 and 50", s.reads.Load(), beats.Load())
		}
	})
}

func TestIdlePollerSlowsDownOnlyWhileWritesAreReported(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		request func() error
		want    int64 // polls in ten seconds
	}{
		"reported":      {func() error { return nil }, 10},
		"not watched":   {nil, 50},
		"request fails": {func() error { return errors.New("too many watches") }, 50},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newPolledStore(t)
			s.changes.wal.notify(c.request)
			p := s.Poller(testPoll)
			p.Wait(t.Context(), nil, Forever)
			s.reads.Store(0)
			start := time.Now()
			if p.Wait(t.Context(), nil, Forever); s.reads.Load() != c.want || time.Since(start) != fallbackPolls*testPoll {
				t.Errorf("%s: %d polls in %s, want %d", name, s.reads.Load(), time.Since(start), c.want)
			}
		})
	}
}

func TestIdlePollerNoticesACommitWithinItsInterval(t *testing.T) {
	t.Parallel()
	for writeAt := 10 * time.Millisecond; writeAt < 3*idleInterval; writeAt += 170 * time.Millisecond {
		for _, fsync := range []time.Duration{0, testPoll} {
			synctest.Test(t, func(t *testing.T) {
				s, request := newPolledStore(t), func() error { return nil }
				other := open(t, s.Path(), s.options)
				if err := s.Write(t.Context(), insert(2)); err != nil { // so that s knows of the commit that opened the other
					t.Fatal(err)
				}
				<-time.After(2 * testPoll) // so that the quiet polls do not end at a tick of idleInterval
				s.changes.wal.notify(request)
				p, start := s.Poller(testPoll), time.Now()
				var writer sync.WaitGroup
				defer writer.Wait()
				writer.Go(func() {
					<-time.After(writeAt)
					s.changes.wal.notify(request)
					<-time.After(fsync)
					mustInsert(t, other)
				})
				p.Wait(t.Context(), nil, Forever)
				if late := time.Since(start) - writeAt - fsync; late < 0 || late > testPoll {
					t.Errorf("written at %s and synced in %s: noticed after %s", writeAt, fsync, late)
				}
			})
		}
	}
}

func TestFailedPollIsNoHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newPolledStore(t)
		s.unreadable.Store(true)
		p, start := s.Poller(testPoll), time.Now()
		p.OnIdle = func() { t.Error("OnIdle was called") }
		if p.Wait(t.Context(), nil, Forever); time.Since(start) != testPoll {
			t.Errorf("Wait returned after %s, want %s", time.Since(start), testPoll)
		}
	})
}

func TestUntilDoesNotOverflow(t *testing.T) {
	t.Parallel()
	if d := newStore(t, Options{}).Until(math.MaxInt64); d < Forever-time.Microsecond {
		t.Errorf("got %s, want %s", d, Forever)
	}
}
