package executor

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

// deferrer is a scripted agent that defers every step. It logs the source of each input, and "-" for a step without one.
type deferrer struct {
	agent.Agent

	mu    sync.Mutex
	log   []string
	wake  context.CancelFunc
	fails bool // in the steps without input
}

func (d *deferrer) Traits() trait.Set { return trait.Set{Deferrer: d} }

func (d *deferrer) StepOrDefer(ctx context.Context, s agent.Step) (e agent.Effects, until context.Context, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if s.Input != nil {
		d.log = append(d.log, s.Input.Source)
	} else if d.log = append(d.log, "-"); d.fails {
		return e, nil, errors.New("no")
	}
	if e, err = scripted(ctx, s); err != nil {
		return e, nil, err
	}

	e.Next = agent.Continue
	until, d.wake = context.WithCancel(context.Background())
	return e, until, nil
}

func (d *deferrer) Interrupt(_, run, _ string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log = append(d.log, "interrupt:"+run)
}

// deferredRun is a running node whose run r has deferred its second step, and has a timer in an hour.
type deferredRun struct {
	*node
	agent    *deferrer
	shutDown func()
}

func withDeferredRun(t *testing.T, test func(t *testing.T, r deferredRun)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := deferredRun{agent: &deferrer{}}
		r.node = newNode(t, map[string]agent.Agent{"a": r.agent}, Options{MaxContinue: 3})
		r.shutDown = r.start(t)
		r.Send("a", "r", "", `{"commands": [{"type": "t", "in": "1h", "data": {}}]}`)
		r.takes(time.Minute, "cli")
		test(t, r)
	})
}

// takes checks what the agent sees until some time has passed.
func (r deferredRun) takes(wait time.Duration, want string) {
	r.T.Helper()
	advance(wait)

	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	if got := strings.Join(r.agent.log, " "); got != want {
		r.T.Errorf("the agent has seen %q, want %q", got, want)
	}
	r.agent.log = nil
}

func TestDeferredRunTakesInputsUntilItIsWoken(t *testing.T) {
	withDeferredRun(t, func(t *testing.T, r deferredRun) {
		activity, err := query.ReadActivity(t.Context(), r.store, "d", "r")
		testkit.Must(t, err)
		if activity.Status != "waiting" || activity.Quiet || r.deferrals.waiting() != 1 {
			t.Errorf("activity %+v, and %d deferred runs", activity, r.deferrals.waiting())
		}

		for range 5 { // more than MaxContinue
			r.Send("a", "r", "", `{"commands": [{"type": "t", "in": "1s", "data": {}}]}`)
			r.Send("a", "r", "", `{"makes": "a dead letter"}`)
			r.takes(time.Minute, "cli cli timer")
			r.agent.wake()
			r.takes(0, "-")
		}
	})
}

func TestDeferralEndsAtTheStepDeadline(t *testing.T) {
	withDeferredRun(t, func(_ *testing.T, r deferredRun) {
		r.takes(13*time.Minute, "")
		r.takes(2*time.Minute, "-")
	})
}

func TestWakeTakesItsPlaceAmongTheInputs(t *testing.T) {
	withDeferredRun(t, func(t *testing.T, r deferredRun) {
		wake, send := func() { r.agent.wake() }, func() { r.Send("a", "r", "", "{}") }
		for want, events := range map[string][]func(){"- cli": {wake, send}, "cli": {send, wake}} {
			r.stop(admin.Pause, "r")
			for _, event := range events {
				event()
				r.takes(time.Second, "")
			}
			r.Must(admin.Resume(t.Context(), r.store, "d", "r", ""))
			r.takes(time.Minute, want)
		}
	})
}

func TestInputsDoNotResetTheAttemptsOfADeferredStep(t *testing.T) {
	withDeferredRun(t, func(_ *testing.T, r deferredRun) {
		r.agent.fails = true
		r.agent.wake()
		advance(time.Millisecond)
		r.Send("a", "r", "", "{}")
		r.takes(time.Minute, "- - - - -")
		r.MustBe("r", "paused", "")
	})
}

func TestRestartMakesADeferredStepDue(t *testing.T) {
	withDeferredRun(t, func(t *testing.T, r deferredRun) {
		r.shutDown()
		r.restart(t, r.agents, Options{})
		r.start(t)
		r.takes(time.Second, "-")
	})
}

func TestRewindInterruptsTheAgentAndMakesADeferredStepDue(t *testing.T) {
	withDeferredRun(t, func(t *testing.T, r deferredRun) {
		r.Send("a", "r", "", "{}")
		r.takes(time.Second, "cli")
		r.stop(admin.Pause, "r")
		r.Rewind("r", 1)
		r.takes(time.Minute, "interrupt:r")

		r.Must(admin.Resume(t.Context(), r.store, "d", "r", ""))
		r.takes(time.Minute, "-")
	})
}

func TestForcedCancellationInterruptsOnlyItsRun(t *testing.T) {
	withDeferredRun(t, func(t *testing.T, r deferredRun) {
		r.Send("a", "other", "", "{}")
		r.takes(time.Second, "cli")
		r.stop(admin.ForceCancel, "r")
		r.takes(time.Minute, "interrupt:r")
		if left := len(r.deferrals.all()); left != 1 {
			t.Errorf("%d deferrals are left, want 1", left)
		}
	})
}

func TestNewInputLeavesTheRestoreMarkOnAnUnattendedRunsFunctions(t *testing.T) {
	withDeferredRun(t, func(t *testing.T, r deferredRun) {
		r.shutDown()
		r.Exec("UPDATE run SET replay_us = 7 WHERE name = 'r'")
		r.restart(t, r.agents, Options{Unattended: []string{"a"}})
		r.start(t)
		r.takes(time.Second, "-")

		r.Send("a", "r", "", "{}")
		r.takes(time.Second, "cli")
		r.agent.wake()
		r.takes(time.Second, "-")
		r.WantValue("SELECT replay_us FROM run WHERE name = 'r'", "7")
	})
}
