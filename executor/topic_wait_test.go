package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/setup"
)

// obeying has the effects in its input's data, or in the payload of a message. It ignores ticks and timers.
func obeying(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input == nil { // the state has the effects
		return agent.DecodeEffects(s.State)
	}

	in := *s.Input
	if in.Source == "schedule" || in.Source == "timer" {
		return agent.Effects{}, nil
	}

	var message struct{ JSON json.RawMessage }
	if json.Unmarshal(in.Data, &message) == nil && message.JSON != nil {
		in.Data = message.JSON
	}
	s.Input = &in
	return scripted(ctx, s)
}

// decodeFor decodes a message for agent a, which has two overlapping rules for each of the modes.
func decodeFor(modes, topic, payload string, retained bool) []ingress.Inbound {
	in := ingress.Ingress{Node: "n1"}
	for mode := range strings.FieldsSeq(modes) {
		in.Rules = append(in.Rules,
			ingress.Rule{Filter: "v/#", Agent: "a", Run: mode}, ingress.Rule{Filter: "v/+", Agent: "a", Run: mode})
	}
	in.Merged = in.Rules
	return in.Decode(topic, []byte(payload), retained)
}

// publish checks the outcomes of a live message.
func (n *node) publish(modes, topic, payload, want string) {
	n.T.Helper()
	if got := fmt.Sprint(n.Deliver(decodeFor(modes, topic, payload, false)...)); got != "["+want+"]" {
		n.T.Errorf("%s on %s: %s, want %s", payload, topic, got, want)
	}
}

func cloudEventWith(id, data string) string {
	return `{"specversion":"1.0","source":"/v","type":"t","id":"` + id + `","data":` + data + `}`
}

func waitFor(id, topic, due string) string {
	return fmt.Sprintf(`{"commands":[{"type":"timeout","id":%q,"data":%[1]q,"topic":%q%s}]}`, id, topic, due)
}

func (n *node) mustHaveAwaited(want string) {
	n.T.Helper()
	got := n.Value(`SELECT COALESCE(group_concat(run_name || (CAST(data AS TEXT) -> 'waits'), ' ' ORDER BY id), '')
		FROM inbox WHERE type = ?`, journal.TypeMessage)
	if got != want {
		n.T.Errorf("the messages are for %s, want %s", got, want)
	}
}

func TestMessageReachesTheWaitsThatPrecedeIt(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(obeying), "b": agent.Func(obeying)}, Options{})
	n.Send("a", "one", "", waitFor("exact", "v/1", ""))
	n.Send("a", "one", "", waitFor("any", "v/#", `,"in":"1h"`))
	n.Send("a", "two", "", waitFor("exact", "v/2", `,"at":"2999-01-01T00:00:00Z"`))
	n.Send("b", "other", "", waitFor("exact", "v/1", ""))

	commits := n.Value("SELECT commit_seq FROM meta")
	n.publish("{listen}", "v/1", "{}", "unawaited")
	if n.Value("SELECT commit_seq FROM meta") != commits {
		t.Error("a message that no run awaits has caused a commit")
	}

	n.settle()
	n.publish("{listen}", "v/1", "{}", "stored")
	n.publish("{listen}", "v/2", `{"cancel":["any"]}`, "stored")
	n.settle()
	n.publish("{listen}", "v/3", "{}", "unawaited")
	n.publish("{listen}", "v/1/deeper", "{}", "unawaited")
	n.mustHaveAwaited(`one["exact","any"] one["any"] two["exact"]`)
}

func TestStoredRetainedMessageReachesNoWorkflow(t *testing.T) {
	t.Parallel()
	if in := decodeFor("{start} {overlap} {listen}", "v/1", "{}", true); len(in) != 0 {
		t.Errorf("inputs: %v", in)
	}
}

func TestMessageIsJudgedByItsArrivalAndNotByItsCommit(t *testing.T) {
	t.Parallel()
	runInBubble(t, "", func(t *testing.T) {
		n := newNode(t, singleAgent(obeying), Options{})
		in := append(decodeFor("{listen}", "v/1", "{}", false), decodeFor("{listen}", "v/1", "{}", false)...)
		in[0].Arrived = time.Now()
		advance(time.Millisecond)

		n.Send("a", "r", "", waitFor("w", "v/1", `,"in":"100ms"`))
		n.settle()
		in[1].Arrived = time.Now()
		advance(time.Second)

		if out, err := n.Receive(t.Context(), in); fmt.Sprint(out) != "[unawaited stored]" {
			t.Errorf("outcomes: %v, %v", out, err)
		}
		if last := n.Value("SELECT type FROM inbox ORDER BY due_us DESC LIMIT 1"); last != "timeout" {
			t.Error("the message has not passed the timeout")
		}
	})
}

func TestWaitEndsWithItsTimer(t *testing.T) {
	t.Parallel()
	for _, delay := range []string{"0s", "10s"} {
		runInBubble(t, delay, func(t *testing.T) {
			n := newNode(t, singleAgent(obeying), Options{})
			n.Send("a", "r", "", waitFor("w", "v/1", `,"in":"`+delay+`"`))
			n.settle()
			advance(time.Minute)
			n.publish("{listen}", "v/1", "{}", "unawaited")

			queued := decodeFor("{listen}", "v/1", `{"cancel":["w"]}`, false)
			queued[0].CatchingUp = true
			n.Deliver(queued...)
			n.settle()
			if got := n.Value("SELECT count(*) FROM inbox WHERE type = 'timeout' AND cancelled_step = 2"); got != "1" {
				t.Error("a queued message has not passed the overdue timer")
			}
		})
	}
}

