package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"postrider/agent"
	"postrider/internal/sqlite"
)

// busyStep is a step with everything in it: state, events, a message, a remote and three local commands (to a new run, to
// itself, and one that the receiver cannot take), a cancelled timer, and its end.
const busyStep = `{"state": {"x": 1}, "events": [{"type": "e1"}, {"type": "e2", "data": [1]}],
	"messages": [{"topic": "lamp/set", "text": "ON"}],
	"commands": [{"agent": "a@n2", "run": "far", "type": "t", "id": "far"}, {"run": "new", "type": "t", "data": {}, "id": "c1"},
		{"type": "t", "data": {}}, {"run": "over", "type": "t", "data": {}}],
	"cancel": ["timer"]}`

// prepare brings a node to where busyStep is the next step of run r.
func prepare(n *node) {
	n.send("a", "over", "end", `{"next": "done"}`)
	n.send("a", "r", "first", `{"commands": [{"type": "t", "in": "1h", "id": "timer", "data": {}}], "events": [{"type": "e0"}]}`)
	n.settle()
	n.send("a", "r", "busy", busyStep)
	n.send("a", "r", "last", `{"events": [{"type": "e3"}]}`)
}

// inHand takes the next step of run r in hand.
func (n *node) inHand(t tester) *claim {
	t.Helper()
	var c *claim
	n.write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		var id int64
		if err := tx.Get(ctx, "SELECT id FROM run WHERE name = 'r'", nil, &id); err != nil {
			return err
		}
		c, err = claimStep(ctx, tx, id, n.hosted, n.claimInfo())
		return err
	})
	if c == nil {
		t.Fatalf("run r has nothing to do")
	}
	if err := n.loadState(context.Background(), c); err != nil {
		t.Fatalf("%v", err)
	}
	return c
}

// plan is what the agent of a claim answers.
func (n *node) plan(c *claim) *stepPlan {
	n.t.Helper()
	step := agent.Step{Number: c.step, Attempt: c.attempt, State: c.state}
	if c.input != nil {
		step.Input = &c.input.Input
	}
	answer, err := n.agents[c.agent].Step(context.Background(), step)
	if err != nil {
		n.t.Fatalf("%v", err)
	}
	plan, err := planner{node: "n1", routes: n.o.Routes, maxRecord: n.o.MaxRecord, hosted: n.hosted}.plan(c, answer, 1, 1)
	if err == nil {
		plan.encoded, err = n.encode(context.Background(), c, plan.state)
	}
	if err != nil {
		n.t.Fatalf("%v", err)
	}
	return plan
}

// claimed takes the next step of run r in hand and plans what its agent answers.
func (n *node) claimed(t tester) (*claim, *stepPlan) {
	t.Helper()
	c := n.inHand(t)
	return c, n.plan(c)
}

// paused has run r paused at its next step.
func (n *node) paused() *claim {
	n.t.Helper()
	c, _ := n.claimed(n.t)
	n.write(func(ctx context.Context, tx *sqlite.Tx) error {
		return failStep(ctx, tx, c, failure{reason: "x", status: "paused", attempts: 5})
	})
	return c
}

// rewindToOne takes run r back to step 1 with all that a rewind can do.
func rewindToOne(ctx context.Context, tx *sqlite.Tx) error {
	_, err := (&Rewinding{Tenant: "d", Run: "r", To: 1, AllInputs: true, Inject: &Input{Type: "t", Data: []byte("{}"), Source: "cli"}}).rewind(ctx, tx, true)
	return err
}

// A fault before any statement of a transaction leaves nothing of it behind, and the same transaction then goes through
// as if the fault had not been.
func TestFaultBetweenAnyTwoStatementsLeavesNothing(t *testing.T) {
	fault := errors.New("fault")
	for name, unit := range map[string]func(n *node) sqlite.Unit{
		"step": func(n *node) sqlite.Unit {
			c, plan := n.claimed(n.t)
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := commitStep(ctx, tx, c, plan, false, 10)
				return err
			}
		},
		"step that pauses": func(n *node) sqlite.Unit {
			c, plan := n.claimed(n.t)
			plan.next = agent.Continue
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := commitStep(ctx, tx, c, plan, false, 1)
				return err
			}
		},
		"failure, paused": func(n *node) sqlite.Unit {
			c, _ := n.claimed(n.t)
			return func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "x", status: "paused", attempts: 5})
			}
		},
		"failure, dead letter": func(n *node) sqlite.Unit {
			c, _ := n.claimed(n.t)
			return func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "x", status: "dead", attempts: 5})
			}
		},
		"first input of a run": func(n *node) sqlite.Unit {
			return func(ctx context.Context, tx *sqlite.Tx) error {
				err := deliverLocal(ctx, tx, arrival{tenant: "d", run: "fresh", agent: "a", id: "x", explicitID: true, typ: "t", source: "cli", data: []byte("{}")})
				return err
			}
		},
		"requeue": func(n *node) sqlite.Unit {
			c, _ := n.claimed(n.t)
			n.write(func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "x", status: "dead", attempts: 5})
			})
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := requeue(ctx, tx, "d", c.input.row, "test")
				return err
			}
		},
		"drop of the input in hand": func(n *node) sqlite.Unit {
			c, _ := n.claimed(n.t)
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := drop(ctx, tx, "d", c.input.row, "test")
				return err
			}
		},
		"drop of the input it is paused at": func(n *node) sqlite.Unit {
			c := n.paused()
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := drop(ctx, tx, "d", c.input.row, "test")
				return err
			}
		},
		"resume": func(n *node) sqlite.Unit {
			n.paused()
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := resume(ctx, tx, "d", "r", "test")
				return err
			}
		},
		"reopen": func(n *node) sqlite.Unit {
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, err := reopen(ctx, tx, "d", "over", "test")
				return err
			}
		},
		"removal": func(n *node) sqlite.Unit {
			n.settle()
			n.shipped(1000, nil)
			return func(ctx context.Context, tx *sqlite.Tx) error {
				_, _, err := removeRun(ctx, tx, "d", "over", "test")
				return err
			}
		},
		"rewind": func(n *node) sqlite.Unit {
			n.settle()
			return rewindToOne
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := newNode(t, one(scripted), quick)
			prepare(want)
			want.write(unit(want))
			if !t.Run("then goes on", func(t *testing.T) { want.t = t; want.settle() }) {
				return
			}

			n := newNode(t, one(scripted), quick)
			prepare(n)
			u := unit(n)
			before := dump(t, n.store, false)
			for k := 1; ; k += every {
				i := 0
				n.before = func(string) error {
					if i++; i == k {
						return fault
					}
					return nil
				}
				err := n.store.Write(t.Context(), u)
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
			mustEqual(t, "in the end", dump(t, n.store, true), dump(t, want.store, true))
		})
	}
}

