package executor

import (
	"slices"

	"postrider/agent"
	"postrider/internal/setup"
)

// traits is what the options and an agent itself declare about the agent. A reload can change that at any time, and an app
// also reloads within Step. So an attempt reads the traits when its agent has returned, and those decide its plan, its
// failure and its commit. A claim keeps none, because it may be made long before its step.
type traits struct{ pure, unattended, workflow, strict bool }

func (e *Executor) traitsOf(name string) traits {
	return traits{
		pure:       e.isPure(name),
		unattended: e.isUnattended(name),
		workflow:   e.IsWorkflow(name),
		strict:     e.isStrict(name),
	}
}

// isPure reports whether the options or the agent itself declare that its steps have no side effects of their own.
func (e *Executor) isPure(name string) bool {
	if slices.Contains(e.o.Pure, name) {
		return true
	}

	a, ok := e.agents[name].(interface{ Pure() bool })
	return ok && a.Pure()
}

func (e *Executor) isUnattended(name string) bool {
	a, ok := e.agents[name].(interface{ Unattended() bool })
	return ok && a.Unattended() || slices.Contains(e.o.Unattended, name)
}

// isStrict reports whether the agent belongs to a strict app. Its questions never wait for an operator to requeue them.
func (e *Executor) isStrict(name string) bool {
	a, ok := e.agents[name].(interface{ InStrictApp() bool })
	return ok && a.InStrictApp()
}

// devicesOf returns what an agent of app.devices has declared, or nil for any other agent.
func (e *Executor) devicesOf(name string) *setup.Devices {
	if a, ok := e.agents[name].(interface{ DescribeDevices() *setup.Devices }); ok {
		return a.DescribeDevices()
	}
	return nil
}

// IsWorkflow reports whether an agent has the method Workflow() bool, and that returns true.
func (e *Executor) IsWorkflow(name string) bool { return declaresWorkflow(e.agents[name]) }

func declaresWorkflow(a agent.Agent) bool {
	declarer, ok := a.(interface{ Workflow() bool })
	return ok && declarer.Workflow()
}
