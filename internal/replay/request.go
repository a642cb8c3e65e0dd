package replay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/retry"
)

// failure is an error of the new code.
type failure struct {
	message, detail string
	fault           bool // a crash or a timeout, and not an answer
}

// detailedError is the error of a crashed process, with the end of its stderr.
type detailedError interface {
	error
	ErrorDetail() string
}

// send sends a request, and returns the effects or the failure. err is set if the code cannot be reached.
func send(ctx context.Context, s agent.Step, a agent.Agent) (_ agent.Effects, _ *failure, err error) {
	e, stepErr := invoke(ctx, a, s)
	if ctx.Err() != nil {
		return e, nil, context.Cause(ctx)
	}
	if _, outage := errors.AsType[*agent.OutageError](stepErr); outage || stepErr == nil {
		return e, nil, stepErr
	}
	if said, answered := errors.AsType[*agent.Error](stepErr); answered {
		return e, &failure{message: cmp.Or(said.Message, string(said.Code)), detail: said.Detail}, nil
	}

	message := strings.TrimPrefix(stepErr.Error(), "agent "+s.Agent+", step "+s.ID()+": ")
	message, detail, _ := strings.Cut(message, "\n")
	if detailed, ok := errors.AsType[detailedError](stepErr); ok {
		detail = detailed.ErrorDetail()
	}
	return e, &failure{message, detail, true}, nil
}

// invoke calls the agent. The deadline is a real one, because the recorded deadline has passed.
func invoke(ctx context.Context, a agent.Agent, s agent.Step) (_ agent.Effects, err error) {
	defer retry.Recover(&err)

	s.State = bytes.Clone(s.State) // a Go agent may modify it
	s.Deadline = time.Now().Add(stepDeadline).UTC()
	ctx, cancel := context.WithDeadline(ctx, s.Deadline)
	defer cancel()
	return a.Step(ctx, s)
}
