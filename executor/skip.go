package executor

import (
	"context"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// nextFreshInput is nextInput, but skips stale inputs. After a full batch of skips it returns no input and the current
// time as the next due time, so that the run continues in another transaction.
func nextFreshInput(ctx context.Context, tx *sqlite.Tx, c *claim) (in *claimedInput, due int64, err error) {
	var verdict inbox.Verdict
	skipped := 0
	for {
		if in, due, err = nextInput(ctx, tx, c.run); err != nil || in == nil {
			break
		}
		if verdict, err = c.skip.Apply(ctx, tx, c.run, in.row); err != nil || verdict.Skipped == 0 {
			break
		}
		if skipped += verdict.Skipped; inbox.BatchFull(skipped) {
			in, due = nil, tx.SteadyUS
			break
		}
	}

	// The reading after a skipped one inherits its failed attempts, however much later it arrives. Otherwise an agent
	// that fails on all readings would never be paused. Any other input must not pay for those attempts.
	if err == nil && (skipped > 0 || c.inherits) && in != nil && !verdict.Matches {
		err = forgetAttempts(ctx, tx, c)
	}
	return in, due, err
}

// forgetAttempts makes c the first attempt of its step.
func forgetAttempts(ctx context.Context, tx *sqlite.Tx, c *claim) error {
	if c.attempt == 1 && c.lastError == "" {
		return nil
	}

	c.attempt, c.lastError = 1, ""
	_, _, err := tx.Exec(ctx, "UPDATE run SET attempts = 0, last_error = NULL, error_detail = NULL WHERE id = ?", c.run)
	if err != nil {
		return fmt.Errorf("reset the attempts of run %s: %w", c.name, err)
	}
	return nil
}
