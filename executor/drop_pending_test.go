package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
)

// newPausedNode has a run r that is paused at the first of count readings, which are an hour old.
func newPausedNode(t *testing.T, count int) (*node, *valueLog) {
	v := &valueLog{during: func() error { return errors.New("broken") }}
	agents := v.agents()
	agents["sender"] = agent.Func(scripted)
	n := newNode(t, agents, Options{MaxAttempts: 1})
	n.Deliver(readings("s/1", count)...)
	n.settle()
	advance(time.Hour)

	*v = valueLog{}
	return n, v
}

func (n *node) auditLog() string {
	return n.Value("SELECT group_concat(action || ' ' || subject || ': ' || detail, ' | ') FROM audit")
}

func TestDropOlderKeepsTimersCommandsAndResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, v := newPausedNode(t, 450)
		submit := func(value string, in Input) {
			in.Tenant, in.Agent, in.Run, in.Type, in.Data = "d", "a", "r", "t", []byte(`"`+value+`"`)
			n.Must(n.Submit(t.Context(), in))
			advance(time.Second)
		}

		for _, source := range []string{"timer", "call", "schedule", "/n2/d/other/01JZ0000000000000000000000"} {
			submit("imitation", Input{Source: source})
		}
		submit("in", Input{In: time.Second})
		submit("at", Input{AtUS: time.Now().UnixMicro()})
		submit("tick", Input{})
		n.Exec("INSERT INTO schedule SELECT 'r', 'a', '@every 1h', 0, max(id) FROM inbox")
		submit("result", Input{Source: "call"})
		n.Exec("UPDATE inbox SET created_branch = 1, created_step = 0 WHERE id = (SELECT max(id) FROM inbox)")
		n.Deliver(ingress.Inbound{Tenant: "d", Agent: "a", Run: "r", ID: "pr:x/1/0", Type: "t", Data: []byte(`"remote"`),
			Hops: 1, FromNode: "n2", From: record.BranchKey{Tenant: "d", Run: "x", Branch: "b"}, LSN: 1})
		n.Send("sender", "s", "1", `{"commands": [{"agent": "a", "run": "r", "type": "t", "data": "local"},
			{"agent": "a", "run": "r", "type": "t", "data": "timer", "in": "1s"}]}`)
		n.settle()
		advance(time.Hour)
		submit("fresh", Input{})

		if d := n.Show("r"); d.Pending != 462 || time.Since(time.UnixMicro(d.OldestDueUS)) < 2*time.Hour {
			t.Errorf("the paused run has %d inputs, due since %s", d.Pending, time.UnixMicro(d.OldestDueUS))
		}
		out, err := admin.DropAndResume(t.Context(), n.store, "d", "r", "why", time.Minute)
		if err != nil || out.Dropped != 454 {
			t.Fatalf("%+v, %v; want 454 dropped", out, err)
		}
		n.settle()

		v.mustHave(t, "in at tick result remote local timer fresh")
		if got, want := n.auditLog(), "drop d/r: why; pending inputs older than 1m: 454 | resume d/r: why"; got != want {
			t.Errorf("audit log: %s, want %s", got, want)
		}
	})
}

func TestInterruptedDropLeavesTheRunPaused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, v := newPausedNode(t, 450)
		drops := 0
		n.before = func(statement string) error {
			if strings.Contains(statement, "outcome = 'dropped'") {
				if drops++; drops > 440 {
					return errors.New("disk failure")
				}
			}
			return nil
		}

		_, err := admin.DropAndResume(t.Context(), n.store, "d", "r", "", 0)
		if err == nil || !strings.Contains(err.Error(), "stopped after dropping 399 inputs") {
			t.Errorf("error: %v", err)
		}
		n.before = nil
		n.settle()
		n.MustBe("r", "paused", "")
		if got, want := n.auditLog(), "drop d/r: pending inputs: 399"; got != want {
			t.Errorf("audit log: %s, want %s", got, want)
		}

		all, err := admin.DropAndResumeAll(t.Context(), n.store, "", "", "", 0)
		if err != nil || len(all) != 1 || all[0].Dropped != 51 {
			t.Errorf("the repeat: %+v, %v", all, err)
		}
		n.settle()
		n.MustBe("r", "idle", "")
		v.mustHave(t, "")
	})
}

func TestDropOlderChangesNothingUnlessTheRunIsPaused(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(adder), Options{})
	n.Send("a", "r", "1", "1")
	_, err := admin.DropAndResume(t.Context(), n.store, "d", "r", "", 0)
	if pending := n.Show("r").Pending; !errors.Is(err, ErrConflict) || pending != 1 {
		t.Errorf("%v, and %d inputs are pending", err, pending)
	}
}