// killedUnit is the child process of the tests below: it takes the step in hand, or rewinds, or removes what is old, and dies before the k-th
// statement.
func killedUnit(path string) {
	at, err := strconv.Atoi(os.Getenv("POSTRIDER_TEST_KILL_AT"))
	if err != nil {
		panic(err)
	}
	armed, i := false, 0
	store, err := sqlite.Open(context.Background(), path, sqlite.NodeSchema("n1", path), sqlite.Options{BeforeStatement: func(string) error {
		if i++; armed && i == at {
			if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
				panic(err)
			}
			select {}
		}
		return nil
	}})
	if err != nil {
		panic(err)
	}
	n := &node{Executor: New(store, "n1", one(scripted), quick), t: failNow{}}
	unit := rewindToOne
	if os.Getenv("POSTRIDER_TEST_KILL_WHAT") == "step" {
		c, plan := n.claimed(n.t)
		unit = func(ctx context.Context, tx *sqlite.Tx) error {
			_, err := commitStep(ctx, tx, c, plan, false, 10)
			return err
		}
	}
	armed, i = true, 0
	if os.Getenv("POSTRIDER_TEST_KILL_WHAT") == "retention" {
		n.o.KeepShipped, n.o.KeepSteps = day, 2
		n.tidied()
	} else {
		n.write(unit)
	}
	if err := store.Close(); err != nil {
		panic(err)
	}
	os.Exit(0) // there are fewer statements
}

// killAtEach has a child process do what on a copy of the node's database, once for each statement that it is killed before,
// and hands over what is left of it.
func killAtEach(t *testing.T, template *node, what string, look func(n *node, when string)) {
	t.Helper()
	if err := template.store.Close(); err != nil { // which folds the WAL into the file
		t.Fatal(err)
	}
	for k := 1; ; k += every {
		n := &node{t: t, path: filepath.Join(t.TempDir(), "node.db")}
		template.copyTo(t, n.path)
		child := exec.CommandContext(t.Context(), os.Args[0])
		child.Env = append(os.Environ(), "POSTRIDER_TEST_KILL="+n.path, "POSTRIDER_TEST_KILL_AT="+strconv.Itoa(k), "POSTRIDER_TEST_KILL_WHAT="+what)
		out, err := child.CombinedOutput()
		if err == nil {
			if k < 10 {
				t.Fatalf("only %d statements", k-1)
			}
			t.Logf("%d statements", k-1)
			return
		}
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			t.Fatalf("child: %v\n%s", err, out)
		}
		look(n, fmt.Sprintf("killed at statement %d", k))
	}
}

type failNow struct{}

func (failNow) Helper()                           {}
func (failNow) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (failNow) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// A process killed before any statement of a step's transaction has not taken the step; the next one takes it, and the
// run ends as if nothing had been.
func TestKillBetweenAnyTwoStatementsLeavesNothing(t *testing.T) {
	want := newNode(t, one(scripted), quick)
	prepare(want)
	want.claimed(t)
	inFlight := dump(t, want.store, true)
	if err := want.recoverClaims(t.Context()); err != nil {
		t.Fatal(err)
	}
	want.settle()
	end := dump(t, want.store, true)

	template := newNode(t, one(scripted), quick)
	prepare(template)
	killAtEach(t, template, "step", func(n *node, when string) {
		store := openStore(t, n.path, nil)
		mustEqual(t, when, dump(t, store, true), inFlight)
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		n.open(t, one(scripted), quick)
		n.settle()
		mustEqual(t, "in the end, "+when, dump(t, n.store, true), end)
		if err := n.store.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// The same of a rewind, by a process that is none of the node's.
func TestKillBetweenAnyTwoStatementsOfARewindLeavesNothing(t *testing.T) {
	template := tangle(t)
	before := dump(t, template.store, false)
	killAtEach(t, template, "rewind", func(n *node, when string) {
		store := openStore(t, n.path, nil)
		mustEqual(t, when, dump(t, store, false), before)
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	})
}
