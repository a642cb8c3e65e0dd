package executor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
	"postrider/internal/setup"
)

const endRun = `{"next":"done"}`

func (n *node) endRun(name string) {
	n.Deliver(ingress.Inbound{Tenant: "default", Agent: "a", Run: name, Type: "end", Source: "/test", Data: []byte(endRun)})
}

func (n *node) mustHaveStarted(runs, skipped int64) {
	n.T.Helper()
	got := n.Value("SELECT count(DISTINCT run) FROM inbox WHERE type = 'start'")
	if count := n.store.Warnings(inbox.SkippedStart); got != fmt.Sprint(runs) || count != skipped {
		n.T.Errorf("%s runs were started and %d skipped, want %d and %d", got, count, runs, skipped)
	}
}

// In the bubble, all runs start in the same millisecond.
func TestStartIsSkippedWhileThePreviousRunOfItsTopicIsUnfinished(t *testing.T) {
	t.Parallel()
	runInBubble(t, "", func(t *testing.T) {
		n := newNode(t, singleAgent(obeying), Options{})
		n.publish("{start}", "v/1", "{}", "stored")
		n.publish("{start}", "v/1", "{}", "skipped")
		n.publish("{start}", "v/2", "{}", "stored")

		first := n.Value("SELECT name FROM run ORDER BY id LIMIT 1")
		n.endRun(first + "-child")
		n.settle()
		n.publish("{start}", "v/1", "{}", "skipped")

		n.endRun(first)
		n.settle()
		n.publish("{start}", "v/1", "{}", "stored")
		n.publish("{start}", "v/1", "{}", "skipped")
		n.publish("{overlap}", "v/1", "{}", "stored")
		n.mustHaveStarted(4, 3)
	})
}

func TestRunThatNeverStartsBlocksNoOther(t *testing.T) {
	t.Parallel()
	runInBubble(t, "", func(t *testing.T) {
		n := newNode(t, singleAgent(obeying), Options{MaxAge: map[string]time.Duration{"v/#": time.Minute}})
		n.publish("{start}", "v/1", `"invalid"`, "stored")
		n.settle()
		n.publish("{start}", "v/1", "{}", "stored")
		advance(time.Hour)
		n.settle()
		n.publish("{start}", "v/1", "{}", "stored")
	})
}

func TestMessageSatisfiesNoWaitOfTheRunThatItStarts(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{})
	n.publish("{start} {listen}", "v/1", waitFor("w", "v/1", ""), "stored unawaited")
	n.settle()
	n.publish("{start} {listen}", "v/1", "{}", "skipped stored")
}

func TestRepeatedEventStartsNoSecondRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{})
	n.publish("{start}", "v/1", cloudEventWith("1", endRun), "stored")
	n.publish("{start}", "v/1", cloudEventWith("2", endRun), "skipped")
	n.settle()

	stale := decodeFor("{start}", "v/1", cloudEventWith("3", endRun), false)
	stale[0].Gap = time.Hour
	rules := &inbox.SkipRules{Skips: setup.Skips(map[string]time.Duration{"v/#": time.Minute}, nil)}
	if out, err := inbox.Receive(t.Context(), n.store, inbox.PlainWrite(n.store), rules, stale); fmt.Sprint(out) != "[dead]" {
		t.Errorf("a stale start: %v, %v", out, err)
	}

	for _, id := range []string{"1", "2", "3"} {
		n.publish("{start}", "v/1", cloudEventWith(id, endRun), "duplicate")
	}
	n.publish("{start}", "v/1", cloudEventWith("1", "{}"), "conflict")
	n.mustHaveStarted(1, 1)
}

func startsAt(t *testing.T, times, name, mode string) Schedule {
	t.Helper()
	spec, err := schedule.Parse(times)
	if err != nil {
		t.Fatal(err)
	}
	return Schedule{Spec: spec, Agent: name, Run: mode}
}

func TestEachTickStartsARunOrIsSkipped(t *testing.T) {
	t.Parallel()
	for mode, skipped := range map[string]int64{ingress.ModeStart: 2, ingress.ModeOverlap: 0} {
		runInBubble(t, mode, func(t *testing.T) {
			n := newNode(t, singleAgent(obeying), Options{Schedules: []Schedule{startsAt(t, "@every 10s", "a", mode)}})
			n.start(t)
			advance(31 * time.Second)
			n.mustHaveStarted(3-skipped, skipped)

			n.endRun(n.Value("SELECT max(name) FROM run"))
			advance(8 * time.Second)
			n.mustHaveStarted(3-skipped, skipped)
			advance(2 * time.Second)
			n.mustHaveStarted(4-skipped, skipped)
		})
	}
}

func TestLateStartsTakeTheirFirstStepsInOrder(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]string{3 * time.Second: "morning evening", 25 * time.Second: "evening morning"} {
		runInBubble(t, delay.String(), func(t *testing.T) {
			slow := agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
				if strings.HasPrefix(s.Run, "morning") {
					<-time.After(delay)
				}
				return agent.Effects{Next: agent.Done}, nil
			})
			o := Options{Schedules: []Schedule{
				startsAt(t, "@every 22h", "evening", ingress.ModeStart), startsAt(t, "@every 6h", "morning", ingress.ModeStart),
			}}
			n := newNode(t, map[string]agent.Agent{"morning": slow, "evening": slow}, o)
			stop := n.start(t)
			advance(time.Second)
			stop()

			advance(23 * time.Hour)
			n.restart(t, n.agents, o)
			n.start(t)
			advance(30 * time.Second)
			got := n.Value("SELECT group_concat(i.agent, ' ' ORDER BY c.id) FROM checkpoint c JOIN inbox i ON i.id = c.input")
			if got != want {
				t.Errorf("steps: %s, want %s", got, want)
			}
		})
	}
}

func TestLateTickWaitsForTheRunThatTheDowntimeHasInterrupted(t *testing.T) {
	t.Parallel()
	runInBubble(t, "", func(t *testing.T) {
		o := Options{Schedules: []Schedule{startsAt(t, "@every 1m", "a", ingress.ModeStart)}}
		n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Type == "start" {
				return agent.Effects{Commands: []agent.Command{{Type: "close", In: 10 * time.Second}}}, nil
			}
			return agent.Effects{Next: agent.Done}, nil
		}), o)
		stop := n.start(t)
		advance(65 * time.Second)
		stop()

		advance(time.Hour)
		n.restart(t, n.agents, o)
		n.start(t)
		advance(time.Second)
		n.mustHaveStarted(2, 0)
	})
}
