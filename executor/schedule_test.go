package executor

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

// bounded is an agent with a limited number of concurrent steps.
type bounded struct {
	agent.Func
	slots int
}

func (b bounded) Traits() trait.Set { return trait.Set{Slots: b.slots} }

// A hanging agent with more runs than there are workers leaves capacity for the other agents.
func TestHangingAgentDoesNotStarveOthers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		host func(agent.Func) agent.Agent
		want int64 // runs in flight for the hanging agent
	}{
		"unbounded": {func(f agent.Func) agent.Agent { return f }, 6}, // of 8 workers, one is reserved for each other agent
		"bounded":   {func(f agent.Func) agent.Agent { return bounded{f, 2} }, 2},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var inFlight atomic.Int64
			release := make(chan struct{})
			hang := agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				inFlight.Add(1)
				select {
				case <-release:
				case <-ctx.Done():
				}
				return agent.Effects{}, nil
			})
			quick := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, nil })
			n := newNode(t, map[string]agent.Agent{"hang": c.host(hang), "quick": quick, "idle": quick}, Options{Workers: 8})
			for i := range 40 {
				n.Send("hang", fmt.Sprintf("h%d", i), "", "{}")
			}
			n.start(t)
			testkit.Eventually(t, "the agent hangs", func() bool { return inFlight.Load() == c.want })
			for i := range 20 {
				n.Send("quick", fmt.Sprintf("q%d", i), "", "{}")
			}
			testkit.Eventually(t, "the other agent's runs finish their steps", func() bool {
				return n.Value("SELECT count(*) FROM run WHERE agent = 'quick' AND status = 'idle'") == "20"
			})
			if got := inFlight.Load(); got != c.want {
				t.Errorf("%d runs of the hanging agent are in flight, want %d", got, c.want)
			}
			close(release)
			testkit.Eventually(t, "all runs are idle", func() bool { return n.Value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0" })
		})
	}
}

// After the wall clock is set back, steady time is ahead of it. Due inputs are still processed, and retry delays use steady
// time.
func TestStepsContinueAfterTheClockIsSetBack(t *testing.T) {
	t.Parallel()
	var failed atomic.Bool
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if !failed.Swap(true) {
			return agent.Effects{}, fmt.Errorf("once")
		}
		return agent.Effects{}, nil
	}), Options{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond})
	n.Exec("UPDATE meta SET clock_us = clock_us + 3600000000")
	n.Send("a", "r", "1", "{}")
	n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "later", Type: "t", Data: []byte("{}"), In: time.Millisecond}))
	n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "much-later", Type: "t", Data: []byte("{}"), In: time.Hour}))
	n.start(t)
	testkit.Eventually(t, "both steps are taken", func() bool { return n.Show("r").Step == 1 && n.Show("later").Step == 1 })
	if d := n.Show("much-later"); d.Status != "waiting" {
		t.Errorf("the run whose input is due in an hour is %s, want waiting", d.Status)
	}
}

// An agent that calls runtime.Goexit stops neither the process nor its run.
func TestGoexitInAnAgentReleasesItsRun(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	n := newNode(t, singleAgent(func(context.Context, agent.Step) (agent.Effects, error) {
		if calls.Add(1) == 1 {
			runtime.Goexit()
		}
		return agent.Effects{}, nil
	}), Options{})
	n.Send("a", "r", "1", "{}")
	n.start(t)
	testkit.Eventually(t, "the step is retried", func() bool { return n.Show("r").Step == 1 })
}

// A command that a run's final step sends to its own run cannot be delivered.
func TestFinalStepsCommandToItsOwnRunIsADeadLetter(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{})
	n.Send("a", "r", "1", `{"commands": [{"type": "t", "id": "c", "data": {}}], "next": "done"}`)
	n.settle()
	d := n.Show("r")
	if d.Status != "done" || d.Pending != 0 || d.Step != 1 {
		t.Errorf("%+v", d.RunInfo)
	}
	n.WantValue("SELECT group_concat(reason) FROM inbox WHERE outcome = 'dead'",
		"the run ended with the step that sent it")
}

func TestExpiredCommandIsDeadLetteredAndItsRunContinues(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{})
	n.Send("a", "r", "1", `{"commands": [{"type": "late", "expires_in": "1us", "in": "2ms", "data": {}}, {"type": "kept", "expires_in": "1h", "in": "3ms", "data": {}}]}`)
	n.settle()
	testkit.Eventually(t, "the unexpired command is consumed", func() bool { n.settle(); return n.Show("r").Step == 2 })
	n.WantValue("SELECT group_concat(type || ': ' || reason) FROM inbox WHERE outcome = 'dead'",
		"late: expired before its step")
}

// A fast agent with one slot has several runs in flight, so that their steps share commits, but it is invoked for one step
// at a time. When it hangs, the runs that wait for the slot release their workers without counting an attempt.
func TestClaimedRunsWaitOnlyForAFastAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		answer := make(chan struct{})
		n := newNode(t, map[string]agent.Agent{"other": agent.Func(scripted), "a": bounded{func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			defer asked.Add(-1)
			if asked.Add(1) > 1 || s.Attempt > 1 {
				t.Errorf("got attempt %d with %d steps at once, want 1 and 1", s.Attempt, asked.Load())
			}
			select {
			case <-answer:
			case <-ctx.Done():
			}
			return agent.Effects{}, nil
		}, 1}}, Options{Workers: 8})
		are := func(status, want string) {
			t.Helper()
			synctest.Wait()
			if got := n.Value("SELECT count(*) FROM run WHERE status = '" + status + "'"); got != want {
				t.Errorf("%s runs are %s, want %s", got, status, want)
			}
		}
		for i := range 10 {
			n.Send("a", fmt.Sprint("r", i), "", "{}")
		}
		n.start(t)
		are("running", "1")
		answer <- struct{}{}
		are("running", "4") // its share of the workers
		<-time.After(2 * maxSlotWait)
		are("running", "1")
		if got := n.Value("SELECT count(*) FROM run a, run b WHERE a.id < b.id AND a.wake_us > b.wake_us"); got != "0" {
			t.Errorf("%s pairs of runs changed order in the queue after releasing their workers, want 0", got)
		}
		close(answer)
		<-time.After(time.Second)
		are("idle", "10")
	})
}