func TestDropPending(t *testing.T) {
	t.Parallel()
	drop := func(t *testing.T, n *node, want string) {
		t.Helper()
		out, err := admin.DropPending(t.Context(), n.store, "d", "r", "")
		if got := fmt.Sprint(out.Dropped, " dropped, ", out.Pending, " left"); err != nil || got != want {
			t.Errorf("%s, %v; want %s", got, err, want)
		}
	}

	runInBubble(t, "a paused run stays paused", func(t *testing.T) {
		n, _ := newPausedNode(t, 400)
		drop(t, n, "400 dropped, 0 left")
		n.settle()
		n.MustBe("r", "paused", "")
		dropped, _, err := query.Inputs(t.Context(), n.store, query.InputFilter{States: []string{query.InputDropped}, Limit: 999})
		if err != nil || len(dropped) != 400 {
			t.Errorf("%d inputs are listed as dropped: %v", len(dropped), err)
		}
	})

	runInBubble(t, "a step in flight commits", func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{})
		v.during = func() error { drop(t, n, "2 dropped, 1 left"); return nil }
		n.Deliver(readings("s/1", 3)...)
		n.settle()
		if steps := n.Show("r").Step; steps != 1 {
			t.Errorf("%d steps, want 1", steps)
		}
	})

	runInBubble(t, "a retry ends", func(t *testing.T) {
		v := valueLog{during: func() error { return errors.New("broken") }}
		n := newNode(t, v.agents(), Options{})
		n.Deliver(readings("s/1", 3)...)
		n.settle()
		drop(t, n, "3 dropped, 0 left")

		v.during = nil
		n.Deliver(reading("s/1", "new"))
		n.settle()
		v.mustHave(t, "0 new")
	})
}

// newCancellableNode has an idle run r that can be cancelled. Its agent notes the types of the later inputs, and fails
// on the first cancellation.
func newCancellableNode(t *testing.T) (n *node, types *[]string) {
	types = new([]string)
	n = newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if *types = append(*types, s.Input.Type); s.Cancelled && len(*types) == 1 {
			return agent.Effects{}, errors.New("broken")
		}
		return agent.Effects{Cancellable: true}, nil
	}), Options{MaxAttempts: 1})
	n.Send("a", "r", "1", "1")
	n.settle()

	*types = nil
	return n, types
}

func TestDropKeepsACancellation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, types := newCancellableNode(t)
		n.stop(admin.Cancel, "r")
		n.Deliver(readings("s/1", 2)...)
		if out, err := admin.DropPending(t.Context(), n.store, "d", "r", ""); err != nil || out.Dropped != 2 {
			t.Errorf("before its step: %+v, %v", out, err)
		}

		n.settle()
		n.MustBe("r", "paused", "")
		n.Deliver(readings("s/1", 3)...)
		advance(time.Hour)
		if out, err := admin.DropAndResume(t.Context(), n.store, "d", "r", "", 0); err != nil || out.Dropped != 3 {
			t.Errorf("when the run is paused at it: %+v, %v", out, err)
		}

		n.settle()
		if want := []string{agent.TypeCancel, agent.TypeCancel}; !slices.Equal(*types, want) {
			t.Errorf("the agent got %v, want %v", *types, want)
		}
	})
}

func TestOperatorsPauseEndsOnlyByName(t *testing.T) {
	t.Parallel()
	runInBubble(t, "dropping its inputs", func(t *testing.T) {
		n, _ := newPausedNode(t, 3)
		out := n.stop(admin.Pause, "r")
		if out.Pending != 3 || time.Since(time.UnixMicro(out.OldestDueUS)) != time.Hour {
			t.Errorf("the pause reports %+v", out)
		}

		if all, err := admin.DropAndResumeAll(t.Context(), n.store, "", "", "", 0); err != nil || len(all) != 0 {
			t.Errorf("resuming all runs: %+v, %v", all, err)
		}
		if out, err := admin.DropPending(t.Context(), n.store, "d", "r", ""); err != nil || out.Dropped != 3 {
			t.Errorf("%+v, %v; want 3 dropped", out, err)
		}
		n.settle()
		if d := n.Show("r"); d.Status != "paused" || !d.Held {
			t.Errorf("the run is %s, held: %t", d.Status, d.Held)
		}
	})

	runInBubble(t, "a pause after all runs were selected", func(t *testing.T) {
		n, _ := newPausedNode(t, 3)
		n.Deliver(ingress.Inbound{Tenant: "d", Agent: "a", Run: "r2", Type: "t", Data: []byte("1")})
		n.Exec("UPDATE run SET status = 'paused' WHERE name = 'r2'")
		n.Exec(`CREATE TRIGGER pause AFTER INSERT ON audit BEGIN UPDATE run SET hold = 'held' WHERE name = 'r2'; END`)

		all, err := admin.DropAndResumeAll(t.Context(), n.store, "", "", "", 0)
		if d := n.Show("r2"); err != nil || len(all) != 1 || !d.Held || d.Pending != 1 {
			t.Errorf("%+v, %v; r2 has %d inputs, held: %t", all, err, d.Pending, d.Held)
		}
	})

	runInBubble(t, "while a cancellation waits for its step", func(t *testing.T) {
		n, _ := newCancellableNode(t)
		n.stop(admin.Pause, "r")
		n.Deliver(readings("s/1", 3)...)
		n.stop(admin.Cancel, "r")

		out, err := admin.DropAndResume(t.Context(), n.store, "d", "r", "", 0)
		if d := n.Show("r"); err != nil || out.Dropped != 3 || d.Held || !d.Cancelling {
			t.Errorf("%+v, %v; held: %t, cancelling: %t", out, err, d.Held, d.Cancelling)
		}
	})
}

func TestPauseIsLoggedWithItsQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		v := valueLog{during: func() error { return errors.New("broken") }}
		n := newNode(t, v.agents(), Options{MaxAttempts: 1, Logger: log.Logger()})
		n.Deliver(readings("s/1", 3)...)
		advance(time.Minute)
		n.settle()

		if log.Count("then=paused pending=3 oldest_due=1m0s") != 1 {
			t.Errorf("the log lacks the queue:\n%s", &log)
		}
	})
}
