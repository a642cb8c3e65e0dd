package executor

import (
	"time"

	"postrider/agent"
)

const (
	// Busy replies never use up attempts, so without bounds the agent could be retried in a tight loop, or never.
	busyMin = 10 * time.Millisecond
	busyMax = 24 * time.Hour

	// maxBrokenDelay limits the delay between the attempts of code that can take no step.
	maxBrokenDelay = time.Minute
)

// failureStatus says how a run continues after a failed attempt. The values appear in the log and the metrics.
type failureStatus string

const (
	thenRetry  failureStatus = "waiting"
	thenPause  failureStatus = "paused"
	thenGiveUp failureStatus = "dead" // the input becomes a dead letter; a step without input is skipped
)

// failedAttempt holds the facts that decide a failure.
type failedAttempt struct {
	traits
	code                agent.Code
	number              int64 // counted from 1
	hasInput, cancelled bool

	retryAfter  time.Duration // the delay that a busy agent has requested
	backoff     time.Duration // the delay of an ordinary retry, with its jitter
	inputWaited time.Duration // time since the input was due
	// retryMayHelp is called only if its answer is needed, because the tally of failures has room for few causes.
	retryMayHelp func() bool
}

// mayDropInput reports whether the step has an input that can become a dead letter. Without its cancellation, a run would
// simply continue.
func (f failedAttempt) mayDropInput() bool { return f.hasInput && !f.cancelled }

// neverPauses reports whether the rules for unattended agents apply.
func (f failedAttempt) neverPauses() bool { return f.unattended && (f.workflow || !f.cancelled) }

// decision is the result of classify.
type decision struct {
	status       failureStatus
	delay        time.Duration // time until the retry
	keepsAttempt bool          // the attempt does not count toward Options.MaxAttempts
	report       bool          // the failure counts toward postrider.agent.failure
}

// classify decides what follows a failed attempt. The first case that matches applies.
func classify(f failedAttempt, o *Options) decision {
	unattended := f.neverPauses()
	retryable := f.code != agent.Terminal && f.code != agent.Pause && f.code != agent.Broken
	attemptsLeft := f.number < int64(o.MaxAttempts)
	mayRetry := retryable && attemptsLeft
	needsRepair := f.code == agent.Broken || (f.code == agent.Pause && f.workflow)

	switch {
	case f.code == agent.Busy:
		delay := o.BackoffMin
		if f.retryAfter > 0 {
			delay = max(f.retryAfter, min(busyMin, o.BackoffMin))
		}
		return decision{status: thenRetry, delay: min(delay, busyMax), keepsAttempt: true}

	case f.code == agent.Terminal && f.mayDropInput():
		return decision{status: thenGiveUp, report: unattended}

	case unattended && needsRepair:
		// No attempt counts, so the delay grows with the time that the input has waited.
		delay := maxBrokenDelay
		if f.hasInput {
			delay = min(max(f.inputWaited/10, o.BackoffMin), delay)
		}
		return decision{status: thenRetry, delay: delay, keepsAttempt: true, report: true}

	case unattended && f.workflow:
		// Without the step, a workflow would wait forever for the result or timer that the step was to consume. So it is
		// retried without limit. The SDK sees the attempt and the last error, and decides when to give up the code and
		// perform the undo list.
		return decision{status: thenRetry, delay: min(f.backoff, maxBrokenDelay), report: !attemptsLeft}

	case mayRetry && (!unattended || f.retryMayHelp()):
		return decision{status: thenRetry, delay: f.backoff}

	case unattended, retryable && o.DeadLetter && f.mayDropInput():
		return decision{status: thenGiveUp, report: unattended}
	}
	return decision{status: thenPause}
}
