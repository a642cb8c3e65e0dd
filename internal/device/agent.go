package device

import (
	"cmp"
	"context"
	"fmt"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/trait"
)

// Agent runs the rules for a group of devices, with one run for each.
type Agent struct {
	group   *Group
	devices setup.Devices
}

// NewAgent returns the agent of a group that has passed Check.
func NewAgent(g *Group) *Agent {
	a := &Agent{group: g, devices: setup.Devices{Runs: []string{}, Hosted: true}}
	g.failures = &failureLog{}
	for _, name := range g.Devices {
		a.devices.Runs = append(a.devices.Runs, g.RunOf(name))
	}
	if g.Rest != nil {
		a.devices.Rest = jsonOf(g.Rest)
	}
	return a
}

// Undeclared returns the agent that remains when the whole declaration is removed. It only sends held devices to rest.
func (a *Agent) Undeclared() *Agent {
	g := *a.group
	g.Devices = nil
	g.Notified = nil // that agent may be gone too
	return NewAgent(&g)
}

var allResults = []string{"*"}

// Traits is for trait.Of.
func (a *Agent) Traits() trait.Set {
	return trait.Set{Pure: true, Unattended: true, Strict: true, Results: allResults, Devices: &a.devices}
}

// Step implements agent.Agent. A step without input is the check of a replay, and only reads the state.
func (a *Agent) Step(ctx context.Context, request agent.Step) (agent.Effects, error) {
	state, err := ParseState(request.State)
	if err != nil {
		return agent.Effects{}, &agent.Error{Code: agent.Broken, Message: "the stored state is not that of a device", Detail: err.Error()}
	}
	if request.Input == nil {
		return agent.Effects{}, nil
	}

	s := newStep(ctx, a.group, state, request)
	err = s.take()
	if ctx.Err() != nil { // an interrupted function has not failed
		return agent.Effects{}, context.Cause(ctx)
	}
	if err != nil {
		return agent.Effects{}, err
	}

	s.out.State = jsonOf(state)
	s.out.Cancellable = true
	return s.out, nil
}

func (s *step) take() error {
	isKnown := s.declared || !s.SentAt.IsZero() || len(s.allHolds()) > 0
	if s.request.Tenant != record.DefaultTenant || !isKnown {
		return refusal(fmt.Sprintf("no such device; the runs are %s in the tenant default", s.group.RunOf("NAME")),
			cmp.Or(s.request.OriginalName, s.request.Run)+" is not a declared device")
	}

	s.CutOff = s.CutOff && s.group.CutOff // an edit may have changed the option
	s.settle()
	if err := s.dispatch(s.request.Input); err != nil {
		return err
	}
	s.expire(s.now)
	s.update(s.decide())

	if s.ByHand != nil {
		s.tookEffect(s.ByHand.Value)
	} else if !s.ConfirmedAt.IsZero() {
		s.tookEffect(s.Wanted)
	}
	s.announceConfirmations()
	return nil
}
