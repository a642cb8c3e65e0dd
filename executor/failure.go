package executor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// failure is what a failed attempt leads to.
type failure struct {
	reason   string // for this node's operator
	public   string // for everybody: what else is known of a failure may hold an agent's state or its command's secrets
	status   string // waiting, paused, or dead: the input is set aside
	wakeUS   int64  // waiting
	attempts int64  // attempts after this one; a busy agent's stay as they were
}

// The bounds of a busy agent's pause.
const (
	busyMin = 10 * time.Millisecond
	busyMax = 24 * time.Hour
)

// classify turns an agent's error into what happens to its input.
func (e *Executor) classify(c *claim, aerr error) failure {
	v := failure{reason: validate.Truncate(aerr.Error(), 4096), public: fmt.Sprintf("%d failed attempts", c.attempt), status: "waiting", attempts: c.attempt}
	now := e.store.SteadyUS()
	var agentErr *agent.Error
	if errors.As(aerr, &agentErr) {
		v.public = validate.Truncate(agentErr.Error(), 1024)
	}
	switch {
	case agentErr != nil && agentErr.Code == agent.Busy:
		delay := agentErr.RetryAfter
		if delay <= 0 {
			delay = e.o.BackoffMin
		}
		// Bounded at both ends: it never counts, so it might ask all the time, and for a time that never comes.
		delay = min(max(delay, min(busyMin, e.o.BackoffMin)), busyMax)
		v.wakeUS, v.attempts = now+delay.Microseconds(), c.attempt-1
	case agentErr != nil && agentErr.Code == agent.Terminal:
		v.status = "dead"
	case c.attempt < int64(e.o.MaxAttempts):
		v.wakeUS = now + retryDelay(e.o.BackoffMin, e.o.BackoffMax, c.attempt).Microseconds()
	case e.o.DeadLetter:
		v.status = "dead"
	default:
		v.status = "paused"
	}
	if v.status == "dead" && c.input == nil {
		v.status = "paused" // there is no input to set aside
	}
	return v
}

// retryDelay returns the delay after a failed attempt, counted from 1. It is at least a tenth of the first limit, so that
// jitter never causes an immediate retry.
func retryDelay(minDelay, maxDelay time.Duration, attempt int64) time.Duration {
	b := retry.Backoff{Min: minDelay, Max: maxDelay}
	return max(b.Delay(int(max(attempt, 1)-1)), b.Limit(0)/10)
}

// failStep records a failed attempt. The step has not happened; the run waits, is paused, or goes on without the input.
func failStep(ctx context.Context, tx *sqlite.Tx, c *claim, v failure) error {
	n, _, err := tx.Exec(ctx, `UPDATE run SET status = 'waiting', wake_us = ?, attempts = ?, last_error = ?, updated_us = ?
		WHERE id = ? AND live = ? AND claim = ? AND status = 'running'`, v.wakeUS, v.attempts, v.reason, tx.NowUS, c.run, c.head.Branch, c.token)
	if err != nil {
		return fmt.Errorf("record failed attempt: %w", err)
	}
	if n != 1 {
		return history.ErrFenced
	}
	if c.input != nil {
		var next any
		if v.status == "waiting" {
			next = v.wakeUS
		}
		_, _, err := tx.Exec(ctx, "UPDATE inbox SET attempts = ?, next_us = ?, last_error = ? WHERE id = ?", v.attempts, next, v.reason, c.input.row)
		if err != nil {
			return fmt.Errorf("record failed attempt: %w", err)
		}
	}
	switch {
	case v.status == "waiting":
		return nil
	case v.status == "paused" || c.input == nil:
		return pauseRun(ctx, tx, c, c.head, c.step-1, v.public, v.reason)
	}
	if _, _, err := tx.Exec(ctx, "UPDATE inbox SET ended_us = ?, outcome = 'dead', reason = ? WHERE id = ?", tx.NowUS, v.reason, c.input.row); err != nil {
		return fmt.Errorf("set input aside: %w", err)
	}
	_, _, err = tx.Exec(ctx, "UPDATE run SET status = 'ready', wake_us = ?, claim_step = NULL, claim_input = NULL, attempts = 0, last_error = NULL WHERE id = ?",
		tx.SteadyUS, c.run)
	return err
}

// pauseRun stops a run until a person decides, and says so on its topic. detail, if any, stays here.
func pauseRun(ctx context.Context, tx *sqlite.Tx, c *claim, head outbox.Head, step int64, reason, detail string) error {
	paused := record.Record{Kind: record.Event, Type: record.TypeRunPaused, Data: history.ReasonData(reason), Occurred: tx.NowUS,
		Correlation: c.cause.correlation, Causation: c.cause.causation, Trace: c.cause.trace}
	if detail != "" {
		reason = detail
	}
	if _, err := history.Append(ctx, tx, head, step, []record.Record{paused}); err != nil {
		return err
	}
	_, _, err := tx.Exec(ctx, "UPDATE run SET status = 'paused', wake_us = NULL, last_error = ?, updated_us = ? WHERE id = ?", reason, tx.NowUS, c.run)
	return err
}
