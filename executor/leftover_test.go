package executor

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
)

func TestInputAcceptedDuringTheLastStepIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			<-time.After(time.Second)
			return scripted(ctx, s)
		}), Options{Logger: log.Logger()})
		n.start(t)
		check := func(inputs int64, lines int) {
			t.Helper()
			left, err := query.ReadLeftovers(t.Context(), n.store, 1)
			if err != nil || left.Inputs != inputs || log.Count("has ended with pending inputs") != lines {
				t.Fatalf("%+v, %v; want %d inputs and %d lines in\n%s", left, err, inputs, lines, &log)
			}
		}
		endWhileSending := func(run string) {
			n.Send("a", run, "end", `{"next": "done"}`)
			advance(500 * time.Millisecond)
			n.MustBe(run, "running", "")
			n.Send("a", run, "late", "{}")
		}

		n.Send("a", "timers", "1", `{"commands": [{"type": "t", "in": "5s"}, {"type": "t", "in": "1h"}]}`)
		n.Send("a", "timers", "2", `{"next": "done"}`)
		advance(10 * time.Second)
		n.MustBe("timers", "done", "")
		check(0, 0)

		endWhileSending("r")
		advance(2 * time.Second)
		check(1, 1)
		if !strings.Contains(log.String(), "run=r agent=a inputs=1") {
			t.Errorf("the log does not name the run:\n%s", &log)
		}

		endWhileSending("r2") // is logged when the minute is over, and only once
		advance(time.Minute)
		check(2, 2)
		n.Send("a", "other", "1", "{}")
		advance(5 * time.Minute)
		check(2, 2)

		n.Rewind("r", 0)
		advance(5 * time.Second)
		check(1, 2)
		if got := n.StepInputs("r"); !slices.Equal(got, []string{"late"}) {
			t.Errorf("after a rewind, the run has consumed %v", got)
		}
	})
}

func TestForcedCancelReportsInputsButNotTimersOrResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		n := newNode(t, singleAgent(scripted), Options{Logger: log.Logger()})
		n.start(t)
		n.Send("a", "r", "1", `{"commands": [{"type": "t", "in": "1h"}]}`)
		advance(time.Second)

		n.stop(admin.Pause, "r")
		n.Send("a", "r", "result", "{}")
		n.Exec("UPDATE inbox SET source = 'call', created_branch = 1, created_step = 1 WHERE input_id = 'result'")
		for _, in := range []Input{{In: time.Second}, {Source: "call"}, {Source: "timer"}} { // a delay and two imitations
			in.Tenant, in.Agent, in.Run, in.Type, in.Data = "d", "a", "r", "t", []byte("{}")
			n.Must(n.Submit(t.Context(), in))
		}
		n.stop(admin.ForceCancel, "r")
		advance(5 * time.Second)

		left, err := query.ReadLeftovers(t.Context(), n.store, 1)
		if err != nil || left.Inputs != 2 || log.Count("run=r agent=a inputs=2") != 1 {
			t.Errorf("%+v, %v; want 2 inputs, also in\n%s", left, err, &log)
		}
	})
}
