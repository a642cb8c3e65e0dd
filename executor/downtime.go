package executor

import (
	"context"
	"sync"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// After downtime, the inbox does not have everything that has happened: ticks are still to be stored, and messages wait
// at the broker. A run's first input then waits for those that belong before it.

// tickWait is how soon a run that waits for a tick checks again. Storing the tick wakes it at once.
const tickWait = 50 * time.Millisecond

// startCatchUp stores the overdue ticks, and starts the wait for queued messages. It must precede the first claim.
func (e *Executor) startCatchUp(ctx context.Context, wg *sync.WaitGroup) {
	e.runTask(ctx, tickFailure, e.tick)
	if e.o.Relay == nil {
		return
	}

	warn := func(err error) {
		if err != nil && ctx.Err() == nil {
			e.log.Warn("overdue timers fire without waiting longer for queued messages", "err", err)
		}
	}
	catchUp, err := inbox.NewCatchUp(ctx, e.store, e.node, e.o.Relay)
	if err != nil {
		warn(err)
		return
	}

	e.catchUp.Store(catchUp)
	wg.Go(func() { warn(catchUp.Run(ctx, e.WriteAndClaim)) })
}

// inputDelay returns how long the first due input of a run must wait, or 0. A step that has begun before is not held up.
func (e *Executor) inputDelay(ctx context.Context, tx *sqlite.Tx, c *claim, in *claimedInput) (time.Duration, error) {
	if c.attempt > 1 || in.row == c.lastInput {
		return 0, nil
	}

	if in.Source == "schedule" && e.clockJumped(tx) { // an earlier wall-clock timer may not be due yet
		e.wakeScheduler.Signal()
		return tickWait, nil
	}
	if precedes, err := e.ticker.Precedes(ctx, tx, c.tenant, c.name, in.dueUS); err != nil || precedes {
		e.wakeMaintenance.Signal()
		return tickWait, err
	}
	return e.catchUp.Load().Delay(ctx, tx, c.run, in.row)
}

// forwardsQueued reports whether the commands of a step may be the result of a message that a broker had queued.
func (e *Executor) forwardsQueued(c *claim) bool {
	return e.catchUp.Load().Forwards(c.agent) && c.input != nil && c.input.Source != "timer" && c.input.Source != "schedule"
}
