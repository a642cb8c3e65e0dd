package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/runner"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func inputFor(run string) Input {
	return Input{Tenant: "d", Agent: "a", Run: run, Type: "t", Data: []byte("{}"), Source: "cli"}
}

// submitAndWait submits through the executor, and waits until the bubble is idle.
func (n *node) submitAndWait(t *testing.T, run string) {
	t.Helper()
	n.Must(n.Submit(t.Context(), inputFor(run)))
	synctest.Wait()
}

func (n *node) commits() int {
	count, _ := strconv.Atoi(n.Value("SELECT commit_seq FROM meta"))
	return count
}

func (n *node) mustHaveConsumed(t *testing.T, want string) {
	t.Helper()
	n.WantValue("SELECT count(consumed_step) || ' of ' || count(*) FROM inbox", want)
}

// gatedAgent counts its invocations, each of which waits for the gate to be closed.
func gatedAgent(gate <-chan struct{}, calls *atomic.Int64) map[string]agent.Agent {
	return singleAgent(func(ctx context.Context, _ agent.Step) (agent.Effects, error) {
		calls.Add(1)
		select {
		case <-gate:
		case <-ctx.Done():
		}
		return agent.Effects{}, nil
	})
}

func TestInputForAnIdleRunCostsTwoCommits(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]func(ctx context.Context, n *node) error{
		"Submit": func(ctx context.Context, n *node) error { _, err := n.Submit(ctx, inputFor("r")); return err },
		"SubmitBatch": func(ctx context.Context, n *node) error {
			_, err := n.SubmitBatch(ctx, []Input{inputFor("r")})
			return err
		},
		"Receive": func(ctx context.Context, n *node) error {
			_, err := n.Receive(ctx, []ingress.Inbound{mqttInput("a", "r", "", "{}")})
			return err
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), Options{})
			n.start(t)
			before := n.commits()
			for range 3 { // the first input also creates the run
				testkit.Must(t, store(t.Context(), n))
				synctest.Wait()
			}
			n.mustHaveConsumed(t, "3 of 3")
			if got := n.commits() - before; got != 6 {
				t.Errorf("3 inputs took %d commits, want 6", got)
			}
		})
	}
}

func TestResultOfACallCostsTwoCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (effects agent.Effects, _ error) {
			if s.Number == 1 {
				effects.Calls = []agent.Call{{Tool: "slow", Args: []byte("{}")}}
			}
			return effects, nil
		}), Options{})
		answer := make(chan json.RawMessage)
		slow := agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return <-answer, nil })
		calls := runner.New(n.store, agent.Tools{"slow": slow}, runner.Options{WriteOutcome: n.WriteOutcome})
		n.o.Calls = calls
		n.start(t)
		startCalls(t, calls)
		n.submitAndWait(t, "r")
		before := n.commits()
		answer <- nil
		synctest.Wait()
		n.mustHaveConsumed(t, "2 of 2")
		if got := n.commits() - before; got != 2 {
			t.Errorf("the result took %d commits, want 2", got)
		}
	})
}

func TestTickOfAScheduleCostsTwoCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		spec, err := schedule.Parse("@every 1s")
		testkit.Must(t, err)
		idle := func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, nil }
		n := newNode(t, singleAgent(idle), Options{Schedules: []Schedule{{Spec: spec, Agent: "a", Run: "r"}}})
		n.start(t)
		before := n.commits()
		<-time.After(3500 * time.Millisecond)
		n.mustHaveConsumed(t, "3 of 3")
		if got := n.commits() - before; got != 6 {
			t.Errorf("3 ticks took %d commits, want 6", got)
		}
	})
}

