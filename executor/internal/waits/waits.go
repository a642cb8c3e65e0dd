// Package waits stores what a list cannot cheaply learn from the states of workflows: which runs have a pending failure,
// and what the runs with large states wait for.
//
// A failure is pending if a workflow's state declares one, or if the workflow has refused the answer to an ask that is
// still open. Its start and its end are events of the run, except that the end of the run implies the latter.
//
// A run's row in table postrider_wait is written in the transaction that changes its state. The next step repairs a row that
// was lost, except for a refused answer.
//
// Its tests are in package executor.
package waits

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"postrider/executor/internal/history"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// LargeState is the size in bytes above which a state's waits have a row.
const LargeState = 16 << 10

const maxText = 1024 // bytes, as in the reason of an event

const (
	// FailingRunsSQL follows FROM, and selects the runs r that have a pending failure. A row outlasts a run that has ended
	// after its agent ceased to be a workflow.
	FailingRunsSQL = `postrider_wait f CROSS JOIN run r
		ON f.failure IS NOT NULL AND r.id = f.run AND +r.status NOT IN ('done', 'failed')`

	// FailureSQL is the pending failure of run r, or ''.
	FailureSQL = "COALESCE((SELECT failure FROM postrider_wait WHERE run = r.id), '')"

	// LargeSQL is the journal.Waits of run r as JSON, or NULL unless its state is large.
	LargeSQL = "(SELECT waits FROM postrider_wait WHERE run = r.id)"

	// DeleteSQL deletes the row of run ?1.
	DeleteSQL = "DELETE FROM postrider_wait WHERE run = ?1"
)

// failure is a pending failure.
type failure struct {
	Text    string // may quote a user's data, so it stays on the node
	Summary string // is published, but not stored; "" if the SDK gives none
	Ask     string // the ID of the ask whose answer was refused; "": the state declares the failure
}

func declared(w journal.Waits) failure {
	return failure{Text: record.Shorten(w.PendingFailure, maxText), Summary: record.Shorten(w.PendingSummary, maxText)}
}

// Change is the event that the caller must append. The zero value means none.
type Change struct {
	Type, Reason string
	Text         string // the whole failure, which must not be published
	Brief        bool   // only calls and functions delay the failure
}

// AfterStep follows a step of a workflow that has not ended.
func AfterStep(ctx context.Context, tx *sqlite.Tx, run int64, previous, state []byte) (Change, error) {
	w := journal.ReadWaits(state)
	if max(len(previous), len(state)) > LargeState {
		if err := storeWaits(ctx, tx, run, w, len(state)); err != nil {
			return Change{}, err
		}
	}

	// Most steps need no statement.
	if before := journal.ReadWaits(previous); w.PendingFailure == "" && before.PendingFailure == "" && !before.MayAsk() {
		return Change{}, nil
	}
	old, err := readFailure(ctx, tx, run)
	if err != nil {
		return Change{}, err
	}

	var refused failure
	if old.Ask != "" {
		if refused, err = findRefusal(ctx, tx, run, journal.OpenAsks(state), old); err != nil {
			return Change{}, err
		}
	}

	now := cmp.Or(refused, declared(w))
	if now.Text == old.Text && now.Ask == old.Ask { // the line in the summary may change while a failure stays pending
		return Change{}, nil
	}
	change, err := storeFailure(ctx, tx, run, now)
	change.Brief = w.OnlyActions()
	return change, err
}

// AfterRefusal follows when an input with this reply_to has become a dead letter.
func AfterRefusal(ctx context.Context, tx *sqlite.Tx, run int64, state []byte, replyTo, reason string) (Change, error) {
	for _, ask := range journal.OpenAsks(state) {
		if "ask:"+ask.ID == replyTo {
			return storeFailure(ctx, tx, run, refusal(ask, reason))
		}
	}
	return Change{}, nil
}

// AfterRewind follows when a run continues from a state without a step: after a rewind, or a reopening. The events that
// remain may tell of another failure than the present one, so it reports that even if nothing has changed.
func AfterRewind(ctx context.Context, tx *sqlite.Tx, run int64) (Change, error) {
	var head int64
	const query = "SELECT head_id FROM branch WHERE id = (SELECT live FROM run WHERE id = ?)"
	if err := tx.Get(ctx, query, []any{run}, &head); err != nil {
		return Change{}, fmt.Errorf("read the head of run %d: %w", run, err)
	}
	state, _, err := history.ReadState(ctx, tx, head)
	if err != nil && !sqlite.IsDamage(err) && !errors.Is(err, history.ErrPruned) {
		return Change{}, err
	}

	w, asks := journal.ReadWaits(state), journal.OpenAsks(state)
	if err := storeWaits(ctx, tx, run, w, len(state)); err != nil {
		return Change{}, err
	}

	old, err := readFailure(ctx, tx, run)
	if err != nil {
		return Change{}, err
	}
	refused, err := findRefusal(ctx, tx, run, asks, old)
	if err != nil {
		return Change{}, err
	}

	now := cmp.Or(refused, declared(w))
	change, err := storeFailure(ctx, tx, run, now)
	if now.Text == "" && len(asks) == 0 { // the event of a declared failure is undone together with its step
		change = Change{}
	}
	return change, err
}

