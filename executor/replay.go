package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/replay"
	"postrider/internal/sqlite"
)

// Replay implements the command postrider replay. It only reads the store. It returns ErrNotFound if o names a run that
// does not exist.
func Replay(ctx context.Context, store *sqlite.Store, o replay.Options) (*replay.Report, error) {
	report, err := replay.Run(ctx, store, replayRules{}, o)
	if errors.Is(err, replay.ErrNoRun) {
		err = fmt.Errorf("%w: tenant %s has no run %s", ErrNotFound, o.Tenant, o.Run)
	}
	return report, err
}

// UnfinishedRuns returns the reader with which a node checks the code of its apps.
func UnfinishedRuns(store *sqlite.Store) *replay.Runs { return replay.NewRuns(store, replayRules{}) }

// replayRules implements replay.Executor with the code of real steps.
type replayRules struct{}

func (replayRules) State(ctx context.Context, tx *sqlite.Snapshot, checkpoint int64) ([]byte, error) {
	state, _, err := history.ReadState(ctx, tx, checkpoint)
	return state, history.Intact(state, err)
}

func (replayRules) Input(ctx context.Context, tx *sqlite.Snapshot, row int64) (*agent.Input, error) {
	var in claimedInput
	err := tx.QueryRowContext(ctx, `SELECT input_id, type, data, source, arrived_us, COALESCE(attributes, ''),
			`+originColumns+`
		FROM inbox
		WHERE id = ?`,
		row).Scan(&in.ID, &in.Type, (*[]byte)(&in.Data), &in.Source, &in.atUS, &in.attributes,
		&in.Origin.Admin, &in.Origin.Operator, &in.Origin.Void)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, fmt.Errorf("%w: input %d is missing", sqlite.ErrDamaged, row)
	}
	if err != nil {
		return nil, err
	}

	input, err := in.forAgent()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", sqlite.ErrDamaged, err)
	}
	return input, nil
}

func (replayRules) Resolve(node string, s agent.Step, e agent.Effects) (agent.Effects, error) {
	if s.Cancelled && s.Input != nil && inbox.OldStop(s.Input.Data) != "" {
		e = withoutExpiry(e)
	}

	// The node's agents, topic root and limits may have changed since the step, so nothing is rejected because of them. An
	// effect that they would reject differs from the recorded one anyway.
	pl := planner{
		node: node, topics: record.Topics{Root: "#"}, maxRecord: record.MaxStepBytes, hosted: func(string) bool { return true },
	}
	c := &claim{tenant: s.Tenant, name: s.Run, agent: s.Agent, branch: s.Branch, step: s.Number}
	plan, err := pl.plan(c, e, s.Now.UnixMicro(), s.Now.UnixMicro())
	if err != nil {
		return e, err
	}

	e.Next = plan.next
	e.Calls = nil
	for _, call := range plan.calls {
		e.Calls = append(e.Calls, call.Call)
	}

	e.Commands = slices.Clone(e.Commands)
	for i := range e.Commands {
		cmd := &e.Commands[i]
		var to string
		if cmd.Agent, to, cmd.Run, err = pl.commandTarget(c, cmd); err != nil {
			return e, err
		}
		if to != "" && to != node {
			cmd.Agent += "@" + to
		}
	}
	return e, nil
}

// withoutExpiry returns what 0.6.0 has recorded for the last step of a device's run that an operator had stopped.
func withoutExpiry(e agent.Effects) agent.Effects {
	e.Messages = slices.Clone(e.Messages)
	e.Calls = slices.Clone(e.Calls)
	for i := range e.Messages {
		e.Messages[i].ExpiresIn = 0
	}
	for i := range e.Calls {
		e.Calls[i].ExpiresIn = 0
	}
	return e
}