func TestEarlyClaimsKeepTheLimitOnWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		gate := make(chan struct{})
		n := newNode(t, gatedAgent(gate, &calls), Options{Workers: 2})
		n.start(t)
		n.Must(n.SubmitBatch(t.Context(), []Input{inputFor("r1"), inputFor("r1"), inputFor("r2"), inputFor("r3")}))
		synctest.Wait()
		if running := n.Value("SELECT group_concat(name) FROM run WHERE status = 'running'"); running != "r1,r2" || calls.Load() != 2 {
			t.Errorf("%q are running in %d invocations, want r1 and r2", running, calls.Load())
		}
		close(gate)
		synctest.Wait()
		n.mustHaveConsumed(t, "4 of 4")
	})
}

func TestInputWaitsForTheIsolatedRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		gate := make(chan struct{})
		agents := gatedAgent(gate, &calls)
		n := newNode(t, agents, Options{})
		n.Send("a", "interrupted", "", "{}")
		n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
			_, err := n.claimAs(ctx, tx, 1, claimInfo{boot: n.boot})
			return err
		})
		n.restart(t, agents, Options{})
		n.start(t)
		n.submitAndWait(t, "new")
		if calls.Load() != 1 {
			t.Errorf("%d steps started, want only the isolated retry", calls.Load())
		}
		close(gate)
		synctest.Wait()
		n.mustHaveConsumed(t, "2 of 2")
	})
}

func TestNoEarlyClaimOutsideRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), Options{})
		n.submitAndWait(t, "before")
		n.mustHaveConsumed(t, "0 of 1")
		n.start(t)()
		n.submitAndWait(t, "after")
		n.mustHaveConsumed(t, "1 of 2")
		if claims := n.Value("SELECT claim FROM run WHERE name = 'after'"); claims != "0" {
			t.Errorf("the run was claimed %s times after Run had returned", claims)
		}
	})
}

func TestNoEarlyClaimDuringAnOutageOfTheAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		n := newNode(t, singleAgent(func(context.Context, agent.Step) (agent.Effects, error) {
			calls.Add(1)
			return agent.Effects{}, &agent.OutageError{Err: errors.New("down"), RetryAfter: time.Minute}
		}), Options{})
		n.start(t)
		n.submitAndWait(t, "r1")
		n.submitAndWait(t, "r2")
		if calls.Load() != 1 {
			t.Errorf("the agent was invoked %d times, want 1", calls.Load())
		}
	})
}

func TestInputIsStoredWhenItsEarlyClaimFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), Options{})
		var failed atomic.Bool
		n.before = func(query string) error {
			if strings.HasPrefix(query, "UPDATE run SET status = 'running'") && !failed.Swap(true) {
				return errors.New("injected")
			}
			return nil
		}
		n.start(t)
		n.submitAndWait(t, "r")
		n.mustHaveConsumed(t, "1 of 1")
		if !failed.Load() {
			t.Error("no claim failed")
		}
	})
}

// A unit that fails makes the writer repeat the others of its group. The workers of the first pass must not stay reserved.
func TestEarlyClaimSurvivesARepeatedGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		gate, writer := make(chan struct{}), make(chan struct{})
		close(gate)
		n := newNode(t, gatedAgent(gate, &calls), Options{})
		n.start(t)
		before := n.commits()
		var writes sync.WaitGroup
		writes.Go(func() { n.Write(func(context.Context, *sqlite.Tx) error { <-writer; return nil }) })
		for i, agentName := range []string{"a", "a", "unknown"} {
			synctest.Wait()
			in := inputFor(fmt.Sprint("r", i))
			in.Agent = agentName
			writes.Go(func() {
				if _, err := n.Submit(t.Context(), in); (err == nil) != (agentName == "a") {
					t.Errorf("input for agent %s: %v", agentName, err)
				}
			})
		}
		synctest.Wait()
		close(writer)
		writes.Wait()
		synctest.Wait()
		n.mustHaveConsumed(t, "2 of 2")
		if commits := n.commits() - before; calls.Load() != 2 || len(n.active) != 0 || commits > 3 {
			t.Errorf("%d invocations, %d active workers and %d commits; want 2, 0 and at most 3", calls.Load(), len(n.active), commits)
		}
	})
}
