package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// A run is cancelled by storing an input, and its row in run.cancel_input. Only that column marks the step for the
// agent, so no sender can imitate it. The same transaction fences the step in flight, so the next step always starts with
// claimStep, and the steps that follow each other directly need not look for a cancellation.

// takeCancellation makes a run's cancellation the input of its claim.
func (e *Executor) takeCancellation(ctx context.Context, tx *sqlite.Tx, c *claim, row int64) error {
	var in claimedInput
	err := tx.Get(ctx, "SELECT "+inputColumns+" FROM inbox i WHERE id = ? AND "+inbox.PendingSQL, []any{row}, in.dest()...)
	if errors.Is(err, sql.ErrNoRows) {
		err = fmt.Errorf("%w: input %d is missing", sqlite.ErrDamaged, row)
	}
	if err != nil {
		return fmt.Errorf("read the cancellation of run %s: %w", c.name, err)
	}

	e.setInput(c, &in)
	c.cancelled = true
	return nil
}

// cancelsAgent reports whether the step has agent.Step.Cancelled. The skip of an undo only travels like a cancellation.
func (c *claim) cancelsAgent() bool { return c.cancelled && c.input.Type != journal.TypeSkipUndo }

// abortsWithoutAgent reports whether a run takes steps although its agent is not hosted. The SDKs perform a cancelled
// workflow's stored undo list without its code, so any other workflow can stand in for one that was renamed or removed.
// With an empty list, the run waits for its code, which may have the cleanup.
func (e *Executor) abortsWithoutAgent(ctx context.Context, tx *sqlite.Tx, c *claim, cancelling bool) (bool, error) {
	if !c.cancellable || e.standIn() == nil {
		return false, nil
	}

	state, _, err := history.ReadState(ctx, tx, c.headID)
	if err != nil {
		return false, fmt.Errorf("read state of run %s: %w", c.name, err)
	}

	j, _ := journal.Parse(state)
	return j.Has(journal.Abort) || len(j.Undo) > 0 && (cancelling || j.Has(journal.Cancel)), nil
}

// standIn returns the first hosted workflow, or nil.
func (e *Executor) standIn() agent.Agent {
	for _, name := range slices.Sorted(maps.Keys(e.agents)) {
		if e.IsWorkflow(name) {
			return e.agents[name]
		}
	}
	return nil
}

// agentFor returns the agent that takes the steps of a claimed run.
func (e *Executor) agentFor(name string) agent.Agent {
	if a := e.agents[name]; a != nil {
		return a
	}
	return e.standIn()
}
