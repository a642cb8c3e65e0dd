package executor

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// busyStep is a step with every kind of effect: state, events, a message, a remote command, a cancelled timer and three
// local commands (to a new run, to its own run, and to a run that rejects it).
const busyStep = `{"state": {"x": 1}, "events": [{"type": "e1"}, {"type": "e2", "data": [1]}],
	"messages": [{"topic": "lamp/set", "text": "ON"}],
	"commands": [{"agent": "a@n2", "run": "far", "type": "t", "id": "far"}, {"run": "new", "type": "t", "data": {}, "id": "c1"},
		{"type": "t", "data": {}}, {"run": "over", "type": "t", "data": {}}],
	"cancel": ["timer"]}`

// prepare sets up a node so that busyStep is the next step of run r.
func prepare(n *node) {
	n.Send("a", "over", "end", `{"next": "done"}`)
	n.Send("a", "r", "first", `{"commands": [{"type": "t", "in": "1h", "id": "timer", "data": {}}], "events": [{"type": "e0"}]}`)
	n.settle()
	n.Send("a", "r", "busy", busyStep)
	n.Send("a", "r", "last", `{"events": [{"type": "e3"}]}`)
}

// claimNext claims the next step of run r.
func (n *node) claimNext(t tester) *claim {
	t.Helper()
	c := n.claimWith("r", n.claimInfo())
	testkit.Must(t, n.loadState(context.Background(), c))
	return c
}

// plan invokes the agent for a claim and returns the plan of its effects.
func (n *node) plan(c *claim) *stepPlan {
	n.T.Helper()
	step := agent.Step{Number: c.step, Attempt: c.attempt, State: c.state}
	if c.input != nil {
		step.Input = &c.input.Input
	}
	answer, err := n.agents[c.agent].Step(context.Background(), step)
	testkit.Must(n.T, err)
	pl := planner{node: "n1", routes: n.o.Routes, maxRecord: n.o.MaxRecord, hosted: n.hosted, unattended: n.isUnattended}
	plan, err := pl.plan(c, answer, 1, 1)
	if err == nil {
		plan.encoded, err = n.encode(context.Background(), c, plan.state)
	}
	testkit.Must(n.T, err)
	return plan
}

func attemptWith(c *claim, plan *stepPlan) *attempt {
	return &attempt{claim: c, worker: &worker{pool: newPool(nil, 1, 1)}, begin: time.UnixMicro(c.startedUS), plan: plan}
}

// committing returns the unit that commits a step.
func (n *node) committing(c *claim, plan *stepPlan, yield bool) sqlite.Unit {
	return func(ctx context.Context, tx *sqlite.Tx) error {
		return errorOf(n.commitStep(ctx, tx, attemptWith(c, plan), yield))
	}
}

// claimAndPlan claims the next step of run r and plans its effects.
func (n *node) claimAndPlan(t tester) (*claim, *stepPlan) {
	t.Helper()
	c := n.claimNext(t)
	return c, n.plan(c)
}

// pauseAtNextStep pauses run r at its next step.
func (n *node) pauseAtNextStep() *claim {
	n.T.Helper()
	c, _ := n.claimAndPlan(n.T)
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return failStep(ctx, tx, c, failure{reason: "x", status: "paused", attempts: 5})
	})
	return c
}

