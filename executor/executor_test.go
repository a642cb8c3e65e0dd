package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestStepsOfOneRunAreStrictlyInOrder(t *testing.T) {
	t.Parallel()
	const runs, inputs = 100, 8
	var mu sync.Mutex
	inFlight := map[string]bool{}
	var now, most atomic.Int64
	together := make(chan struct{})
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		mu.Lock()
		if inFlight[s.Run] {
			t.Errorf("two steps of run %s at once", s.Run)
		}
		inFlight[s.Run] = true
		if k := now.Add(1); k > most.Load() {
			most.Store(k)
			if k == 64 {
				close(together)
			}
		}
		mu.Unlock()
		if s.Number == 1 {
			select { // wait until all workers are here
			case <-together:
			case <-time.After(testkit.Timeout):
				t.Error("timed out waiting for 64 runs to be in flight at once")
			}
		}
		now.Add(-1)
		mu.Lock()
		inFlight[s.Run] = false
		mu.Unlock()
		state := strings.Trim(string(s.State), `"`)
		if state == "null" {
			state = ""
		}
		return agent.Effects{State: []byte(`"` + state + s.Input.ID + `"`), Events: []agent.Event{{Type: "e"}}}, nil
	}), noBackoff)
	n.SendMany(runs*inputs, runs)
	n.start(t)
	testkit.Eventually(t, "all runs are idle", func() bool { return n.Value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0" })
	if most.Load() != 64 {
		t.Errorf("%d runs were in flight at once, want all 64 workers", most.Load())
	}
	for r := range runs {
		n.MustBe(fmt.Sprint("r", r), "idle", `"01234567"`)
	}
}

func TestNoRunStarvesWithMoreRunsThanWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, moreRunsThanWorkersStarveNobody)
}

func moreRunsThanWorkersStarveNobody(t *testing.T) {
	o := noBackoff
	o.Workers = 2
	steps := map[string]int{}
	var mu sync.Mutex
	var lead atomic.Int64
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		<-time.After(time.Millisecond) // simulated time, so that OS scheduling lets no worker get ahead
		mu.Lock()
		defer mu.Unlock()
		steps[s.Run]++
		least := steps[s.Run]
		for r := range 8 {
			least = min(least, steps[fmt.Sprint("r", r)])
		}
		lead.Store(max(lead.Load(), int64(steps[s.Run]-least)))
		e := agent.Effects{Next: agent.Continue} // the run always has more work
		if steps[s.Run] == 30 {
			e.Next = agent.Done
		}
		return e, nil
	}), o)
	for r := range 8 {
		n.Send("a", fmt.Sprint("r", r), "", "1")
	}
	n.start(t)
	testkit.Eventually(t, "all runs are done", func() bool { return n.Value("SELECT count(*) FROM run WHERE status = 'done'") == "8" })
	if lead.Load() > 15 {
		t.Errorf("a run was %d steps ahead of another", lead.Load())
	}
}

func TestInputOfAnotherProcessIsFoundByThePoll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), noBackoff)
		n.start(t)
		other := n.openSecondStore(t)
		if _, err := Submit(t.Context(), other, Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("{}")}); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the step commits", func() bool { return n.Show("r").Step == 1 })
	})
}

// In a synctest bubble, the grace period ends only when all goroutines are blocked, however slow the machine is.
func TestShutdownFinishesOrReleasesStepsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, shutdownEndsSteps)
}

