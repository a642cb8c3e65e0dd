package executor

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// A step in flight for a dropped input commits nothing, and its run continues with the next input.
func TestDropFencesTheStepInFlight(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", `{"events": [{"type": "e"}]}`)
	n.Send("a", "r", "2", "{}")
	c, plan := n.claimAndPlan(t)
	other := n.openSecondStore(t)
	n.Must(admin.Drop(t.Context(), other, admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "1")}}, ""))
	err := n.store.Write(t.Context(), n.committing(c, plan, false))
	if !errors.Is(err, history.ErrFenced) {
		t.Errorf("late commit: got %v, want ErrFenced", err)
	}
	if err := n.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		return failStep(ctx, tx, c, failure{reason: "x", status: "paused", attempts: 5})
	}); !errors.Is(err, history.ErrFenced) {
		t.Errorf("late failure: got %v, want ErrFenced", err)
	}
	n.settle()
	if got := n.Inputs("r"); got != "1 dropped, 2 consumed" {
		t.Errorf("inputs: %s", got)
	}
	n.MustBe("r", "idle", "1")
}

// Dropping an input cancels the agent that is processing it, so the run does not wait for that step.
func TestDropCancelsTheAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		asked, told := make(chan string, 4), make(chan error, 1)
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			asked <- s.Input.ID
			if s.Input.ID == "1" {
				<-ctx.Done()
				told <- context.Cause(ctx)
				return agent.Effects{}, ctx.Err()
			}
			return scripted(ctx, s)
		}), Options{Poll: time.Millisecond, Grace: time.Millisecond})
		n.Send("a", "r", "1", "{}")
		n.Send("a", "r", "2", "{}")
		n.Send("a", "busy", "3", "{}")
		n.start(t)
		for waits := map[string]bool{"1": true, "3": true}; len(waits) > 0; {
			delete(waits, testkit.Receive(t, "the agent is invoked for both runs", asked))
		}
		which := admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "1")}}
		n.Must(admin.Drop(t.Context(), n.openSecondStore(t), which, ""))
		if err := testkit.Receive(t, "the step is cancelled", told); !errors.Is(err, errRewound) {
			t.Errorf("got cancellation cause %v, want errRewound", err)
		}
		if id := testkit.Receive(t, "the agent is invoked for the next input", asked); id != "2" {
			t.Errorf("got next input %s, want 2", id)
		}
		testkit.Eventually(t, "the next input is consumed", func() bool { return n.Inputs("r") == "1 dropped, 2 consumed" })
		if d := n.Show("r"); d.Attempts != 0 {
			t.Errorf("got %d failed attempts, want 0", d.Attempts)
		}
	})
}

func TestRewindFencesTheStepInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		entered, ended := make(chan struct{}, 1), make(chan error, 1)
		blocking := true
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.ID == "slow" && blocking {
				blocking = false
				entered <- struct{}{}
				<-ctx.Done()
				ended <- context.Cause(ctx)
				return agent.Effects{State: []byte(`"late"`), Events: []agent.Event{{Type: "late"}}}, nil
			}
			return scripted(ctx, s)
		}), noBackoff)
		n.Steps("r", 1, 3)
		n.start(t)
		n.Send("a", "r", "slow", "{}")
		n.Send("a", "other", "x", "{}")
		n.Wake()
		testkit.Receive(t, "the step starts", entered)
		n.Must(admin.Rewind(t.Context(), n.openSecondStore(t), "d", "r", 2, "")) // another process
		if err := testkit.Receive(t, "the step is cancelled", ended); !errors.Is(err, errRewound) {
			t.Errorf("got cancellation cause %v, want errRewound", err)
		}
		// Only polling detects this rewind. Check the poll interval, which keeps detection within half a second, because the
		// elapsed time depends on the machine.
		if n.o.Poll > 250*time.Millisecond {
			t.Errorf("got poll interval %s, want at most 250ms", n.o.Poll)
		}
		// The input was pending at the target step and was never consumed, so it is delivered again.
		testkit.Eventually(t, "both runs are idle", func() bool { return n.Show("r").Status == "idle" && n.Show("other").Status == "idle" })
		n.MustBe("r", "idle", "3")
		if got := n.StepInputs("r"); !slices.Equal(got, []string{"in1", "in2", "slow"}) {
			t.Errorf("steps consumed %v, want [in1 in2 slow]", got)
		}
		if got := n.Value("SELECT count(*) FROM outbox WHERE type = 'late'"); got != "0" {
			t.Error("the fenced step stored a record")
		}
		if got := testutil.ToFloat64(n.m.steps.WithLabelValues("a", "fenced")); got != 1 {
			t.Errorf("%g steps are counted as fenced, want 1", got)
		}
		n.MustBe("other", "idle", "1")
	})
}
