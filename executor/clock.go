package executor

import (
	"context"
	"fmt"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

const (
	// clockStepThreshold is the change in the wall clock's offset from steady time, in microseconds, that is logged as
	// setting the clock.
	clockStepThreshold = 500_000
	// heartbeatInterval is how often even an idle node commits, so that the next process knows how long this one ran.
	// Time after the last commit is downtime, of which at most one day counts toward retention and deduplication
	// windows.
	heartbeatInterval = time.Hour
)

// clockWatch is the scheduler's last observation of the clocks.
type clockWatch struct {
	known       bool
	offset      int64 // wall clock minus steady time when timers were last scheduled
	heartbeatUS int64 // steady time of the last heartbeat
}

// watchClocks reschedules wall-clock timers at startup and whenever the wall clock was set, and commits the heartbeat.
// Duration timers, retry delays and expiry use steady time and are not affected. Run calls it before each scan.
func (e *Executor) watchClocks(ctx context.Context) error {
	now := e.store.SteadyUS()
	offset := e.store.WallOffsetUS()
	if d := offset - e.clock.offset; !e.clock.known || d != 0 {
		since := now
		if !e.clock.known {
			since = e.store.FoundUS() // include timers that came due while no process was running
		}
		moved, err := inbox.RescheduleTimers(ctx, e.store, since)
		if err != nil {
			return fmt.Errorf("reschedule wall-clock timers: %w", err)
		}

		if e.clock.known && max(d, -d) > clockStepThreshold {
			e.log.Warn("the wall clock was set", "by", time.Duration(d)*time.Microsecond, "timers", moved)
		}
		e.clock.known = true
		e.clock.offset = offset
		e.clock.heartbeatUS = now
	}

	if now-e.clock.heartbeatUS >= heartbeatInterval.Microseconds() {
		if err := e.store.Write(ctx, func(context.Context, *sqlite.Tx) error { return nil }); err != nil {
			return fmt.Errorf("commit heartbeat: %w", err)
		}
		e.clock.heartbeatUS = now
	}
	return nil
}
