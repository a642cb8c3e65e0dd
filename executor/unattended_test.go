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
	"postrider/executor/query"
	"postrider/internal/replay"
	"postrider/internal/test/testkit"
)

func unattendedOptions() Options {
	return Options{BackoffMin: 1, BackoffMax: 1, Unattended: []string{"a"}}
}

// failsOnOdd is scripted, except that it calls fail for the data "odd". It counts those attempts.
func failsOnOdd(attempts *int, fail func() (agent.Effects, error)) map[string]agent.Agent {
	return singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input != nil && string(s.Input.Data) == `"odd"` {
			*attempts++
			return fail()
		}
		return scripted(ctx, s)
	})
}

func failingWith(code agent.Code) func() (agent.Effects, error) {
	return func() (agent.Effects, error) {
		return agent.Effects{}, &agent.Error{Code: code, Message: `OSError at app.py:7 for "secret" and 12.5`, Detail: "Traceback"}
	}
}

func (n *node) mustHaveBlocked(want string) {
	n.T.Helper()
	if list, err := query.DescribeBlocked(context.Background(), n.store); err != nil || strings.Join(list, "; ") != want {
		n.T.Errorf("blocked: %q, %v; want %q", list, err, want)
	}
}

const blockedTimer = "run d/r: a failed step holds up a due timer"

func TestUnattendedRunContinuesAfterEveryFailure(t *testing.T) {
	t.Parallel()
	const inputs, osError = 20, "OSError at app.py:7 for … and …"
	for name, c := range map[string]struct {
		fail    func() (agent.Effects, error)
		retries int // of all inputs together
		cause   string
	}{
		"terminal":      {failingWith(agent.Terminal), 0, osError},
		"pause":         {failingWith(agent.Pause), 0, osError},
		"retryable":     {failingWith(agent.Retryable), 4, osError},
		"invalid state": {func() (agent.Effects, error) { return agent.Effects{State: []byte("{")}, nil }, 0, "invalid effects"},
		"panic":         {func() (agent.Effects, error) { panic("secret") }, 4, "panic"},
		"plain bug": {func() (agent.Effects, error) { return agent.Effects{}, errors.New("KeyError: 'flow'") },
			0, "an error of the agent"},
		"a device's invalid reply": {func() (agent.Effects, error) { return agent.Effects{}, errors.New("meter: invalid reply: 83") },
			4, "an error of the agent"},
		"slow": {func() (agent.Effects, error) {
			<-time.After(slowAttempt / 4 * 5)
			return agent.Effects{}, errors.New("secret")
		}, 1, "an error of the agent"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var log testkit.Log
			var attempts int
			o := unattendedOptions()
			o.Logger, o.Pure = log.Logger(), o.Unattended
			n := newNode(t, failsOnOdd(&attempts, c.fail), o)
			for i := range inputs {
				n.Send("a", "r", fmt.Sprint("good", i), "{}")
				n.Send("a", "r", fmt.Sprint("odd", i), `"odd"`)
			}
			n.settle()

			n.MustBe("r", "idle", fmt.Sprint(inputs))
			if dead := n.Value("SELECT count(*) FROM inbox WHERE outcome = 'dead'"); dead != "20" || attempts != inputs+c.retries {
				t.Errorf("%s dead letters after %d attempts", dead, attempts)
			}
			if got := n.Value("SELECT error_detail FROM inbox WHERE input_id = 'odd9'"); c.cause == osError && got != "Traceback" {
				t.Errorf("a dead letter has the traceback %q", got)
			}

			events := n.Value("SELECT group_concat(data, '') FROM outbox WHERE type = 'postrider.agent.failure'")
			lines := log.Count("\n")
			if !strings.HasPrefix(events, `{"cause":"`+c.cause+`","count":1}`) || lines > 3 || lines != strings.Count(events, "{") {
				t.Errorf("events: %s\nlog:\n%s", events, &log)
			}
			if got := n.Failures(); len(got) != 1 || !strings.HasPrefix(got[0], "agent a: "+c.cause+" (failures: 20,") {
				t.Errorf("health: %q", got)
			}
		})
	}
}

type reloadingAgent struct {
	agent.Func
	unattended *bool
}

func (a reloadingAgent) Unattended() bool { return *a.unattended }

// An app reloads within Step, so the code that has failed may be newer than the claim and the request.
func TestFailureFollowsAReloadWithinItsStep(t *testing.T) {
	t.Parallel()
	var unattended bool
	step := func(context.Context, agent.Step) (agent.Effects, error) {
		unattended = !unattended
		return failingWith(agent.Pause)()
	}
	n := newNode(t, map[string]agent.Agent{"a": reloadingAgent{step, &unattended}}, noBackoff)

	for _, status := range []string{"idle", "paused"} {
		n.Send("a", "r", "", "{}")
		n.settle()
		n.MustBe("r", status, "")
	}
}

func TestUnattendedTimerKeepsItsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts int
		n := newNode(t, failsOnOdd(&attempts, failingWith(agent.Retryable)), unattendedOptions())
		n.Send("a", "r", "1", `"odd"`)
		n.Send("a", "r", "2", `{"commands":[{"type":"close","in":"1s","data":"odd"}]}`)
		n.settle()
		<-time.After(time.Second)
		n.settle()

		if attempts != 10 {
			t.Errorf("%d attempts, want 5 for the report and 5 for the timer", attempts)
		}
	})
}

func TestTimerOutlastsAnExhaustedProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts int
		replaced := time.Now().Add(time.Minute)
		n := newNode(t, failsOnOdd(&attempts, func() (agent.Effects, error) {
			if time.Now().Before(replaced) {
				return agent.Effects{}, &agent.Error{Code: agent.Retryable, Exhausted: true}
			}
			return agent.Effects{State: []byte(`"closed"`)}, nil
		}), unattendedOptions())

		n.Send("a", "r", "1", `{"commands":[{"type":"close","in":"1s","data":"odd"}]}`)
		for range 70 {
			n.settle()
			<-time.After(time.Second)
		}
		n.MustBe("r", "idle", `"closed"`)
	})
}

func TestBrokenCodeUsesUpNoInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts int
		fail := failingWith(agent.Broken)
		n := newNode(t, failsOnOdd(&attempts, func() (agent.Effects, error) { return fail() }), Options{Unattended: []string{"a"}})
		n.Send("a", "r", "1", `{"commands":[{"type":"close","in":"1s","data":{}}]}`)
		n.Send("a", "r", "2", `"odd"`)
		for range 120 {
			n.settle()
			<-time.After(10 * time.Second)
		}
		n.MustBe("r", "waiting", "1")
		n.mustHaveBlocked(blockedTimer)
		if attempts < 20 || attempts > 40 {
			t.Errorf("%d attempts in 20 minutes", attempts)
		}

		fail = func() (agent.Effects, error) { return agent.Effects{State: []byte("10")}, nil }
		<-time.After(maxBrokenDelay)
		n.settle()
		n.MustBe("r", "idle", "11")
		n.mustHaveBlocked("")
	})
}

func TestUnattendedRunSkipsAFailingStepWithoutInput(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func() (agent.Effects, error){
		"error": failingWith(agent.Retryable),
		"loop":  func() (agent.Effects, error) { return agent.Effects{Next: agent.Continue}, nil },
	} {
		runInBubble(t, name, func(t *testing.T) {
			o := unattendedOptions()
			o.MaxContinue = 5
			n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if s.Input == nil {
					return fail()
				}
				return scripted(ctx, s)
			}), o)
			n.Send("a", "r", "1", `{"next":"continue"}`)
			n.Send("a", "r", "2", `{}`)
			n.settle()
			n.MustBe("r", "idle", "2")

			report, err := Replay(t.Context(), n.store, replay.Options{Code: map[string]replay.Code{"a": {Agent: n.agents["a"]}}})
			if err != nil || report.Differing > 0 || len(n.Failures()) != 1 {
				t.Errorf("replay: %+v, %v; failures: %q", report, err, n.Failures())
			}

			n.Rewind("r", 2)
			n.Send("a", "r", "3", `{}`)
			n.settle()
			n.MustBe("r", "idle", "2")
		})
	}
}

func TestDeclarationResumesOnlyTheRunsThatAFailurePaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts int
		agents := failsOnOdd(&attempts, failingWith(agent.Pause))
		n := newNode(t, agents, Options{MaxContinue: 1})
		n.Send("a", "loop", "1", `{"next":"continue"}`)
		const timer = `"commands":[{"type":"close","in":"1s","data":{}}]`
		n.Send("a", "r", "1", "{"+timer+"}")
		n.Send("a", "r", "2", `"odd"`)
		n.Send("a", "asked", "1", `{"pause":"look",`+timer+"}")
		n.Send("a", "held", "1", `"odd"`)
		n.settle()
		if _, err := admin.Pause(t.Context(), n.store, "d", "held", "look"); err != nil {
			t.Fatal(err)
		}
		n.mustHaveBlocked("")
		<-time.After(time.Second)
		n.mustHaveBlocked(blockedTimer)

		n.restart(t, agents, unattendedOptions())
		n.maintain(t.Context())
		n.settle()
		n.MustBe("r", "idle", "2")
		n.MustBe("loop", "idle", "2")
		n.MustBe("asked", "paused", "1")
		n.MustBe("held", "paused", "")
		n.mustHaveBlocked("")
	})
}
