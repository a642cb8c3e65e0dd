package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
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

	unattended bool
	cause      retry.Cause // set if the failure of an unattended agent counts, which a mere retry does not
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
	code := agent.Retryable
	agentErr, reported := errors.AsType[*agent.Error](stepErr)
	if reported {
		code, f.public = agentErr.Code, record.Truncate(agentErr.Error(), 1024)
	}

	switch {
	case code == agent.Busy:
		delay := agentErr.RetryAfter
		if delay <= 0 {
			delay = e.o.BackoffMin
		}
		// Busy replies never use up attempts, so without bounds the agent could be retried in a tight loop, or never.
		delay = min(max(delay, min(busyMin, e.o.BackoffMin)), busyMax)
		f.wakeUS = now + delay.Microseconds()
		f.attempts = c.attempt - 1
	case code == agent.Terminal:
		f.status = "dead"
		if c.input != nil && !c.cancelled { // the text of the answer, if the input is a question
			f.public = record.Truncate(agentErr.Message, 1024)
		}
	case code == agent.Pause, code == agent.Broken:
		f.status = "paused"
		f.public = cmp.Or(record.Truncate(agentErr.Message, 1024), "paused by the agent")
	case c.attempt < int64(e.o.MaxAttempts):
		f.wakeUS = now + retryDelay(e.o.BackoffMin, e.o.BackoffMax, c.attempt).Microseconds()
	case e.o.DeadLetter:
		f.status = "dead"
	default:
		f.status = "paused"
	}

	if e.isUnattended(c.agent) && e.IsWorkflow(c.agent) {
		return e.continueWorkflow(c, stepErr, code, f)
	}
	if e.isUnattended(c.agent) && !c.cancelled {
		return e.continueUnattended(c, stepErr, code, f)
	}

	// A step without input has nothing to make a dead letter of. Without its cancellation, a run would simply continue.
	if f.status == "dead" && (c.input == nil || c.cancelled) {
		f.status = "paused"
	}
	return f
}

// storeFailure is failStep, and emits the event that the failure of an unattended agent may be due.
func (e *Executor) storeFailure(ctx context.Context, tx *sqlite.Tx, c *claim, f failure) error {
	if err := failStep(ctx, tx, c, f); err != nil || f.cause == (retry.Cause{}) {
		return err
	}
	if count, report := e.failures.Peek(f.cause, fmt.Sprint(c.fence())); report {
		return runstate.ReportFailure(ctx, tx, c.run, f.cause.Text, count, c.eventCause())
	}
	return nil
}

// announceFailure follows storeFailure. It logs the attempt, and wakes the relay for its event. If the run is paused, the
// line has the size and age of its queue.
func (e *Executor) announceFailure(ctx context.Context, c *claim, stepErr error, f failure) {
	attrs, level := []any{"err", stepErr, "then", f.status}, slog.LevelWarn
	if f.unattended {
		level = slog.LevelDebug
	}
	if f.cause != (retry.Cause{}) {
		if count, report := e.failures.Add(f.cause, fmt.Sprint(c.fence())); report {
			attrs, level = append(attrs, "count", count), slog.LevelWarn
			e.o.Notify()
		}
	}

	if f.status == "paused" {
		e.o.Notify()

		// The line matters more than the queue, so it is logged even if that cannot be read.
		if pending, dueUS, err := query.ReadQueue(ctx, e.store, c.tenant, c.name); err == nil && dueUS != 0 {
			age := time.Duration(e.store.Wall(e.store.SteadyUS())-dueUS) * time.Microsecond
			attrs = append(attrs, "pending", pending, "oldest_due", age.Truncate(time.Second).String())
		}
	}
	e.stepLog(c).Log(ctx, level, "step failed", attrs...)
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
	case f.status == "paused":
		return pauseRun(ctx, tx, c, f.public)
	case c.input == nil:
		return runstate.SkipStep(ctx, tx, c.run)
	}

	if err := inbox.Refuse(ctx, tx, c.input.row, f.reason, f.public, f.unattended); err != nil {
		return err
	}
	return runstate.GiveUp(ctx, tx, c.run, c.input.row)
}

// pauseRun pauses a run because of c's step. The reason is published.
func pauseRun(ctx context.Context, tx *sqlite.Tx, c *claim, reason string) error {
	return runstate.Pause(ctx, tx, c.run, reason, c.eventCause())
}

func (c *claim) eventCause() runstate.Cause {
	return runstate.Cause{Correlation: c.cause.correlation, Causation: c.cause.causation, Trace: c.cause.trace}
}
