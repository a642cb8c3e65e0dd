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
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/secret"
	"postrider/internal/sqlite"
)

// failure is the outcome of a failed attempt.
type failure struct {
	// reason and its traceback in detail are only for this node's operator, because they may contain an agent's state
	// or secrets from its command line.
	reason string
	detail string
	code   string // see package errcode; "": none
	// public is the description that is safe to publish.
	public   string
	status   failureStatus
	wakeUS   int64 // time of the retry, if waiting
	attempts int64 // failed attempts so far; a busy reply or an outage does not count

	unattended bool
	// cause is set only if the failure counts against an unattended agent. A mere retry does not count.
	cause retry.Cause
}

// exhaustedDelay spreads the later attempts of a timer over the minute for which an exhausted process may stay.
const exhaustedDelay = 20 * time.Second

// failureOf applies classify to the error of an attempt, and words the result.
func (e *Executor) failureOf(a *attempt, stepErr error) failure {
	c, now := a.claim, e.store.SteadyUS()
	f := failure{
		reason:   record.Truncate(cmp.Or(stepErr.Error(), "an error without a message"), 4096),
		detail:   detailOf(stepErr),
		code:     codeOf(stepErr),
		public:   fmt.Sprintf("%d failed attempts", c.attempt),
		attempts: c.attempt,
	}
	failed := failedAttempt{
		traits:       a.traits,
		code:         agent.Retryable,
		number:       c.attempt,
		hasInput:     c.input != nil,
		cancelled:    c.cancelled,
		backoff:      retryDelay(e.o.BackoffMin, e.o.BackoffMax, c.attempt),
		retryMayHelp: func() bool { return e.retryMayHelp(a, stepErr) },
	}
	if c.input != nil {
		failed.inputWaited = time.Duration(now-c.input.dueUS) * time.Microsecond
	}
	if reported, ok := errors.AsType[*agent.Error](stepErr); ok {
		failed.code = reported.Code
		failed.retryAfter = reported.RetryAfter
		f.public = record.Truncate(publicReason(reported, failed.mayDropInput()), 1024)
		if reported.Exhausted && c.attempt > 1 && c.isOwnWork() {
			failed.backoff = max(failed.backoff, exhaustedDelay)
		}
	}

	d := classify(failed, &e.o)
	f.status = d.status
	f.unattended = failed.neverPauses()
	if d.status == thenRetry {
		f.wakeUS = now + d.delay.Microseconds()
	}
	if d.keepsAttempt {
		f.attempts--
	}
	if d.report {
		f.cause = causeOf(c, stepErr)
	}
	return f
}

// codeOf returns the code that is stored with the error of an attempt, or "".
func codeOf(stepErr error) string {
	if errcode.IsRefusal(stepErr) {
		return errcode.RefusedReply
	}
	if reported, ok := errors.AsType[*agent.Error](stepErr); ok {
		return storedCodes[reported.Code]
	}
	return ""
}

var storedCodes = map[agent.Code]string{
	agent.Busy:     errcode.Busy,
	agent.Broken:   errcode.Broken,
	agent.Terminal: errcode.Terminal,
}

// reportedErrorCode returns the agent.Step.LastErrorCode of c's step.
func (c *claim) reportedErrorCode() string {
	if c.lastError == "" {
		return ""
	}
	if c.lastErrorCode == errcode.RefusedReply {
		return errcode.RefusedReply
	}
	return errcode.OtherFailure
}

// publicReason returns the text that is published for an error that the agent has reported.
func publicReason(reported *agent.Error, mayDropInput bool) string {
	switch {
	case reported.Code == agent.Terminal && mayDropInput: // the text of the answer, if the input is a question
		return reported.Message
	case reported.Code == agent.Pause, reported.Code == agent.Broken:
		return cmp.Or(reported.Message, "paused by the agent")
	}
	return reported.Error()
}

