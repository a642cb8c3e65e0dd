package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record/ingress"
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
		_, err = n.receive(t.Context(), []ingress.Inbound{{Tenant: "default", Agent: "a", Run: "mqtt", Type: "t", Data: []byte("1")}})
		stepped("mqtt", err)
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
		{"a", "paused", "", "; the run has 2 pending inputs, the oldest due for "},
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
