package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/runner"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestExpiringCallsWaitForTheClock(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		atBoot, step, wait time.Duration
		old, performed     string
	}{
		"corrected":   {0, 3 * day, 0, "cancelled", "new next"},
		"never set":   {0, 0, sqlite.MaxClockWait, "done", "new old next"},
		"years ahead": {900 * day, time.Minute - 900*day, 0, "done", "new old next"},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Concurrency: 1}, func(w *world) {
				var ahead atomic.Int64
				start := time.Now()
				boot := func(id string, by time.Duration) {
					w.stop()
					w.must(w.store.Close())
					ahead.Add(int64(by))
					w.store = testkit.OpenStore(w.T, w.store.Path(), "n1", sqlite.Options{Clocks: sqlite.Clocks{
						Boot:   id,
						Wall:   func() time.Time { return time.Now().AddDate(30, 0, 0).Add(time.Duration(ahead.Load())) },
						Uptime: func() time.Duration { return time.Since(start) },
						Status: func() sqlite.ClockStatus { return sqlite.ClockUnsynchronized },
					}})
					w.restart()
				}

				w.behave(func(context.Context, agent.ToolRequest) (json.RawMessage, error) {
					return nil, &agent.OutageError{Err: errors.New("unplugged")}
				})
				boot("first", 0)
				w.send("r", callsOf("old pay 30m", "next pay"))

				w.stop()
				w.behavior, w.requests = nil, nil
				boot("second", c.atBoot)
				w.pass(15 * time.Second)
				w.send("other", callsOf("new pay 30m"))
				w.want("old:pending next:pending new:done", "new", "")

				ahead.Add(int64(c.step))
				w.pass(c.wait + 2*time.Second)
				results := map[string]string{"done": "old:ok next:ok", "cancelled": "old:expired next:ok"}
				w.want("old:"+c.old+" next:done new:done", c.performed, results[c.old])
			})
		})
	}
}
