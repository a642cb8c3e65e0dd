package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/history"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestDroppedInputIsNeverDelivered(t *testing.T) {
	t.Parallel()
	m := failByID{"dead": agent.Terminal, "stuck": agent.Retryable}
	n := newFailingNode(t, m, noBackoff)
	for _, id := range []string{"0", "dead", "stuck", "next"} {
		n.Send("a", "r", id, "{}")
	}
	n.settle()
	n.MustBe("r", "paused", "1")
	if got := n.Inputs("r"); got != "0 consumed, dead dead, stuck paused, next pending" {
		t.Fatalf("inputs: %s", got)
	}
	_, err := admin.Drop(t.Context(), n.store, admin.Selection{Rows: []int64{n.Row("r", "next"), n.Row("r", "0")}}, "")
	if !errors.Is(err, ErrConflict) {
		t.Errorf("drop of a consumed input: %v", err)
	}
	n.Drop(n.Row("r", "dead"))
	n.Must(admin.Drop(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "stuck")}}, "broken"))
	n.Drop(n.Row("r", "stuck"))
	n.settle()
	n.MustBe("r", "idle", "2")
	if got := n.Inputs("r"); got != "0 consumed, dead dropped, stuck dropped, next consumed" {
		t.Errorf("inputs: %s", got)
	}
	if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.run.paused, 3 postrider.run.resumed" {
		t.Errorf("records: %s", got)
	}
	n.WantAudit(t, fmt.Sprintf("drop d/r input %d dead by an operator; dead: agent says terminal: no dead", n.Row("r", "dead")),
		fmt.Sprintf("drop d/r input %d stuck broken", n.Row("r", "stuck")))
	for _, id := range []string{"dead", "stuck"} {
		if out := n.Send("a", "r", id, "{}"); !out.Duplicate {
			t.Errorf("the ID of dropped input %s was not reported as a duplicate", id)
		}
		if in, err := query.FindInput(t.Context(), n.store, "d", "r", id); err != nil || in.State != query.InputDropped || in.Reason == "" {
			t.Errorf("%+v, %v", in, err)
		}
	}
	n.Rewind("r", 0)
	n.settle()
	if got := n.Inputs("r"); got != "0 consumed, dead dropped, stuck dropped, next consumed" {
		t.Errorf("after a rewind: %s", got)
	}
}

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
