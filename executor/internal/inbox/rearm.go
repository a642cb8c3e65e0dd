package inbox

import (
	"context"
	"fmt"

	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// A watchdog cancels a timer and sets it again in every step. Deleting and inserting its ID would change about four
// pages of table seen and its index by age. So the new timer takes over the row of the old one, which changes one page.

// timerToRearm leaves out a requeued dead letter. That has a second row in seen, which only ForgetID deletes.
var timerToRearm = inputstate.Select("", `id = (
		SELECT iif(count(*) = 1 AND input_id = ?5 AND outcome IS NULL, input, NULL)
		FROM seen
		WHERE tenant = ?3 AND run_name = ?4 AND input_id >= ?5 AND input_id < ?5 || char(1)
	)
	AND run = ?6 AND created_branch = ?1 AND command_id = ?7`)

// CancelToRearm cancels the pending timer that a replaces, but keeps its ID for a. The step that sends a to its own run
// must also cancel a's ID, and must then pass a to DeliverLocal. Without such a timer, nothing changes.
func CancelToRearm(ctx context.Context, tx *sqlite.Tx, run int64, a *Arrival) error {
	if a.Source != "timer" || a.Routed {
		return nil
	}
	betweenWorkflows := a.isAnswer() || a.Type == journal.Start || a.Type == TypeCancelChild
	if betweenWorkflows {
		return nil
	}

	cancelled, err := inputstate.Cancel(ctx, tx, timerToRearm, a.CreatedBranch, a.CreatedStep,
		a.Tenant, a.Run, a.ID, run, a.CommandID)
	if err != nil {
		return fmt.Errorf("cancel timer %s: %w", a.CommandID, err)
	}
	if len(cancelled) == 0 {
		return nil
	}

	a.rearmed = true
	return runstate.Withdraw(ctx, tx, run, cancelled[0].Row)
}

// takeOverID is RememberID after CancelToRearm. The ID's window may begin at any time from now until the timer is due.
// Choosing the latest lets the next timers leave the index by age alone.
func takeOverID(ctx context.Context, tx *sqlite.Tx, a Arrival, row int64) error {
	const (
		set  = "UPDATE seen SET hash = ?4, input = ?5"
		key  = " WHERE tenant = ?1 AND run_name = ?2 AND input_id = ?3"
		skip = "(SELECT skip_us FROM meta WHERE id = 1)"
	)

	args := []any{a.Tenant, a.Run, a.ID, a.Hash(), row, tx.SteadyUS, a.due(tx)}
	n, _, err := tx.Exec(ctx, set+key+" AND at_us + "+skip+" BETWEEN ?6 AND ?7", args...)
	if err == nil && n == 0 {
		_, _, err = tx.Exec(ctx, set+", at_us = ?7 - "+skip+key, args...)
	}
	if err != nil {
		return fmt.Errorf("remember timer %s: %w", a.CommandID, err)
	}
	return nil
}