func TestWaitFollowsARewind(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{})
	n.Send("a", "r", "", waitFor("w", "v/1", ""))
	n.settle()

	for range 2 {
		n.publish("{listen}", "v/1", `{"cancel":["w"]}`, "stored")
		n.settle()
		n.publish("{listen}", "v/1", "{}", "unawaited")
		n.Rewind("r", 1)
	}
	n.Rewind("r", 0)
	n.publish("{listen}", "v/1", "{}", "unawaited")
}

func TestEndedRunKeepsNoAwaitedMessage(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{})
	n.Send("a", "done", "", waitFor("w", "v/1", ""))
	n.Send("a", "forced", "", waitFor("w", "v/1", ""))
	n.settle()

	n.publish("{listen}", "v/1", `{"next":"done"}`, "stored")
	n.publish("{listen}", "v/1", "{}", "stored")
	_, err := admin.ForceCancel(t.Context(), n.store, "d", "forced", "")
	if err != nil {
		t.Fatal(err)
	}
	n.settle()

	n.publish("{listen}", "v/1", "{}", "unawaited")
	n.WantValue("SELECT count(*) FROM inbox WHERE outcome = 'dropped'", "3")
}

func TestRepeatedEventSatisfiesNoSecondWait(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{})
	n.publish("{listen}", "v/1", cloudEventWith("", "1"), "unawaited")
	n.Send("a", "r", "", waitFor("first", "v/1", ""))
	n.settle()

	event := cloudEventWith("1", waitFor("second", "v/1", ""))
	n.publish("{listen}", "v/1", event, "stored")
	n.settle()
	n.Send("a", "later", "", waitFor("w", "v/1", ""))
	n.settle()
	n.publish("{listen}", "v/1", event, "duplicate")
	n.publish("{listen}", "v/1", cloudEventWith("", "1"), "dead")
	n.publish("{listen}", "v/1", cloudEventWith("2", "{}"), "stored")
	n.mustHaveAwaited(`r["first"] r["first","second"] later["w"]`)
}

func TestAnswerIsStoredDespiteAFullBacklog(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{Limits: Limits{MaxBacklog: 1}})
	n.Send("a", "r", "", waitFor("w", "v/1", ""))
	n.settle()

	n.publish("{listen}", "v/1", "{}", "stored")
	if _, err := Receive(t.Context(), n.store, decodeFor("{start}", "v/1", "{}", false)); !errors.Is(err, ErrRefused) {
		t.Errorf("a start: %v", err)
	}
}

func TestMessagesForAPausedRunDoNotPileUp(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{})
	for _, run := range []string{"busy", "paused"} {
		n.Send("a", run, "", waitFor("w", "v/1", ""))
	}
	n.Send("a", "paused", "", `{"pause":"stuck"}`)
	n.settle()

	n.Deliver(slices.Repeat(decodeFor("{listen}", "v/1", "{}", false), 150)...)
	n.wantCount(150, "inbox WHERE type = 'workflow.message' AND run_name = 'busy'")
	n.wantCount(100, "inbox WHERE type = 'workflow.message' AND run_name = 'paused'")
}

func TestInvalidWaitIsRefused(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(obeying), Options{MaxAttempts: 1})
	for i, reply := range []string{waitFor("w", "v/#/1", ""), waitFor("", "v/1", ""), waitFor("w", "v/1", `,"run":"other"`)} {
		n.Send("a", fmt.Sprint("r", i), "", reply)
	}
	n.settle()

	if got := n.Value("SELECT count(*) FROM run WHERE instr(last_error, 'topic: ')"); got != "3" {
		t.Errorf("%s waits are refused, want 3", got)
	}
}

func TestStartingNodeCreatesNoWaitBeforeTheQueueHasArrived(t *testing.T) {
	t.Parallel()
	for _, connects := range []bool{true, false} {
		runInBubble(t, fmt.Sprint(connects), func(t *testing.T) {
			var caughtUp atomic.Bool
			n := newNode(t, singleAgent(obeying), Options{Relay: func(context.Context) (setup.Relay, error) {
				return setup.Relay{
					Brokers: []setup.Broker{{Role: setup.Uplink, CaughtUp: caughtUp.Load()}},
					Rules:   []setup.Rule{{Kind: setup.Subscribe, Agent: "a", Run: ingress.ModeListen}},
				}, nil
			}})
			n.Send("a", "without-input", "", `{"next":"continue","pause":"p","state":`+waitFor("w", "v/1", "")+`}`)
			n.settle()
			n.Exec("UPDATE run SET status = 'ready', wake_us = 0")

			n.start(t)
			advance(time.Second)
			n.Send("a", "r", "", waitFor("w", "v/1", ""))
			advance(time.Second)
			n.publish("{listen}", "v/1", "{}", "unawaited")

			caughtUp.Store(connects)
			if advance(time.Second); !connects {
				advance(7 * time.Second)
			}
			n.publish("{listen}", "v/1", "{}", "stored")
		})
	}
}
