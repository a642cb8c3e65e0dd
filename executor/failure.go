package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// failure is the outcome of a failed attempt.
type failure struct {
	reason   string // for this node's operator
	detail   string // the traceback, also only for the operator
	public   string // safe to publish; reason may contain an agent's state or secrets from its command line
	status   string // waiting, paused, or dead (the input becomes a dead letter)
	wakeUS   int64  // time of the retry, if waiting
	attempts int64  // failed attempts so far; a busy reply or an outage does not count
}

// Bounds of the retry delay for a busy agent.
const (
	busyMin = 10 * time.Millisecond
	busyMax = 24 * time.Hour
)

// classify turns an agent's error into what happens to its input.
func (e *Executor) classify(c *claim, stepErr error) failure {
	f := failure{
		reason:   record.Truncate(cmp.Or(stepErr.Error(), "an error without a message"), 4096),
		detail:   detailOf(stepErr),
		public:   fmt.Sprintf("%d failed attempts", c.attempt),
		status:   "waiting",
		attempts: c.attempt,
	}
	now := e.store.SteadyUS()
	var agentErr *agent.Error
	if errors.As(stepErr, &agentErr) {
		f.public = record.Truncate(agentErr.Error(), 1024)
	}

	switch {
	case agentErr != nil && agentErr.Code == agent.Busy:
		delay := agentErr.RetryAfter
		if delay <= 0 {
			delay = e.o.BackoffMin
		}
		// Busy replies never use up attempts, so without bounds the agent could be retried in a tight loop, or never.
		delay = min(max(delay, min(busyMin, e.o.BackoffMin)), busyMax)
		f.wakeUS = now + delay.Microseconds()
		f.attempts = c.attempt - 1
	case agentErr != nil && agentErr.Code == agent.Terminal:
		f.status = "dead"
	case agentErr != nil && agentErr.Code == agent.Pause:
		f.status = "paused"
		f.public = cmp.Or(record.Truncate(agentErr.Message, 1024), "paused by the agent")
	case c.attempt < int64(e.o.MaxAttempts):
		f.wakeUS = now + retryDelay(e.o.BackoffMin, e.o.BackoffMax, c.attempt).Microseconds()
	case e.o.DeadLetter:
		f.status = "dead"
	default:
		f.status = "paused"
	}

	// A step without input has nothing to make a dead letter of. Without its cancellation, a run would simply continue.
	if f.status == "dead" && (c.input == nil || c.cancelled) {
		f.status = "paused"
	}
	return f
}

// logFailure logs a failed attempt. If that pauses the run, it adds the size and age of the run's queue.
func (e *Executor) logFailure(ctx context.Context, c *claim, stepErr error, f failure) {
	attrs := []any{"err", stepErr, "then", f.status}
	if f.status == "paused" {
		// The line matters more than the queue, so it is logged even if that cannot be read.
		if pending, dueUS, err := query.ReadQueue(ctx, e.store, c.tenant, c.name); err == nil && dueUS != 0 {
			age := time.Duration(e.store.Wall(e.store.SteadyUS())-dueUS) * time.Microsecond
			attrs = append(attrs, "pending", pending, "oldest_due", age.Truncate(time.Second).String())
		}
	}
	e.stepLog(c).Warn("step failed", attrs...)
}

// outageFailure makes a run wait for the next probe of its agent's outage, without counting the attempt.
func (e *Executor) outageFailure(c *claim, stepErr error, delay time.Duration) failure {
	return failure{
		reason:   record.Truncate(stepErr.Error(), 4096),
		detail:   detailOf(stepErr),
		status:   "waiting",
		wakeUS:   e.store.SteadyUS() + delay.Microseconds(),
		attempts: c.attempt - 1,
	}
}

// retryDelay returns the delay after a failed attempt, counted from 1. It is at least a tenth of the first limit, so
// that jitter never causes an immediate retry.
func retryDelay(minDelay, maxDelay time.Duration, attempt int64) time.Duration {
	b := retry.Backoff{Min: minDelay, Max: maxDelay}
	return max(b.Delay(int(max(attempt, 1)-1)), b.Limit(0)/10)
}

// failStep records a failed attempt. The run then waits for a retry, is paused, or continues without the input.
func failStep(ctx context.Context, tx *sqlite.Tx, c *claim, f failure) error {
	err := runstate.Retry(ctx, tx, c.fence(), runstate.Failure{Reason: f.reason, Detail: f.detail}, f.attempts, f.wakeUS)
	switch {
	case err != nil || f.status == "waiting":
		return err
	case f.status == "paused" || c.input == nil:
		return pauseRun(ctx, tx, c, f.public)
	}

	if err := inbox.MarkDead(ctx, tx, c.input.row, f.reason); err != nil {
		return err
	}
	return runstate.GiveUp(ctx, tx, c.run, c.input.row)
}

// pauseRun pauses a run because of c's step. The reason is published.
func pauseRun(ctx context.Context, tx *sqlite.Tx, c *claim, reason string) error {
	return runstate.Pause(ctx, tx, c.run, reason,
		runstate.Cause{Correlation: c.cause.correlation, Causation: c.cause.causation, Trace: c.cause.trace})
}
