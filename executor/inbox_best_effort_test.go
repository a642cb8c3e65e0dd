package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// The executor handles durable routes and leaves best-effort routes to the Forwarder, whose caller has a connection.
func TestForwarderSendsOnlyBestEffortInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2,best-effort", "c=n2"))
	n.Send("b", "r", "x", `{"n":9007199254740993}`)
	n.Send("c", "r", "y", "{}")
	n.Send("b@n3", "r", "z", "{}") // an explicit node bypasses the best-effort route
	n.Send("a", "s", "go", `{"commands": [{"agent": "b", "run": "r2", "type": "t", "data": {}, "id": "own"}]}`)
	n.settle()
	n.Want("commands", n.Commands(), []string{"~node 1: c@n2 r y {} hops 1", "~node 2: b@n3 r z {} hops 1"})
	f := NewForwarder(n.store, sqlite.Node{Name: "n1", Epoch: 5})
	var sent []string
	send := func(_ context.Context, r *record.Record) error {
		if err := r.Check(); err != nil {
			t.Errorf("the record is invalid: %v", err)
		}
		sent = append(sent, fmt.Sprintf("%s %d: %s@%s %s %s %s", r.Key.Run, r.LSN, r.ToAgent, r.ToNode, r.ToRun, r.InputID, r.Data))
		return nil
	}
	if k, err := f.Forward(t.Context(), send); k != 2 || err != nil {
		t.Errorf("Forward: %d, %v", k, err)
	}
	n.Want("sent", sent, []string{`~node 1: b@n2 r x {"n":9007199254740993}`, "~node 2: b@n2 r2 pr:n1/d/s/own {}"})
	if k, err := f.Forward(t.Context(), send); k != 0 || err != nil {
		t.Errorf("Forward once more: %d, %v", k, err)
	}
}

// A backlog on a best-effort route does not block other inputs.
func TestBestEffortBacklogDoesNotBlockRouter(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2,best-effort", "c=n2"))
	for i := range inbox.RouteBatchSize + 1 {
		n.Send("b", "r", fmt.Sprint("b", i), "{}")
	}
	n.Send("c", "r", "y", "{}")
	n.Must(n.router.RouteBatch(t.Context()))
	n.Want("commands", n.Commands(), []string{"~node 1: c@n2 r y {} hops 1"})
}

// If an agent is hosted here again while its input is in flight on a best-effort route, the local agent gets the input too.
// Such a route may duplicate an input but never loses it.
func TestBestEffortMayDuplicateButNeverLoses(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("a=n2,best-effort"))
	n.Send("a", "r", "x", "{}")
	sent := 0
	_, err := NewForwarder(n.store, sqlite.Node{Name: "n1"}).Forward(t.Context(), func(context.Context, *record.Record) error {
		sent++
		n.replaceExecutor(t, singleAgent(scripted))
		return nil
	})
	if err != nil || sent != 1 {
		t.Errorf("sent %d, %v", sent, err)
	}
	n.settle()
	n.MustBe("r", "idle", "1")
}

// A best-effort input that could not be sent is not overtaken by later inputs of its run. Other runs continue.
func TestFailedBestEffortInputIsNotOvertaken(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2,best-effort"))
	for i := range 3 {
		n.Send("b", "r", fmt.Sprint("x", i), "{}")
		n.Send("b", "s", fmt.Sprint("y", i), "{}")
	}
	f := NewForwarder(n.store, sqlite.Node{Name: "n1", Epoch: 1})
	var sent []string
	failed := false
	forward := func() {
		t.Helper()
		_, err := f.Forward(t.Context(), func(_ context.Context, r *record.Record) error {
			if !failed {
				failed = true
				return errors.New("no PUBACK")
			}
			sent = append(sent, r.InputID)
			return nil
		})
		if (err != nil) != (len(sent) == 0) {
			t.Fatal(err)
		}
	}
	forward()
	n.Send("b", "r", "x3", "{}")
	forward()
	n.Want("sent while x0 awaits its retry", sent, []string{"y0", "y1", "y2"})
	n.Exec("UPDATE inbox SET next_us = 1")
	forward()
	n.Want("sent after the retry", sent, []string{"y0", "y1", "y2", "x0", "x1", "x2", "x3"})
}

// If a run is paused before its first step, new inputs from any sender queue behind the paused input. After a resume, all
// are handed over in order.
func TestNewInputsQueueBehindAPausedInput(t *testing.T) {
	t.Parallel()
	o := routed("b=n2")
	o.MaxAttempts = 1
	failing := func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, errors.New("no") }
	n := newNode(t, map[string]agent.Agent{"b": agent.Func(failing)}, o)
	n.Send("b", "r", "first", "{}")
	n.settle()
	n.MustBe("r", "paused", "null")
	n.restart(t, singleAgent(scripted), o)
	n.Send("b", "r", "second", "{}")
	n.Send("a", "s", "1", `{"commands": [{"agent": "b", "run": "r", "type": "t", "id": "third"}]}`)
	n.settle()
	n.Deliver(mqttInput("b", "r", "fourth", "{}"))
	n.settle()
	if got := n.sentCommandIDs(); got != "" {
		t.Errorf("sent commands %s, want none while the run is paused", got)
	}
	n.Must(admin.Resume(t.Context(), n.store, "d", "r", ""))
	n.settle()
	if got := n.sentCommandIDs(); got != "first second pr:n1/d/s/third fourth" {
		t.Errorf("sent commands %s, want all four in order of arrival", got)
	}
}

// After a failure the next scan restarts from the beginning, so the failed inputs are retried first.
func TestFailedBatchIsRetriedFirst(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2"))
	for i := range inbox.RouteBatchSize + 1 {
		n.Send("b", fmt.Sprint("r", i), fmt.Sprint("x", i), "{}")
	}
	fault := errors.New("fault")
	n.before = func(string) error { return fault }
	if _, err := n.router.RouteBatch(t.Context()); !errors.Is(err, fault) {
		t.Fatal(err)
	}
	n.before = nil
	n.Must(n.router.RouteBatch(t.Context()))
	if got := n.sentCommandIDs(); !strings.HasPrefix(got, "x0 x1 ") {
		t.Errorf("sent commands %s, want x0 and x1 first", got)
	}
}
