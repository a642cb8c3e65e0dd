package executor

import (
	"context"
	"slices"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// Package inbox marks the inputs that a lost history may have consumed too. But a new input can repeat that history as
// well, if it causes something that happens only once in a run: its cancellation, or any operation of a workflow. This
// file marks those steps. It derives that from the run's branches, journal and calls, so it does not matter which
// command, parent or timeout has caused the step.

// markDecision marks c's step as replayed if the lost history may have had its effects.
func (e *Executor) markDecision(ctx context.Context, c *claim, effects *agent.Effects) error {
	passesMark := len(effects.Calls)+len(effects.Commands) > 0 || effects.Next == agent.Continue
	if c.restore == (inbox.Restore{}) || c.cause.restoreMark != 0 || c.grouped || !passesMark {
		return nil
	}

	// A node stays restored for years. The workflows that begin in that time must not pay for parsing their journals.
	if start, ok := journal.StartOf(effects.State); ok {
		mark, _, err := c.restore.WorkflowMark(ctx, e.store, c.run, c.head.Branch, start)
		if err != nil || mark == 0 {
			return err
		}
	}

	j, _ := journal.Parse(effects.State)
	if j.Restarts() { // the step has discarded the journal that it belongs to
		j, _ = journal.Parse(c.state)
	}
	if j.Empty() && !c.cancelled {
		return nil
	}

	mark, restored, err := c.restore.WorkflowMark(ctx, e.store, c.run, c.head.Branch, j.StartEntry())
	if err != nil || mark == 0 || j.Empty() {
		c.cause.restoreMark = mark
		return err
	}
	if err := c.early.Settle(); err != nil { // the claim's transaction may have changed the run's calls
		return err
	}

	isNew, err := e.isNewStep(ctx, c, &j)
	if !isNew {
		c.cause.restoreMark = mark
	} else if j.Stopped() {
		c.restoredUndos = restoredUndos(&j, effects.Calls, restored.Step)
	}
	return err
}

// restoredUndos returns the IDs of the calls that reverse an action of the backup, which had the steps up to last. The
// lost history may have reversed it too, whatever the workflow has done since. An undo that was registered before its
// action is not among them: that action may be new, and such an undo must be harmless anyway.
func restoredUndos(j *journal.Journal, calls []agent.Call, last int64) (ids []string) {
	for _, call := range calls {
		if j.UndoesUpTo(call.Tool, call.Args, last) {
			ids = append(ids, call.ID)
		}
	}
	return ids
}

// operatorSources are the sources through which a person may send a decision again.
var operatorSources = []string{"cli", "console", "http", "go"}

// isNewStep reports whether such a workflow has left the lost history behind in c's step. The evidence is a call that it
// has performed since the restore without a mark, which takes an operator's retry unless it is unattended.
func (e *Executor) isNewStep(ctx context.Context, c *claim, j *journal.Journal) (bool, error) {
	performed, err := sqlite.Column[string](ctx, e.store, "list the calls since the restore", `SELECT call_id
		FROM call INDEXED BY call_step
		WHERE run = ? AND step >= ? AND undone = 0 AND attempts > 0 AND replay_us = 0
			AND next_us >= (SELECT restored_us FROM meta WHERE id = 1)`,
		c.run, j.FirstStep())
	if err != nil {
		return false, err
	}

	// The lost history may have been cancelled at any point, so no retry says that it has not compensated.
	if !e.isUnattended(c.agent) {
		return !j.Stopped() && j.FollowsFrom(performed), nil
	}

	// Nobody will retry a call here. What devices send counts as new, and a workflow that has acted must be able to undo.
	resent := c.input != nil && slices.Contains(operatorSources, c.input.Source) && c.restore.IsRecent(c.input.dueUS)
	return len(performed) > 0 || !j.Stopped() && !resent, nil
}
