package executor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/retry"
)

// Dry is the result of DryStep.
type Dry struct {
	Took                       time.Duration
	Events, Commands, Messages int
	Said                       string // the agent's message if it returned an *agent.Error; otherwise ""
}

// DryStep invokes an agent for the first step of a run that does not exist, with the default input of `postrider send`.
// It validates the effects as for any step, except that commands may name unknown agents, and then discards them. The
// agent's own side effects do happen.
func DryStep(
	ctx context.Context, a agent.Agent, name string, topics record.Topics, limit time.Duration,
) (_ *Dry, err error) {
	defer retry.Recover(&err)

	now := time.Now().UTC()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no reply within %s", limit))
	defer cancel()

	c := &claim{
		tenant:  "default",
		name:    "doctor-" + ulid.Make().String(),
		agent:   name,
		branch:  ulid.Make().String(),
		step:    1,
		attempt: 1,
	}

	effects, err := a.Step(ctx, agent.Step{
		Tenant:   c.tenant,
		Run:      c.name,
		Branch:   c.branch,
		Agent:    name,
		Number:   1,
		Attempt:  1,
		Now:      now,
		Deadline: now.Add(limit),
		State:    json.RawMessage("null"),
		Input: &agent.Input{
			ID:     ulid.Make().String(),
			Type:   "message",
			Data:   json.RawMessage("null"),
			At:     now,
			Source: "cli",
		},
	})
	out := &Dry{
		Took:     time.Since(now),
		Events:   len(effects.Events),
		Commands: len(effects.Commands),
		Messages: len(effects.Messages),
	}

	if agentErr, ok := errors.AsType[*agent.Error](err); ok {
		out.Said = cmp.Or(agentErr.Message, string(agentErr.Code))
		return out, nil
	}
	if err != nil {
		return out, err
	}
	if ctx.Err() != nil {
		return out, context.Cause(ctx)
	}

	pl := planner{
		node:       "doctor",
		topics:     topics,
		maxRecord:  record.MaxStepBytes,
		hosted:     func(string) bool { return true },
		unattended: func(string) bool { return false },
	}
	_, err = pl.plan(c, effects, now.UnixMicro(), now.UnixMicro())
	return out, err
}
