package executor

import (
	"context"
	"fmt"
	"sync/atomic"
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
	// revisions is the number of revisions of the downtime when the wake times were last checked.
	revisions int
	// waiting is set while the node waits for the clock to be synchronized.
	waiting bool

	// shared is a copy of offset that the workers may read. It is nil before the first observation.
	shared atomic.Pointer[int64]
}

// watchClocks reschedules wall-clock timers at startup and whenever the wall clock was set, and commits the heartbeat.
// Run calls it before each scan.
func (e *Executor) watchClocks(ctx context.Context) error {
	if err := e.watchDowntime(ctx); err != nil {
		return err
	}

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
		e.clock.shared.Store(&offset)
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

// clockJumped reports whether the wall clock has been set forward since the wall-clock timers were scheduled.
func (e *Executor) clockJumped(tx *sqlite.Tx) bool {
	offset := e.clock.shared.Load()
	return offset != nil && tx.WallUS-tx.SteadyUS-*offset > clockStepThreshold
}

// watchDowntime wakes the runs whose inputs a revision has moved, and those that have waited for the clock.
func (e *Executor) watchDowntime(ctx context.Context) error {
	d := e.store.Downtime()
	waiting := d.Provisional() && e.store.SteadyUS() < d.WaitEndUS()

	if d.Revisions() != e.clock.revisions {
		if err := inbox.WakeAfterRevision(ctx, e.store); err != nil {
			return err
		}
		e.clock.revisions = d.Revisions()
	}

	mayHaveWaited := e.clock.waiting || !e.clock.known
	waitEndedEarly := !waiting && mayHaveWaited && e.store.SteadyUS() < d.WaitEndUS()
	if waitEndedEarly {
		if err := inbox.WakeAfterClockWait(ctx, e.store); err != nil {
			return err
		}
	}

	switch {
	case waiting == e.clock.waiting:
	case waiting:
		e.log.Info("the clock is not synchronized, so expiring work from before the boot waits",
			"at_most", e.store.Until(d.WaitEndUS()).Round(time.Second))
	case d.Provisional():
		e.log.Warn("the clock is still not synchronized; expiring work continues with the estimated downtime")
	default:
		e.log.Info("the clock is set, so expiring work continues")
	}
	e.clock.waiting = waiting
	return nil
}
