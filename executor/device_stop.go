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

// planStop says what must follow the step of a Stop in the same transaction.
func planStop(c *claim, e agent.Effects, p *stepPlan) {
	stop := c.stop()
	if stop.Kind == "" || p.endsRun() {
		return
	}

	p.resends = c.input.Type == agent.TypeCancel && len(e.Messages)+len(e.Calls) == 0
	p.aborts = !p.resends && stop.Kind == inbox.StopForce
}

// continueStop follows the commit of a step whose plan resends or aborts. Unlike other forced cancellations, it cancels
// no call, because that is the command.
func continueStop(ctx context.Context, tx *sqlite.Tx, c *claim, p *stepPlan) error {
	if p.resends {
		return c.stop().Resend(ctx, tx, c.run, inbox.Arrival{Tenant: c.tenant, Run: c.name, Agent: c.agent})
	}

	_, err := inbox.AbortRun(ctx, tx, c.run, c.head.Branch, c.step+1, c.stop().Reason)
	return err
}
