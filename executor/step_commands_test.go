package executor

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestLocalCommandsBecomeInputsInTheSameCommit(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	n.Send("a", "over", "", `{"next": "done"}`)
	n.Send("b", "others", "", `{}`)
	n.Send("a", "taken", "", `{}`)
	n.settle()
	n.Send("a", "r", "x", `{"commands": [
		{"type": "self", "data": {"state": "own"}},
		{"agent": "b", "run": "new", "type": "t", "id": "k", "data": {}},
		{"agent": "b", "run": "new", "type": "t", "id": "k", "data": {}},
		{"agent": "b", "run": "new", "type": "t", "id": "k", "data": {"state": 5}},
		{"agent": "b@n1", "run": "new2", "type": "t", "data": {}},
		{"run": "over", "type": "t", "data": {}},
		{"run": "others", "type": "t", "data": {}}]}`)
	n.settle()
	n.MustBe("r", "idle", `"own"`)
	n.MustBe("new", "idle", "1") // a repeated ID counts once
	n.MustBe("new2", "idle", "1")
	n.MustBe("over", "done", "1")
	n.MustBe("others", "idle", "1")
	rows := n.Value(`SELECT group_concat(run_name || ': ' || reason, '; ' ORDER BY id) FROM inbox WHERE outcome = 'dead'`)
	want := `new: conflict: input ID "pr:n1/d/r/k" of run new was used for other content; ` +
		`over: conflict: run over is done and accepts no input; ` +
		`others: conflict: run others belongs to agent b, not a`
	if rows != want {
		t.Errorf("dead letters\n%s\nwant\n%s", rows, want)
	}
}

func TestTimerFiresWhenDueUnlessCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), noBackoff)
		n.Send("a", "r", "x", `{"commands": [{"type": "t", "in": "1h", "id": "late", "data": {"state": "late"}},
			{"type": "t", "at": "2100-01-01T00:00:00Z", "id": "later", "data": {"state": "later"}},
		{"type": "t", "at": "1991-01-01T00:00:00Z", "data": {"state": "past"}}]}`)
		n.settle()
		n.MustBe("r", "waiting", `"past"`)
		if d := n.Show("r"); d.Pending != 2 || time.Until(time.UnixMicro(d.WakeUS)).Round(time.Minute) != time.Hour {
			t.Errorf("got %d pending inputs and a wake-up in %s, want 2 and 1h", d.Pending, time.Until(time.UnixMicro(d.WakeUS)))
		}
		n.WantValue("SELECT source || at_us FROM inbox WHERE command_id = 'later'", "timer4102444800000000")
		n.Send("a", "r", "y", `{"cancel": ["late", "no such"]}`) // does not wait for the timer
		n.settle()
		if d := n.Show("r"); d.Status != "waiting" || d.Pending != 1 || d.WakeUS != 4102444800000000 {
			t.Errorf("after the cancellation: %+v", d)
		}
		n.Exec("UPDATE inbox SET due_us = 1") // make the timers due
		n.Exec("UPDATE run SET wake_us = 1")
		n.settle()
		n.MustBe("r", "idle", `"later"`)
	})
}

func TestTimerFiresInARunningExecutor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, timerFiresInARunningExecutor)
}

func timerFiresInARunningExecutor(t *testing.T) {
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.start(t)
	n.Send("a", "r", "x", `{"commands": [{"type": "t", "in": "300ms", "data": {"state": "fired"}}]}`)
	n.Wake()
	testkit.Eventually(t, "the timer fires", func() bool {
		return n.Value("SELECT count(*) FROM checkpoint WHERE CAST(state AS TEXT) = '\"fired\"'") == "1"
	})
	early := n.Value("SELECT c.started_us - i.due_us < 0 FROM checkpoint c JOIN inbox i ON i.id = c.input WHERE i.source = 'timer'")
	if early != "0" {
		t.Error("the timer fired before it was due")
	}
}

// When another run cancels an input, its run may be processing it, waiting to retry it, or paused at it.
func TestCancelledCommandFreesItsRun(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(n *node){
		"waiting": func(n *node) { n.settle() },
		"paused": func(n *node) {
			n.settle()
			for n.Show("to").Status != "paused" {
				n.Exec("UPDATE run SET wake_us = 1 WHERE status = 'waiting'")
				n.settle()
			}
		},
		"in flight": func(n *node) {
			n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
				c, err := n.claimAs(ctx, tx, 2, n.claimInfo())
				if err == nil && c == nil {
					err = fmt.Errorf("no step")
				}
				return err
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{BackoffMin: time.Hour, BackoffMax: time.Hour, MaxAttempts: 3}
			receiver := func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if s.Input.Type == "poison" {
					return agent.Effects{}, fmt.Errorf("no")
				}
				if s.Attempt != 1 || s.LastError != "" {
					t.Errorf("the next input got attempt %d, last error %q; want 1 and no error", s.Attempt, s.LastError)
				}
				return scripted(ctx, s)
			}
			n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(receiver)}, o)
			n.Send("a", "from", "x", `{"commands": [{"agent": "b", "run": "to", "type": "poison", "id": "p", "data": {}}]}`)
			n.workOn("from")
			n.Send("b", "to", "next", `{}`)
			prepare(n)
			if name != "in flight" {
				n.MustBe("to", name, "null")
			}
			n.Send("a", "from", "y", `{"cancel": ["p"]}`)
			n.settle()
			n.MustBe("to", "idle", "1")
			want := []string{"1 postrider.run.started"}
			if name == "paused" {
				want = append(want, "2 postrider.run.paused", "3 postrider.run.resumed")
			}
			if got := n.Exported("to"); !slices.Equal(got, want) {
				t.Errorf("records %v, want %v", got, want)
			}
		})
	}
}

// A step in flight whose input another run cancels commits nothing, and its run continues with the next input.
func TestStepOfACancelledInputIsFencedAndItsRunContinues(t *testing.T) {
	t.Parallel()
	entered, release := make(chan struct{}, 1), make(chan struct{})
	receiver := func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "slow" {
			entered <- struct{}{}
			<-release
		}
		return scripted(ctx, s)
	}
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(receiver)}, noBackoff)
	n.start(t)
	n.Send("a", "from", "x", `{"commands": [{"agent": "b", "run": "to", "type": "slow", "id": "p", "data": {"state": "late"}}]}`)
	n.Wake()
	testkit.Receive(t, "the step starts", entered)
	n.Send("a", "from", "y", `{"cancel": ["p"]}`)
	n.Wake()
	testkit.Eventually(t, "the command is cancelled", func() bool {
		return n.Value("SELECT count(*) FROM inbox WHERE cancelled_branch IS NOT NULL") == "1"
	})
	n.Send("b", "to", "z", `{"state": "next"}`)
	close(release)
	testkit.Eventually(t, "the next input is consumed", func() bool { return n.Show("to").Status == "idle" && n.Show("to").Step == 1 })
	n.MustBe("to", "idle", `"next"`)
}
