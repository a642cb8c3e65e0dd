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