func shutdownEndsSteps(t *testing.T) {
	o := noBackoff
	o.Grace = time.Second
	entered, release := make(chan string, 10), make(chan struct{})
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		entered <- s.Run
		if s.Run == "slow" {
			<-ctx.Done()
			return agent.Effects{}, ctx.Err()
		}
		<-release
		return scripted(ctx, s)
	}), o)
	n.Send("a", "slow", "x", "{}")
	n.Send("a", "quick", "x", "{}")
	n.Send("a", "quick", "y", "{}")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	testkit.Receive(t, "the first step starts", entered)
	testkit.Receive(t, "the second step starts", entered)
	cancel()
	testkit.Eventually(t, "Run begins to shut down", n.stopping.Load)
	close(release)
	if err := testkit.Receive(t, "Run returns", done); err != nil {
		t.Errorf("Run: %v", err)
	}
	if d := n.Show("quick"); d.Step != 1 || d.Status != "ready" || d.Pending != 1 {
		t.Errorf("got %+v, want the step in flight committed and no further step started", d.RunInfo)
	}
	if d := n.Show("slow"); d.Step != 0 || d.Status != "ready" || d.Attempts != 0 || d.LastError != "" {
		t.Errorf("got %+v, want the slow step released without a failed attempt", d.RunInfo)
	}
	if got := testutil.ToFloat64(n.m.steps.WithLabelValues("a", "stopped")); got != 1 {
		t.Errorf("%g steps are counted as stopped, want 1", got)
	}
	// The next process continues the work.
	n.restart(t, singleAgent(scripted), noBackoff)
	n.settle()
	n.MustBe("slow", "idle", "1")
	n.MustBe("quick", "idle", "2")
}

func TestNextProcessRetriesStepsInFlight(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	prepare(n)
	c, plan := n.claimAndPlan(t)
	n.restart(t, singleAgent(scripted), noBackoff) // without releasing the claim
	n.settle()
	n.MustBe("r", "idle", "")
	if got := strings.Join(n.StepInputs("r")[:3], " "); got != "first busy last" {
		t.Errorf("steps consumed %s, want first busy last", got)
	}
	// A late commit from the previous process changes nothing.
	before := dump(t, n.store, false)
	err := n.store.Write(t.Context(), n.committing(c, plan, false))
	if !errors.Is(err, history.ErrFenced) {
		t.Errorf("late step: %v, want ErrFenced", err)
	}
	for name, unit := range map[string]sqlite.Unit{
		"failure": func(ctx context.Context, tx *sqlite.Tx) error { return failStep(ctx, tx, c, failure{status: "paused"}) },
		"retry": func(ctx context.Context, tx *sqlite.Tx) error {
			return failStep(ctx, tx, c, failure{status: "waiting", wakeUS: 1})
		},
		"release": func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, c) },
	} {
		if err := n.store.Write(t.Context(), unit); !errors.Is(err, history.ErrFenced) {
			t.Errorf("late %s: %v, want ErrFenced", name, err)
		}
	}
	mustEqual(t, "after late results", dump(t, n.store, false), before)
}

func TestUnhostedRunWaitsForItsAgent(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	n.Send("b", "r", "x", "{}")
	n.Send("a", "other", "x", "{}")
	n.restart(t, singleAgent(scripted), noBackoff)
	n.settle()
	n.MustBe("r", "unhosted", "null")
	n.MustBe("other", "idle", "1")
	n.Send("b", "r", "y", "{}") // accepted, because the agent was hosted before
	n.settle()
	n.MustBe("r", "unhosted", "null")
	n.restart(t, map[string]agent.Agent{"b": agent.Func(scripted)}, noBackoff)
	n.settle()
	n.MustBe("r", "idle", "2")
}

// An input can end while its step is in flight. The step then commits nothing, and the run continues.
func TestStepWhoseInputIsGoneChangesNothing(t *testing.T) {
	t.Parallel()
	var n *node
	n = newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.ID == "x" {
			n.Exec("UPDATE inbox SET ended_us = 1, outcome = 'withdrawn' WHERE input_id = 'x'")
		}
		return scripted(ctx, s)
	}), noBackoff)
	n.Send("a", "r", "x", `{"events": [{"type": "late"}]}`)
	n.Send("a", "r", "y", `{}`)
	n.settle()
	n.MustBe("r", "idle", "1")
	if got := n.StepInputs("r"); len(got) != 1 || got[0] != "y" || len(n.Exported("r")) != 1 {
		t.Errorf("steps consumed %v and produced records %v, want only y and run.started", got, n.Exported("r"))
	}
}

