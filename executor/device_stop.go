package executor

import (
	"context"
	"slices"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// stop returns the inbox.Stop that the step takes, or the zero value.
func (c *claim) stop() inbox.Stop {
	if !c.cancelled {
		return inbox.Stop{}
	}
	return inbox.ParseStop(c.input.Data)
}

// withoutExpiry makes the command of a device's last step outlast an outage. The SDK lets each command expire, because it
// expects to repeat it.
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

// abortStopped ends a run after the step of a forced Stop. Unlike other forced cancellations, it cancels no call, because
// that is the command.
func abortStopped(ctx context.Context, tx *sqlite.Tx, c *claim) error {
	_, err := inbox.AbortRun(ctx, tx, c.run, c.head.Branch, c.step+1, c.stop().Reason)
	return err
}
