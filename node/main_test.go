package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"postrider/agent"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// echo stores its input as the state and publishes it. Some input types make it fail or end the run.
func echo(_ context.Context, s agent.Step) (agent.Effects, error) {
	effects := agent.Effects{State: s.Input.Data, Events: []agent.Event{{Type: "echoed", Data: s.Input.Data}}}
	switch s.Input.Type {
	case "terminal", "retryable":
		return effects, &agent.Error{Code: agent.Code(s.Input.Type), Message: "out of paper"}
	case "done":
		effects.Next = agent.Done
	}
	return effects, nil
}

// echoOptions returns the options of a node n1 that hosts echo as agent a.
func echoOptions(t *testing.T) Options {
	return Options{Name: "n1", Agents: map[string]agent.Agent{"a": agent.Func(echo)}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "node.db") }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open opens a node that is closed when the test ends.
func open(t *testing.T, path string, o Options) *Node {
	t.Helper()
	n, err := Open(t.Context(), path, o)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	return n
}

// start calls run in a goroutine. stop, or the end of the test, cancels it and expects nil.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := testkit.Receive(t, "shutdown", done); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

func send(t *testing.T, n *Node, in Input) Sent {
	t.Helper()
	sent, err := n.Send(t.Context(), in)
	must(t, err)
	return sent
}

func wait(t *testing.T, n *Node, sent Sent) error {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	return n.Wait(ctx, sent)
}

func startBroker(t *testing.T) Broker {
	t.Helper()
	return Broker{URL: mqtttest.StartBroker(t).URL()}
}
