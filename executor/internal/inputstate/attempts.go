package inputstate

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

const (
	noFailure = "attempts = 0, next_us = NULL, last_error = NULL, error_detail = NULL"

	// claimed selects the input of the current step of run ?1, if it is still pending.
	claimed = "id = (SELECT claim_input FROM run WHERE id = ?1) AND " + pending
)

// RetryStep records a failed attempt at the input that a run has claimed.
func RetryStep(ctx context.Context, tx *sqlite.Tx, run, attempts, nextUS int64, lastError string) error {
	return update(ctx, tx, "record failed attempt of run",
		"UPDATE inbox SET attempts = ?2, next_us = ?3, last_error = ?4 WHERE "+claimed, run, attempts, nextUS, lastError)
}

// EndRetryDelay clears the time of the next attempt at the input that a run has claimed.
func EndRetryDelay(ctx context.Context, tx *sqlite.Tx, run int64) error {
	return update(ctx, tx, "end retry delay of run", "UPDATE inbox SET next_us = NULL WHERE "+claimed, run)
}

// ResetAttempts lets the input that a run has claimed start from its first attempt.
func ResetAttempts(ctx context.Context, tx *sqlite.Tx, run int64) error {
	return update(ctx, tx, "reset input of run", "UPDATE inbox SET "+noFailure+" WHERE "+claimed, run)
}

// RetrySend records a failed attempt to send an unassigned input. Each adds a second to the delay, up to a minute.
func RetrySend(ctx context.Context, tx *sqlite.Tx, row int64, lastError string) error {
	return update(ctx, tx, "record failed send of input", `UPDATE inbox SET
			attempts = attempts + 1, next_us = ?2 + ?3 * min(60, attempts + 1), last_error = ?4
		WHERE id = ?1 AND run IS NULL AND `+pending,
		row, tx.SteadyUS, time.Second.Microseconds(), lastError)
}

// Postpone delays an unassigned input without counting an attempt. An empty lastError keeps the stored one.
func Postpone(ctx context.Context, tx *sqlite.Tx, row int64, delay time.Duration, lastError string) error {
	return update(ctx, tx, "postpone input",
		"UPDATE inbox SET next_us = ?2, last_error = COALESCE(?3, last_error) WHERE id = ?1 AND "+pending,
		row, tx.SteadyUS+delay.Microseconds(), sqlite.NullIfZero(lastError))
}

// WakeUnassigned ends the delays of RetrySend and Postpone.
func WakeUnassigned(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, "UPDATE inbox SET next_us = NULL WHERE run IS NULL AND next_us IS NOT NULL AND "+pending)
	if err != nil {
		return fmt.Errorf("reschedule inputs that waited for an agent: %w", err)
	}
	return nil
}
