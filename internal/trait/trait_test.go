package trait_test

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/internal/trait"
)

// users has every optional method that the manual describes.
type users struct {
	agent.Func
	prometheus.Collector

	declares bool
}

func (u *users) Pure() bool                 { return u.declares }
func (u *users) Unattended() bool           { return u.declares }
func (*users) Reload(context.Context) error { return nil }
func (*users) Close(context.Context) error  { return nil }

type ours struct{ agent.Func }

func (*ours) Traits() trait.Set {
	return trait.Set{Kind: "exec", Pure: true, Unattended: true, Workflow: true, Slots: 3}
}

type wrapper struct{ agent.Agent }

func (w wrapper) Traits() trait.Set { return trait.Of(w.Agent) }

type impure struct{ *ours }

func (impure) Pure() bool { return false }

func TestPlainAgentHasOnlyAKind(t *testing.T) {
	for _, a := range []agent.Agent{nil, agent.Func(nil)} {
		if s := trait.Of(a); s.Kind != "go" || s.Pure || s.Unattended || s.Closer != nil {
			t.Errorf("%T has %+v", a, s)
		}
	}
}

func TestDocumentedMethodsCountAlsoBehindAWrapper(t *testing.T) {
	u := &users{}
	for _, a := range []agent.Agent{u, wrapper{u}} {
		for _, u.declares = range []bool{true, false} { // as a reload would change it
			s := trait.Of(a)
			if s.Pure != u.declares || s.Unattended != u.declares {
				t.Errorf("%T declares %t, but has %+v", a, u.declares, s)
			}
			if s.Reloader != u || s.Closer != u || s.Collector != u {
				t.Errorf("%T lacks a capability: %+v", a, s)
			}
		}
	}
}

func TestDocumentedMethodOverridesAnEmbeddedAgent(t *testing.T) {
	s := trait.Of(impure{&ours{}})
	if s.Pure {
		t.Error("the agent is pure")
	}
	if s.Kind != "exec" || !s.Unattended || !s.Workflow || s.Slots != 3 {
		t.Errorf("the other traits have changed: %+v", s)
	}
}

func TestOfAllocatesNothing(t *testing.T) {
	for _, a := range []agent.Agent{&users{}, &ours{}, wrapper{&users{}}} {
		if n := testing.AllocsPerRun(100, func() { _ = trait.Of(a) }); n != 0 {
			t.Errorf("%T: %v allocations", a, n)
		}
	}
}