// Delete follows the end of a run.
func Delete(ctx context.Context, tx *sqlite.Tx, run int64) error {
	if _, _, err := tx.Exec(ctx, DeleteSQL, run); err != nil {
		return fmt.Errorf("delete the waits of run %d: %w", run, err)
	}
	return nil
}

func refusal(ask journal.Leftover, reason string) failure {
	summary := record.Shorten("ask "+ask.Name+": the answer was refused", maxText)
	return failure{Text: record.Shorten(summary+": "+reason, maxText), Summary: summary, Ask: ask.ID}
}

// findRefusal returns the failure of an open ask whose answer was refused, if any. known outlasts its dead letter.
func findRefusal(ctx context.Context, tx *sqlite.Tx, run int64, asks []journal.Leftover, known failure) (failure, error) {
	if len(asks) == 0 {
		return failure{}, nil
	}
	for _, ask := range asks {
		if ask.ID == known.Ask {
			known.Summary = refusal(ask, "").Summary
			return known, nil
		}
	}

	dead, err := sqlite.Column[string](ctx, tx, "list refused answers", `SELECT attributes ->> 'reply_to' AS ask
		FROM inbox INDEXED BY inbox_ended
		WHERE run = ? AND outcome = 'dead' AND json_valid(attributes) AND ask IS NOT NULL
		ORDER BY id DESC LIMIT 1000`,
		run)
	for _, ask := range asks {
		if slices.Contains(dead, "ask:"+ask.ID) {
			return refusal(ask, "it is a dead letter"), err
		}
	}
	return failure{}, err
}

func readFailure(ctx context.Context, tx *sqlite.Tx, run int64) (f failure, err error) {
	const query = "SELECT COALESCE(failure, ''), COALESCE(ask, '') FROM postrider_wait WHERE run = ?"
	if err := tx.Get(ctx, query, []any{run}, &f.Text, &f.Ask); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return f, fmt.Errorf("read the pending failure of run %d: %w", run, err)
	}
	return f, nil
}

func storeFailure(ctx context.Context, tx *sqlite.Tx, run int64, f failure) (Change, error) {
	if f.Text == "" {
		const clearFailure = "UPDATE postrider_wait SET failure = NULL, ask = NULL WHERE run = ? AND failure IS NOT NULL"
		return Change{Type: record.TypeFailureCleared}, store(ctx, tx, clearFailure, run)
	}

	reason := cmp.Or(f.Summary, "a part of the workflow has failed")
	err := store(ctx, tx, `INSERT INTO postrider_wait (run, failure, ask) VALUES (?1, ?2, ?3)
		ON CONFLICT DO UPDATE SET failure = ?2, ask = ?3`,
		run, f.Text, sqlite.NullIfZero(f.Ask))
	return Change{Type: record.TypeFailurePending, Reason: reason, Text: f.Text}, err
}

// storeWaits writes no page if the waits are unchanged.
func storeWaits(ctx context.Context, tx *sqlite.Tx, run int64, w journal.Waits, stateSize int) error {
	if stateSize <= LargeState || w.Waiting == nil {
		return store(ctx, tx, "UPDATE postrider_wait SET waits = NULL WHERE run = ? AND waits IS NOT NULL", run)
	}

	encoded, _ := json.Marshal(journal.Waits{Waiting: w.Waiting}) // it has only strings
	return store(ctx, tx, `INSERT INTO postrider_wait (run, waits) VALUES (?1, ?2)
		ON CONFLICT DO UPDATE SET waits = ?2 WHERE waits IS NOT ?2`,
		run, encoded)
}

// store runs a statement whose first parameter is the run.
func store(ctx context.Context, tx *sqlite.Tx, statement string, run int64, args ...any) error {
	if _, _, err := tx.Exec(ctx, statement, append([]any{run}, args...)...); err != nil {
		return fmt.Errorf("store the waits of run %d: %w", run, err)
	}
	return nil
}
