package relay

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// The node is idle for an hour, hears nothing in the last 20 seconds, and is back a second later.
func TestGapAcrossRestarts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		local, lost    bool
		boot, clientID string
		clock          sqlite.ClockStatus
		want           time.Duration
	}{
		"killed, local broker":      {local: true, want: time.Second},
		"killed, remote broker":     {want: 22 * time.Second},
		"half-open connection":      {local: true, lost: true, want: 22 * time.Second},
		"reboot":                    {local: true, boot: "2", clock: sqlite.ClockSynchronized, want: time.Second},
		"reboot without the time":   {local: true, boot: "2", clock: sqlite.ClockUnsynchronized, want: setup.UnknownGap},
		"restart without the time":  {local: true, clock: sqlite.ClockUnsynchronized, want: time.Second},
		"record of another session": {local: true, clientID: "other", want: setup.UnknownGap},
	} {
		t.Run(name, func(t *testing.T) {
			var seconds atomic.Int64
			path := filepath.Join(t.TempDir(), "node.db")
			start := func(boot, clientID string) *reception {
				store := testkit.OpenStore(t, path, "n1", sqlite.Options{Clocks: sqlite.Clocks{
					Boot:   "boot" + boot,
					Wall:   func() time.Time { return time.Unix(1_900_000_000+seconds.Load(), 0) },
					Uptime: func() time.Duration { return time.Duration(seconds.Load()) * time.Second },
					Status: func() sqlite.ClockStatus { return c.clock },
				}})
				r := newReception(newStoredSession(outbox.New(store, "n1"), "b:1883", ""), setup.Device, clientID, 10*time.Second)
				r.load()
				return r
			}

			r := start("", "")
			r.connected(false)
			for seconds.Add(1) <= 3600 {
				r.turn(min(seconds.Load(), 3580))
				if err := r.save(c.local, c.lost && seconds.Load() == 3600); err != nil {
					t.Fatal(err)
				}
			}

			r = start(c.boot, c.clientID)
			r.connected(true)
			if gap, _ := r.current(); gap != c.want {
				t.Errorf("got a gap of %s, want %s", gap, c.want)
			}
		})
	}
}

// A receiver is idle for a while, and its broker answers each ping. The link is then down for a third of the maximum age,
// and each attempt to connect would be followed by the longest backoff.
func TestBriefOutageKeepsTheGapBelowTheMaxAge(t *testing.T) {
	t.Parallel()
	var now atomic.Int64
	store := testkit.OpenStore(t, filepath.Join(t.TempDir(), "node.db"), "n1", sqlite.Options{Clocks: sqlite.Clocks{
		Boot: "one", Uptime: func() time.Duration { return time.Duration(now.Load()) },
	}})
	idle := func(v *Receiver, maxAge time.Duration, turns int) (pings int64) {
		v.reception = newReception(newStoredSession(outbox.New(store, "n1"), "b:1883", ""), setup.Uplink, "", maxAge)
		v.reception.connected(false)
		interval, _ := v.reception.interval()
		for range turns {
			now.Add(int64(interval))
			if v.reception.turn(pings); v.needsPing() {
				pings++
			}
		}
		return pings
	}

	for _, maxAge := range []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute} {
		for turns := 100; turns < 115; turns++ {
			v := &Receiver{}
			idle(v, maxAge, turns)
			for back := now.Load() + int64(maxAge/3); now.Load() < back; {
				now.Add(int64(v.limitDelay(sessionResult{}, 30*time.Second)))
			}

			v.reception.connected(true)
			if gap, _ := v.reception.current(); gap > maxAge {
				t.Errorf("with a maximum age of %s, the gap is %s after %d turns", maxAge, gap, turns)
			}
		}
	}

	for name, c := range map[string]struct {
		v      *Receiver
		maxAge time.Duration
	}{"no maximum age": {&Receiver{}, 0}, "the uplink beside a device broker": {&Receiver{rulesMoved: true}, time.Minute}} {
		pings := idle(c.v, c.maxAge, 5)
		if delay := c.v.limitDelay(sessionResult{}, time.Hour); pings > 0 || delay != time.Hour {
			t.Errorf("%s: %d pings, and a backoff of %s", name, pings, delay)
		}
	}
}

func TestMaxAgeWithoutARuleDoesNotCount(t *testing.T) {
	t.Parallel()
	skips := setup.Skips(map[string]time.Duration{"a/+": time.Second, "b/#": time.Minute}, nil)
	if got := setup.ShortestMaxAge(skips, []string{"b/1", "c"}); got != time.Minute {
		t.Errorf("got %s", got)
	}
}
