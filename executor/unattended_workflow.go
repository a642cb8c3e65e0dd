package executor

import (
	"postrider/agent"
)

// A workflow cannot continue without a step, because it would wait forever for the result or timer that the step was to
// consume. So the node retries the steps of an unattended workflow without limit. The SDK sees the attempt and the last
// error, and decides when to give up the code and perform the undo list.

// IsWorkflow reports whether an agent has the method Workflow() bool, and that returns true.
func (e *Executor) IsWorkflow(name string) bool {
	a, ok := e.agents[name].(interface{ Workflow() bool })
	return ok && a.Workflow()
}

// continueWorkflow is continueUnattended for a workflow.
func (e *Executor) continueWorkflow(c *claim, stepErr error, code agent.Code, f failure) failure {
	switch {
	case code == agent.Busy, code == agent.Terminal && c.input != nil && !c.cancelled:
		return e.continueUnattended(c, stepErr, code, f)
	case code == agent.Broken, code == agent.Pause:
		return e.continueUnattended(c, stepErr, agent.Broken, f)
	}

	delay := min(retryDelay(e.o.BackoffMin, e.o.BackoffMax, c.attempt), maxBrokenDelay)
	f.unattended, f.status, f.wakeUS = true, "waiting", e.store.SteadyUS()+delay.Microseconds()
	if c.attempt >= int64(e.o.MaxAttempts) {
		f.cause = causeOf(c, stepErr)
	}
	return f
}
