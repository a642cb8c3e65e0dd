package restored

import (
	"context"
	"slices"

	"postrider/agent"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// Step is a step whose agent has replied, and that is not yet committed.
type Step struct {
	Run, Branch, Number int64
	Mark                int64  // the restore mark of the step's cause
	State               []byte // the state before the step
	Effects             agent.Effects

	InputRow, InputDueUS int64 // 0 without an input
	InputSource          string

	Cancelled            bool // the input is the run's cancellation
	Grouped              bool // earlier steps of the run may be uncommitted too
	Unattended, Workflow bool

	// CommandsDevice is set if the step's call is a device's command that follows from no hold of the backup. That call is
	// safe to repeat.
	CommandsDevice bool
}

// Affects reports whether a step whose cause has this mark needs Decide.
func (r Restore) Affects(mark int64) bool { return r != Restore{} || mark != 0 }

// Decide returns the mark of a step, and the rules for its calls.
func (r Restore) Decide(ctx context.Context, store *sqlite.Store, s *Step) (mark int64, rules CallRules, err error) {
	mark = s.Mark
	rules.commandsDevice = s.CommandsDevice
	passesMark := len(s.Effects.Calls)+len(s.Effects.Commands) > 0 || s.Effects.Next == agent.Continue
	unmarkedAfterRestore := r != (Restore{}) && mark == 0
	if unmarkedAfterRestore && !s.Grouped && passesMark {
		if mark, rules.undos, err = r.decideUnmarked(ctx, store, s); err != nil {
			return 0, CallRules{}, err
		}
	}

	if mark != 0 && len(s.Effects.Calls) > 0 {
		rules.repeatsUpTo = r.repeatsUpTo(s)
	}
	return mark, rules, nil
}

// decideUnmarked handles a new input. That can repeat the lost history too, if it causes something that happens only once
// in a run: its cancellation, or any operation of a workflow. The answer comes from the run's branches, journal and calls,
// so it does not matter which command, parent or timeout has caused the step.
func (r Restore) decideUnmarked(ctx context.Context, store *sqlite.Store, s *Step) (int64, []string, error) {
	// A node stays restored for years. The workflows that begin in that time must not pay for parsing their journals.
	if start, ok := journal.StartOf(s.Effects.State); ok {
		mark, _, err := r.workflowMark(ctx, store, s.Run, s.Branch, start)
		if err != nil {
			return 0, nil, err
		}
		if mark == 0 {
			return 0, nil, nil
		}
	}

	j, _ := journal.Parse(s.Effects.State)
	if j.Restarts() { // the step has discarded the journal that it belongs to
		j, _ = journal.Parse(s.State)
	}
	if j.Empty() && !s.Cancelled {
		return 0, nil, nil
	}

	mark, f, err := r.workflowMark(ctx, store, s.Run, s.Branch, j.StartEntry())
	if err != nil {
		return mark, nil, err
	}
	if mark == 0 || j.Empty() {
		return mark, nil, nil
	}

	performed, err := sqlite.Column[string](ctx, store, "list the calls since the restore", `SELECT call_id
		FROM call INDEXED BY call_step
		WHERE run = ? AND step >= ? AND undone = 0 AND attempts > 0 AND replay_us = 0
			AND next_us >= (SELECT restored_us FROM meta WHERE id = 1)`,
		s.Run, j.FirstStep())
	if err != nil {
		return mark, nil, err
	}
	if !r.isNew(s, &j, performed) {
		return mark, nil, nil
	}
	return 0, backupUndos(s, &j, f.step), nil
}

// operatorSources are the sources through which a person may send a decision again.
var operatorSources = []string{"cli", "console", "http", "go"}

// isNew reports whether a restored workflow has left the lost history behind in a step. The evidence is a call that it
// has performed since the restore without a mark, which takes an operator's retry unless it is unattended.
func (r Restore) isNew(s *Step, j *journal.Journal, performed []string) bool {
	// The lost history may have been cancelled at any point, so no retry says that it has not compensated.
	if !s.Unattended {
		return !j.Compensates() && j.FollowsFrom(performed)
	}

	// Nobody will retry a call here. What devices send counts as new, and a workflow that has acted must be able to undo.
	resent := slices.Contains(operatorSources, s.InputSource) && s.InputDueUS < r.steadyUS+redoPeriod.Microseconds()
	return len(performed) > 0 || !j.Compensates() && !resent
}

// backupUndos returns the IDs of a step's calls that reverse an action of the backup, which had the steps up to last. The
// lost history may have reversed it too, whatever the workflow has done since. An undo that was registered before its
// action is not among them: that action may be new, and such an undo must be harmless anyway.
func backupUndos(s *Step, j *journal.Journal, last int64) (ids []string) {
	if !s.Workflow || !j.Compensates() {
		return nil
	}

	for _, call := range s.Effects.Calls {
		if j.UndoesUpTo(call.Tool, call.Args, last) {
			ids = append(ids, call.ID)
		}
	}
	return ids
}

// repeatsUpTo returns the last step whose uncertain calls a marked step may repeat, or 0. An undo may repeat only the
// workflow's own code, as the closing of a valve does. Equal items of the undo list are separate actions.
func (r Restore) repeatsUpTo(s *Step) int64 {
	if inBackup := s.InputRow != 0 && s.InputRow <= r.lastInput; inBackup || !s.Unattended {
		return 0
	}

	if j, _ := journal.Parse(s.Effects.State); j.Stopped() {
		return j.StoppedAt() - 1
	}
	return s.Number
}
