package runner

import (
	"cmp"
	"context"
	"time"

	"postrider/executor/internal/calls"
	"postrider/internal/glob"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// A call of an idempotent tool is repeated with the same key while its outcome is unknown. The caller decides for how long:
//
//	caller                  the retries end
//	unattended workflow     when the call expires, by default after retryPeriod
//	other unattended agent  after MaxAttempts, because the run's later calls wait
//	any other               retryPeriod after the start of the first such attempt, or at an earlier expiry
//
// The end is stored as the call's expiry, so it also passes while the node is stopped or the tool is unreachable.

// retryPeriod is well within the six hours after which some payment providers forget a key.
const retryPeriod = time.Hour

var repeatBackoff = retry.Backoff{Min: 500 * time.Millisecond, Max: time.Minute}

// mayRepeat reports whether a call with an unknown outcome is retried automatically.
func (r *Runner) mayRepeat(tx *sqlite.Tx, c *calls.Call) bool {
	idempotent := r.wasIdempotent(c.Tool, c.DeclaredIdempotent)
	if r.isUnattendedWorkflow(c.Agent) {
		// A restored call without an attempt has no declaration yet, so start decides.
		return (idempotent || c.Attempts == 0) && c.MayRepeat(false)
	}

	if !idempotent || !c.MayRepeat(r.o.IsWorkflow(c.Agent)) {
		return false
	}
	if r.isUnattended(c.Agent) {
		return c.Failures < int64(r.o.MaxAttempts)
	}
	return tx.SteadyUS < endOfRetries(c)
}

// endOfRetries counts from the start of a call's last attempt. If a restore has lost that attempt, it counts from the time
// at which the call was due, which is earlier.
func endOfRetries(c *calls.Call) (steadyUS int64) { return c.NextUS + retryPeriod.Microseconds() }

// resumesRetries reports whether the runner's start must schedule a retry of a call that is not started. That is one that
// a restore has made uncertain, or one whose retries were stored without an end.
func (r *Runner) resumesRetries(tx *sqlite.Tx, c *calls.Call) bool {
	if c.Status == calls.Pending {
		return c.Failures > 0 && c.ExpiresUS == 0
	}

	exhausted := c.Failures >= int64(r.o.MaxAttempts) && !r.isUnattendedWorkflow(c.Agent)
	return c.Status == calls.Uncertain && !exhausted && r.mayRepeat(tx, c)
}

// repeat schedules a retry after an unknown outcome.
func (r *Runner) repeat(ctx context.Context, tx *sqlite.Tx, c *calls.Call, reason string, delay time.Duration) error {
	r.limitUnattendedWorkflow(tx, c)
	if end := endOfRetries(c); !r.isUnattended(c.Agent) {
		c.ExpiresUS = min(cmp.Or(c.ExpiresUS, end), end)
	}
	return c.Repeat(ctx, tx, reason, delay)
}

// limitUnattendedWorkflow gives an expiry to its call that is about to wait for any kind of retry. The caller stores the call.
func (r *Runner) limitUnattendedWorkflow(tx *sqlite.Tx, c *calls.Call) {
	if c.ExpiresUS == 0 && r.isUnattendedWorkflow(c.Agent) {
		c.ExpiresUS = tx.SteadyUS + retryPeriod.Microseconds()
	}
}

// wasIdempotent reports whether a call's last attempt was idempotent, by a flag or by an app's declaration.
func (r *Runner) wasIdempotent(tool string, declared bool) bool {
	return declared || glob.Match(r.o.Idempotent, tool)
}
