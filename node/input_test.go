package node

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record"
)

// No time passes in the bubble, so the executor never polls.
func TestInputsWakeTheExecutor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := open(t, newPath(t), echoOptions(t))
		start(t, n.Run)
		synctest.Wait()
		stepped := func(run string, err error) {
			t.Helper()
			must(t, err)
			synctest.Wait()
			if got, err := query.Show(t.Context(), n.Store(), "default", run); err != nil || got.Step != 1 {
				t.Errorf("run %s is at step %d: %v", run, got.Step, err)
			}
		}
		_, err := n.Send(t.Context(), Input{Agent: "a", Run: "go"})
		stepped("go", err)
		_, err = httpIngress{n}.Submit(t.Context(), executor.Input{Tenant: "default", Agent: "a", Run: "http", Type: "t", Data: []byte("1")})
		stepped("http", err)
		_, err = n.receive(t.Context(), []record.Inbound{{Tenant: "default", Agent: "a", Run: "mqtt", Type: "t", Data: []byte("1")}})
		stepped("mqtt", err)
	})
}

func TestCallResultClaimsItsStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, answer := echoOptions(t), make(chan json.RawMessage)
		o.Agents["a"], o.Tools = agent.Func(payer), agent.Tools{"pay": agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) {
			return <-answer, nil
		})}
		n := open(t, newPath(t), o)
		start(t, n.Run)
		read := func() (commits, steps int) {
			synctest.Wait()
			must(t, n.Store().Get(t.Context(), "SELECT commit_seq, (SELECT count(consumed_step) FROM inbox) FROM meta", nil, &commits, &steps))
			return commits, steps
		}
		send(t, n, Input{Agent: "a"})
		before, _ := read()
		answer <- nil
		if after, steps := read(); after-before != 2 || steps != 2 {
			t.Errorf("the result and its step took %d commits, and the run has taken %d steps; want 2 and 2", after-before, steps)
		}
	})
}

func TestSendFillsInDefaultsAndRejectsBadInput(t *testing.T) {
	t.Parallel()
	n := open(t, newPath(t), echoOptions(t))
	sent := send(t, n, Input{Agent: "a", At: time.Now().Add(time.Hour)})
	in, err := query.FindInput(t.Context(), n.Store(), "default", sent.Run, sent.ID)
	if err != nil || in.Type != "message" || string(in.Data) != "null" || in.Source != "go" || in.State != query.InputWaiting {
		t.Errorf("stored %+v: %v", in, err)
	}
	for want, in := range map[error]Input{ErrNotFound: {Agent: "nobody"}, ErrInvalid: {Agent: "a", Data: []byte("{")}} {
		if _, err := n.Send(t.Context(), in); !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", in, err, want)
		}
	}
}

func TestWaitReportsTheOutcome(t *testing.T) {
	t.Parallel()
	o := echoOptions(t)
	o.Steps.MaxAttempts = 1
	n := open(t, newPath(t), o)
	reasons := map[Sent]string{}
	for _, c := range []struct{ agent, run, typ, reason string }{
		{"a", "ok", "", ""},
		{"a@n2", "remote", "", ""},
		{"a", "dead", "terminal", "is dead: agent says terminal: out of paper"},
		{"a", "paused", "retryable", "is paused: agent says retryable: out of paper"},
		{"a", "paused", "", "its run is paused"},
		{"a", "ended", "done", ""},
		{"a", "ended", "", "its run is done"},
	} {
		reasons[send(t, n, Input{Agent: c.agent, Run: c.run, Type: c.typ})] = c.reason
	}
	stop := start(t, n.Run)
	for sent, reason := range reasons {
		err := wait(t, n, sent)
		if reason == "" && err != nil || reason != "" && !(errors.Is(err, ErrNotConsumed) && strings.Contains(err.Error(), reason)) {
			t.Errorf("run %s: got %v, want %q", sent.Run, err, reason)
		}
	}

	timer := send(t, n, Input{Agent: "a", In: time.Hour})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := n.Wait(ctx, timer); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("past the deadline: %v", err)
	}
	stop()
	if err := wait(t, n, timer); !errors.Is(err, ErrStopped) {
		t.Errorf("after Run returned: %v", err)
	}
}
