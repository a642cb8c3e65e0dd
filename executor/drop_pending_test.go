package executor

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

// newPausedNode has a run r that is paused at the first of count readings, which are an hour old.
func newPausedNode(t *testing.T, count int) (*node, *valueLog) {
	v := &valueLog{during: func() error { return errors.New("broken") }}
	agents := v.agents()
	agents["sender"] = agent.Func(scripted)
	n := newNode(t, agents, Options{MaxAttempts: 1})
	n.receive(readings("s/1", count)...)
	n.settle()
	advance(time.Hour)

	*v = valueLog{}
	return n, v
}

func (n *node) auditLog() string {
	return n.value("SELECT group_concat(action || ' ' || subject || ': ' || detail, ' | ') FROM audit")
}

func TestDropOlderKeepsTimersCommandsAndResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, v := newPausedNode(t, 450)
		submit := func(value string, in Input) {
			in.Tenant, in.Agent, in.Run, in.Type, in.Data = "d", "a", "r", "t", []byte(`"`+value+`"`)
			if _, err := n.Submit(t.Context(), in); err != nil {
				t.Fatal(err)
			}
			advance(time.Second)
		}

		for _, source := range []string{"timer", "call", "schedule", "/n2/d/other/01JZ0000000000000000000000"} {
			submit("imitation", Input{Source: source})
		}
		submit("in", Input{In: time.Second})
		submit("at", Input{AtUS: time.Now().UnixMicro()})
		submit("tick", Input{})
		n.exec("INSERT INTO schedule SELECT 'r', 'a', '@every 1h', 0, max(id) FROM inbox")
		submit("result", Input{Source: "call"})
		n.exec("UPDATE inbox SET created_branch = 1, created_step = 0 WHERE id = (SELECT max(id) FROM inbox)")
		n.receive(ingress.Inbound{Tenant: "d", Agent: "a", Run: "r", ID: "pr:x/1/0", Type: "t", Data: []byte(`"remote"`),
			Hops: 1, FromNode: "n2", From: record.BranchKey{Tenant: "d", Run: "x", Branch: "b"}, LSN: 1})
		n.send("sender", "s", "1", `{"commands": [{"agent": "a", "run": "r", "type": "t", "data": "local"},
			{"agent": "a", "run": "r", "type": "t", "data": "timer", "in": "1s"}]}`)
		n.settle()
		advance(time.Hour)
		submit("fresh", Input{})

		if d := n.show("r"); d.Pending != 462 || time.Since(time.UnixMicro(d.OldestDueUS)) < 2*time.Hour {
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
		n.mustBe("r", "paused", "")
		if got, want := n.auditLog(), "drop d/r: pending inputs: 399"; got != want {
			t.Errorf("audit log: %s, want %s", got, want)
		}

		all, err := admin.DropAndResumeAll(t.Context(), n.store, "", "", "", 0)
		if err != nil || len(all) != 1 || all[0].Dropped != 51 {
			t.Errorf("the repeat: %+v, %v", all, err)
		}
		n.settle()
		n.mustBe("r", "idle", "")
		v.mustHave(t, "")
	})
}

func TestDropOlderChangesNothingUnlessTheRunIsPaused(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(adder), Options{})
	n.send("a", "r", "1", "1")
	_, err := admin.DropAndResume(t.Context(), n.store, "d", "r", "", 0)
	if pending := n.show("r").Pending; !errors.Is(err, ErrConflict) || pending != 1 {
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
		n.mustBe("r", "paused", "")
		dropped, _, err := query.Inputs(t.Context(), n.store, query.InputFilter{States: []string{query.InputDropped}, Limit: 999})
		if err != nil || len(dropped) != 400 {
			t.Errorf("%d inputs are listed as dropped: %v", len(dropped), err)
		}
	})

	runInBubble(t, "a step in flight commits", func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{})
		v.during = func() error { drop(t, n, "2 dropped, 1 left"); return nil }
		n.receive(readings("s/1", 3)...)
		n.settle()
		if steps := n.show("r").Step; steps != 1 {
			t.Errorf("%d steps, want 1", steps)
		}
	})

	runInBubble(t, "a retry ends", func(t *testing.T) {
		v := valueLog{during: func() error { return errors.New("broken") }}
		n := newNode(t, v.agents(), Options{})
		n.receive(readings("s/1", 3)...)
		n.settle()
		drop(t, n, "3 dropped, 0 left")

		v.during = nil
		n.receive(reading("s/1", "new"))
		n.settle()
		v.mustHave(t, "0 new")
	})
}
