package executor

import (
	"context"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// nextFreshInput is nextInput, but skips stale inputs. After a full batch of skips it returns no input and the current
// time as the next due time, so that the run continues in another transaction.
func (e *Executor) nextFreshInput(ctx context.Context, tx *sqlite.Tx, c *claim) (in *claimedInput, due int64, err error) {
	var verdict inbox.Verdict
	skipped := 0
	for {
		in, due, err = nextInput(ctx, tx, c)
		if err != nil || in == nil {
			break
		}
		verdict, err = e.skip.Apply(ctx, tx, c.run, in.row)
		if err != nil || verdict.Skipped == 0 {
			break
		}
		skipped += verdict.Skipped
		if inbox.BatchFull(skipped) {
			in, due = nil, tx.SteadyUS
			break
		}
	}
	if verdict.WaitUS != 0 {
		return nil, verdict.WaitUS, nil
	}
	if err != nil {
		return in, due, err
	}

	hasFailed := c.attempt != 1 || c.lastError != ""
	sameInput := in != nil && in.row == c.lastInput
	if !hasFailed || sameInput {
		return in, due, nil
	}

	// The input that failed has been skipped, has expired or was overtaken. The reading after a skipped one inherits its
	// failed attempts, however much later it arrives. Otherwise an agent that fails on all readings would never be
	// paused. Any other input must not pay for those attempts.
	wasSkipped := skipped > 0 || c.lastInput == 0
	keepsAttempts := wasSkipped && (in == nil || verdict.Matches)
	if c.attempt > 1 && keepsAttempts {
		return in, due, nil
	}

	c.attempt = 1
	c.lastError = ""
	c.lastErrorCode = ""
	return in, due, runstate.ForgetAttempts(ctx, tx, c.run)
}
