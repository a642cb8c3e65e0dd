package executor

import (
	"slices"

	"postrider/internal/setup"
	"postrider/internal/trait"
)

// traits is the part of an agent's trait.Set that decides an attempt's plan, its failure and its commit, with what the options
// add. A reload can change the traits at any time, and an app also reloads within Step. So an attempt reads them when its
// agent has returned. A claim keeps none, because it may be made long before its step.
type traits struct {
	pure, unattended, workflow, strict, soundStates bool

	confirmer trait.Confirmer
}

func (e *Executor) traitsOf(name string) traits {
	declared := e.declaredBy(name)
	return traits{
		pure:       declared.Pure || slices.Contains(e.o.Pure, name),
		unattended: declared.Unattended || slices.Contains(e.o.Unattended, name),
		workflow:   declared.Workflow,
		strict:     declared.Strict,
		confirmer:  declared.Confirmer,

		soundStates: declared.SoundStates,
	}
}

// declaredBy returns the traits of an agent without those that the options add. An agent that is not hosted has none.
func (e *Executor) declaredBy(name string) trait.Set { return trait.Of(e.agents[name]) }

func (e *Executor) isPure(name string) bool { return e.traitsOf(name).pure }

func (e *Executor) isUnattended(name string) bool { return e.traitsOf(name).unattended }

// devicesOf returns what an agent of app.devices has declared, or nil for any other agent.
func (e *Executor) devicesOf(name string) *setup.Devices { return e.declaredBy(name).Devices }

// IsWorkflow reports whether an agent is a hosted workflow.
func (e *Executor) IsWorkflow(name string) bool { return e.declaredBy(name).Workflow }