// A fault before any statement rolls back the whole transaction. Repeating the transaction then gives the same result as
// without the fault.
func TestFaultBetweenAnyTwoStatementsLeavesNothing(t *testing.T) {
	t.Parallel()
	fault := errors.New("fault")
	for name, unit := range map[string]func(n *node) func() error{
		"step": func(n *node) func() error {
			c, plan := n.claimAndPlan(n.T)
			return n.transaction(n.committing(c, plan, false))
		},
		"step that pauses": func(n *node) func() error {
			c, plan := n.claimAndPlan(n.T)
			plan.next, n.o.MaxContinue = agent.Continue, 1
			return n.transaction(n.committing(c, plan, false))
		},
		"failure, paused": func(n *node) func() error {
			c, _ := n.claimAndPlan(n.T)
			return n.transaction(func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "x", status: "paused", attempts: 5})
			})
		},
		"failure, dead letter": func(n *node) func() error {
			c, _ := n.claimAndPlan(n.T)
			return n.transaction(func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "x", status: "dead", attempts: 5})
			})
		},
		"first input of a run": func(n *node) func() error {
			return n.transaction(func(ctx context.Context, tx *sqlite.Tx) error {
				err := inbox.DeliverLocal(ctx, tx, inbox.Arrival{Tenant: "d", Run: "fresh", Agent: "a", ID: "x", ExplicitID: true, Type: "t", Source: "cli", Data: []byte("{}")})
				return err
			})
		},
		"requeue": func(n *node) func() error {
			c, _ := n.claimAndPlan(n.T)
			n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "x", status: "dead", attempts: 5})
			})
			return func() error {
				return errorOf(admin.Requeue(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{c.input.row}}, "test"))
			}
		},
		"drop of the input in flight": func(n *node) func() error {
			c, _ := n.claimAndPlan(n.T)
			return func() error {
				return errorOf(admin.Drop(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{c.input.row}}, "test"))
			}
		},
		"drop of the input that paused a run": func(n *node) func() error {
			c := n.pauseAtNextStep()
			return func() error {
				return errorOf(admin.Drop(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{c.input.row}}, "test"))
			}
		},
		"resume": func(n *node) func() error {
			n.pauseAtNextStep()
			return func() error { return errorOf(admin.Resume(t.Context(), n.store, "d", "r", "test")) }
		},
		"reopen": func(n *node) func() error {
			return func() error { return errorOf(admin.Reopen(t.Context(), n.store, "d", "over", "test")) }
		},
		"removal": func(n *node) func() error {
			n.settle()
			n.AckPending(1000, nil)
			return func() error { return n.removeWithoutSweep("over") }
		},
		"rewind": func(n *node) func() error {
			n.settle()
			n.AckPending(0, nil) // takes the relay lease
			return n.rewindToOne
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := newNode(t, singleAgent(scripted), noBackoff)
			prepare(want)
			testkit.Must(t, unit(want)())
			if !t.Run("runs continue without a fault", func(t *testing.T) { want.T = t; want.settle() }) {
				return
			}

			n := newNode(t, singleAgent(scripted), noBackoff)
			prepare(n)
			u := unit(n)
			before := dump(t, n.store, false)
			for k := 1; ; k++ {
				i := 0
				n.before = func(string) error {
					if i++; i == k {
						return fault
					}
					return nil
				}
				err := u()
				n.before = nil
				if err == nil {
					if k < 4 {
						t.Fatalf("only %d statements", k-1)
					}
					t.Logf("%d statements", k-1)
					break
				}
				if !errors.Is(err, fault) {
					t.Fatalf("at statement %d: %v", k, err)
				}
				mustEqual(t, fmt.Sprintf("fault at statement %d", k), dump(t, n.store, false), before)
			}
			n.settle()
			mustEqual(t, "final state", dump(t, n.store, true), dump(t, want.store, true))
		})
	}
}

// rewindToOne rewinds run r to step 1 with every option. It holds the relay's lock, so pending records count as possibly sent.
func (n *node) rewindToOne() error {
	lock, err := outbox.New(n.store, "n1").Exclude("a relay")
	if err != nil {
		return err
	}
	_, err = admin.Rewinding{Tenant: "d", Run: "r", To: 1, AllInputs: true, Inject: &Input{Type: "t", Data: []byte("{}"), Source: "cli"}}.Do(context.Background(), n.store)
	return errors.Join(err, lock.Release())
}

// transaction returns a function that commits unit.
func (n *node) transaction(unit sqlite.Unit) func() error {
	return func() error { return n.store.Write(context.Background(), unit) }
}

// errorOf discards the result of a call.
func errorOf[T any](_ T, err error) error { return err }
