package executor

import (
	"context"
	"fmt"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

const (
	// clockStepThreshold is by how much the wall clock has to depart from steady time before it counts as set, in microseconds.
	clockStepThreshold = 500_000
	// heartbeatInterval is how often a node commits something, so that its next process knows until when this one saw time pass.
	// The time after it counts as downtime, and windows count of that a day at most.
	heartbeatInterval = time.Hour
)

// clockWatch is what the loop knows of the wall clock and of the time that passed.
type clockWatch struct {
	known       bool
	offset      int64 // of the wall clock from steady time, as of the timers' due times
	heartbeatUS int64 // steady time of the last commit for seenEvery
}

// watchClocks has the timers by the wall clock follow it when it was set, and once at start; timers by a duration,
// pauses after errors and expiry go by steady time and know nothing of it. Run calls it before it looks for runs.
func (e *Executor) watchClocks(ctx context.Context) error {
	now := e.store.SteadyUS()
	offset := e.store.Wall(now) - now
	if d := offset - e.clock.offset; !e.clock.known || d > clockStepThreshold || d < -clockStepThreshold {
		since := now
		if !e.clock.known {
			since = e.store.FoundUS() // what came due while no process lived has not been due for anybody
		}
		moved, err := inbox.RescheduleTimers(ctx, e.store, since)
		if err != nil {
			return fmt.Errorf("set timers by the wall clock: %w", err)
		}
		if e.clock.known {
			e.log.Warn("the wall clock was set", "by", time.Duration(d)*time.Microsecond, "timers", moved)
		}
		e.clock.known, e.clock.offset, e.clock.heartbeatUS = true, offset, now
	}
	if now-e.clock.heartbeatUS >= heartbeatInterval.Microseconds() {
		if err := e.store.Write(ctx, func(context.Context, *sqlite.Tx) error { return nil }); err != nil {
			return fmt.Errorf("note that time passes: %w", err)
		}
		e.clock.heartbeatUS = now
	}
	return nil
}