// storeFailure is failStep, and emits the events that a refused answer or the failure of an unattended agent may be due.
func (e *Executor) storeFailure(ctx context.Context, tx *sqlite.Tx, c *claim, f failure) error {
	if err := failStep(ctx, tx, c, f); err != nil {
		return err
	}
	givesUp := f.status != thenRetry && f.status != thenPause
	if givesUp && c.input != nil {
		if err := e.storeRefusal(ctx, tx, c, f.public); err != nil {
			return err
		}
	}

	if f.cause == (retry.Cause{}) {
		return nil
	}
	if count, report := e.failures.Peek(f.cause, fmt.Sprint(c.fence())); report {
		return runstate.ReportFailure(ctx, tx, c.run, f.cause.Text, count, c.eventCause())
	}
	return nil
}

// announceFailure follows storeFailure. It logs the attempt, and wakes the relay for its event. If the run is paused, the
// line has the size and age of its queue.
func (e *Executor) announceFailure(ctx context.Context, c *claim, stepErr error, f failure) {
	attrs, level := []any{"err", forLog(stepErr, f), "then", string(f.status)}, slog.LevelWarn
	if f.unattended {
		level = slog.LevelDebug
	}
	if f.cause != (retry.Cause{}) {
		if count, report := e.failures.Add(f.cause, fmt.Sprint(c.fence())); report {
			attrs, level = append(attrs, "count", count), slog.LevelWarn
			e.o.Notify()
		}
	}

	if f.status == thenPause {
		e.o.Notify()

		// The line matters more than the queue, so it is logged even if that cannot be read.
		if pending, dueUS, err := query.ReadQueue(ctx, e.store, c.tenant, c.name); err == nil && dueUS != 0 {
			age := time.Duration(e.store.Wall(e.store.SteadyUS())-dueUS) * time.Microsecond
			attrs = append(attrs, "pending", pending, "oldest_due", age.Truncate(time.Second).String())
		}
	}
	e.stepLog(c).Log(ctx, level, "step failed", attrs...)
}

// forLog keeps the text of an exception out of the log. The message of an app's error names only the type and the line,
// unless the exception has refused the input of an attended agent, whose dead letter has the text as its reason.
func forLog(stepErr error, f failure) any {
	if _, ok := errors.AsType[*panicError](stepErr); ok {
		return secret.Private{Summary: "the agent has panicked", Text: f.reason}
	}

	reported, ok := errors.AsType[*agent.Error](stepErr)
	refusedByException := ok && reported.Code == agent.Terminal && reported.Detail != ""
	if refusedByException && !f.unattended {
		return secret.Private{Summary: "the agent has refused the input; inbox dead has the reason", Text: f.reason}
	}
	return f.reason
}

// outageFailure makes a run wait for the next probe of its agent's outage, without counting the attempt.
func (e *Executor) outageFailure(c *claim, stepErr error, delay time.Duration) failure {
	return failure{
		reason:   record.Truncate(stepErr.Error(), 4096),
		detail:   detailOf(stepErr),
		code:     codeOf(stepErr),
		status:   thenRetry,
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
	stored := runstate.Failure{Reason: f.reason, Code: f.code, Detail: f.detail}
	if err := runstate.Retry(ctx, tx, c.fence(), stored, f.attempts, f.wakeUS); err != nil {
		return err
	}

	switch {
	case f.status == thenRetry:
		return nil
	case f.status == thenPause:
		return pauseRun(ctx, tx, c, f.public)
	case c.input == nil:
		return runstate.SkipStep(ctx, tx, c.run)
	}

	if err := inbox.Refuse(ctx, tx, c.input.row, stored, f.public, f.unattended); err != nil {
		return err
	}
	return runstate.Withdraw(ctx, tx, c.run, c.input.row)
}

// pauseRun pauses a run because of c's step. The reason is published.
func pauseRun(ctx context.Context, tx *sqlite.Tx, c *claim, reason string) error {
	return runstate.Pause(ctx, tx, c.run, reason, c.eventCause())
}

func (c *claim) eventCause() runstate.Cause {
	return runstate.Cause{Correlation: c.cause.correlation, Causation: c.cause.causation, Trace: c.cause.trace}
}
