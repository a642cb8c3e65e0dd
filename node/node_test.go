package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestInputSentBeforeRunReachesAFold(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"own relay", "separate relay", "dev"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			path, o, broker := newPath(t), echoOptions(t), startBroker(t)
			if mode == "dev" {
				o.Name, o.Dev = "", &Dev{}
			} else {
				var log testkit.Log
				start(t, func(ctx context.Context) error {
					return RunFold(ctx, DevFoldPath(path), FoldOptions{Broker: broker, Logger: log.Logger()})
				})
				testkit.Eventually(t, "the fold is subscribed", func() bool { return log.Count("msg=subscribed") > 0 })
			}
			if mode == "own relay" {
				o.Broker = broker
			}
			n := open(t, path, o)
			const data = `{ "n": 1.0, "text": "<&>" }`
			sent := send(t, n, Input{Agent: "a", Data: []byte(data)})
			start(t, n.Run)
			if mode == "separate relay" {
				start(t, func(ctx context.Context) error {
					return RunRelay(ctx, path, RelayOptions{Broker: broker, Logger: o.Logger})
				})
			}
			f, err := fold.Open(t.Context(), DevFoldPath(path), fold.Options{Store: sqlite.Options{ReadOnly: true}})
			must(t, err)
			defer f.Close()
			var got string
			testkit.Eventually(t, "the fold has the event", func() bool {
				return f.Reader().QueryRow("SELECT data FROM record WHERE type = 'echoed'").Scan(&got) == nil
			})
			run, err := query.Show(t.Context(), n.Store(), "default", sent.Run)
			if err != nil || got != data || string(run.State) != data {
				t.Errorf("event %s, state %s, error %v; want %s", got, run.State, err, data)
			}
		})
	}
}

func TestOpenLocksTheDatabaseUntilClose(t *testing.T) {
	t.Parallel()
	path, o := newPath(t), echoOptions(t)
	first := open(t, path, o)
	o.Name, o.Listen = "", mqtttest.Port(t)
	if _, err := Open(t.Context(), path, o); !errors.Is(err, ErrLocked) {
		t.Fatalf("second Open: %v", err)
	}
	must(t, first.Close())
	if n := open(t, path, o); n.Name() != "n1" || n.HTTPAddr() != o.Listen { // the failed Open released its port
		t.Errorf("reopened as %q on %q", n.Name(), n.HTTPAddr())
	}
}

// blockingAgent blocks in its step until it is cancelled, and records the calls that have returned.
type blockingAgent struct{ returned []string }

func (a *blockingAgent) Step(ctx context.Context, _ agent.Step) (agent.Effects, error) {
	<-ctx.Done()
	a.returned = append(a.returned, "Step")
	return agent.Effects{}, ctx.Err()
}

func (a *blockingAgent) Close(context.Context) error {
	a.returned = append(a.returned, "Close")
	return nil
}

func TestCloseStopsRunAndWaitsForAgents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, o, a := newPath(t), echoOptions(t), &blockingAgent{}
		o.Agents["a"] = a
		n := open(t, path, o)
		sent := send(t, n, Input{Agent: "a"})
		start(t, n.Run)
		synctest.Wait()
		if err := n.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "only once") {
			t.Errorf("second Run: %v", err)
		}
		must(t, n.Close())
		if !slices.Equal(a.returned, []string{"Step", "Close"}) {
			t.Errorf("before Close returned, the agent returned from %v", a.returned)
		}
		_, sendErr := n.Send(t.Context(), Input{Agent: "a"})
		for call, err := range map[string]error{"Wait": wait(t, n, sent), "Send": sendErr} {
			if !errors.Is(err, ErrStopped) {
				t.Errorf("%s after Close: %v", call, err)
			}
		}

		n = open(t, path, echoOptions(t))
		start(t, n.Run)
		must(t, wait(t, n, sent)) // the interrupted step runs again
	})
}

func TestRunStoppedDuringStartupReturnsNil(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	must(t, open(t, newPath(t), echoOptions(t)).Run(ctx))

	n := open(t, newPath(t), echoOptions(t))
	must(t, n.Close())
	must(t, n.Run(t.Context()))
}