// A temporary commit failure only delays the step.
func TestStepIsRetriedAfterAFailedCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64 // counts invocations, not statements, because a unit that fails in a group runs again
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			asked.Add(1)
			return scripted(ctx, s)
		}), noBackoff)
		n.before = func(q string) error {
			if strings.HasPrefix(q, "INSERT INTO checkpoint") && strings.Contains(q, "codec") && (asked.Load() == 1 || asked.Load() == 2) {
				return errors.New("disk is full")
			}
			return nil
		}
		n.Send("a", "r", "x", `{"events": [{"type": "e"}]}`)
		n.start(t)
		testkit.Eventually(t, "the step commits", func() bool { return n.Show("r").Status == "idle" })
		n.MustBe("r", "idle", "1")
		if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 e" {
			t.Errorf("records %s", got)
		}
		if got := testutil.ToFloat64(n.m.steps.WithLabelValues("a", "error")); got != 2 {
			t.Errorf("%g steps are counted as errors, want 2", got)
		}
	})
}

func TestExecutorMetricsAreWellFormedAndAccurate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewPedanticRegistry()
		o := noBackoff
		o.Metrics, o.MaxAttempts = reg, 2
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Type == "t" {
				return scripted(ctx, s)
			}
			return agent.Effects{}, errors.New("broken")
		}), o)
		reg.MustRegister(n.Executor)
		n.Send("a", "ok", "", `{"commands": [{"type": "t", "in": "1h"}]}`)
		n.Send("a", "bad", "", `{"commands": [{"type": "poison", "data": {}}, {"run": "ok", "type": "t", "id": "x", "data": {}}, {"run": "ok", "type": "t", "id": "x"}]}`)
		n.settle()
		problems, err := testutil.GatherAndLint(reg)
		testkit.Must(t, err)
		for _, p := range problems {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
		want := `
# HELP postrider_inbox_dead Dead letters in the inbox.
# TYPE postrider_inbox_dead gauge
postrider_inbox_dead 1
# HELP postrider_inbox_pending Pending inputs, including timers.
# TYPE postrider_inbox_pending gauge
postrider_inbox_pending 2
# HELP postrider_runs Runs by status.
# TYPE postrider_runs gauge
postrider_runs{status="done"} 0
postrider_runs{status="failed"} 0
postrider_runs{status="idle"} 0
postrider_runs{status="paused"} 1
postrider_runs{status="ready"} 0
postrider_runs{status="running"} 0
postrider_runs{status="unhosted"} 0
postrider_runs{status="waiting"} 1
# HELP postrider_steps_total Step attempts, by agent and outcome.
# TYPE postrider_steps_total counter
postrider_steps_total{agent="a",outcome="dead"} 0
postrider_steps_total{agent="a",outcome="error"} 0
postrider_steps_total{agent="a",outcome="fenced"} 0
postrider_steps_total{agent="a",outcome="ok"} 3
postrider_steps_total{agent="a",outcome="paused"} 1
postrider_steps_total{agent="a",outcome="stopped"} 0
postrider_steps_total{agent="a",outcome="waiting"} 1
`
		err = testutil.GatherAndCompare(reg, strings.NewReader(want), "postrider_inbox_dead", "postrider_inbox_pending", "postrider_runs", "postrider_steps_total")
		if err != nil {
			t.Error(err)
		}
	})
}

// An idle executor keeps scanning and is healthy. An executor that cannot read its database is not.
func TestHealthRequiresARecentScan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, nil, Options{})
		if n.Health() == nil {
			t.Error("Health returned nil before the executor started")
		}
		stop := n.start(t)
		<-time.After(5 * time.Minute) // simulated time
		if err := n.Health(); err != nil {
			t.Errorf("idle: %v", err)
		}
		testkit.Must(t, n.store.Reader().Close())
		<-time.After(stuckAfter - time.Second) // simulated time
		if err := n.Health(); err != nil {
			t.Errorf("Health failed before stuckAfter had passed: %v", err)
		}
		<-time.After(2 * time.Second) // simulated time
		if err := n.Health(); err == nil {
			t.Error("Health returned nil although the database was unreadable for longer than stuckAfter")
		}
		stop()
	})
}
