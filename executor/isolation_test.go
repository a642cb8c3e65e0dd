package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

// gateway is a node that a test can kill. Its agent "valves" is declared as app.devices does, and the others are ordinary.
// The type of an input says what its step does:
//
//	sleep-10s   takes that long
//	crash-10s   crashes the node after that long
//	tick-10s    takes that long, and sets a timer for another such step
//
// The step of any other input is scripted.
type gateway struct {
	*node
	test    *testing.T
	kill    func()
	crashed chan struct{}

	mu   sync.Mutex
	done map[string]time.Time // by run and type
}

func (g *gateway) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input == nil {
		return agent.Effects{}, nil
	}

	verb, text, _ := strings.Cut(s.Input.Type, "-")
	duration, _ := time.ParseDuration(text)
	select {
	case <-time.After(duration):
	case <-ctx.Done():
		return agent.Effects{}, context.Cause(ctx)
	}

	switch verb {
	case "crash":
		g.crashed <- struct{}{}
		<-ctx.Done()
		return agent.Effects{}, context.Cause(ctx)
	case "tick":
		s.Input.Data = []byte(timer(s.Input.Type, "1s"))
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.done[s.Run+" "+s.Input.Type] = time.Now()
	return scripted(ctx, s)
}

func timer(inputType, in string) string {
	return fmt.Sprintf(`{"commands":[{"type":%q,"in":%q,"data":{}}]}`, inputType, in)
}

// backgroundWork is an agent that goes on working after each step with an input, as a concurrent workflow does.
type backgroundWork struct{ *gateway }

func (b backgroundWork) Traits() trait.Set { return trait.Set{Deferrer: b} }

func (backgroundWork) Interrupt(_, _, _ string) {}

func (b backgroundWork) StepOrDefer(ctx context.Context, s agent.Step) (agent.Effects, context.Context, error) {
	effects, err := b.Step(ctx, s)
	if s.Input == nil || s.Input.Type != "begin" {
		return effects, nil, err
	}
	effects.Next = agent.Continue
	return effects, context.WithoutCancel(ctx), err
}

func startGateway(t *testing.T) *gateway {
	g := &gateway{test: t, crashed: make(chan struct{}, 1), done: map[string]time.Time{}}
	g.node = withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})
	g.run()
	t.Cleanup(func() { g.kill() })
	return g
}

// run starts a process. Once that is killed, it can write nothing more.
func (g *gateway) run() {
	ctx, cancel := context.WithCancel(context.Background())
	store := testkit.OpenStore(g.test, g.path, "n1", sqlite.Options{BeforeStatement: func(string) error { return ctx.Err() }})
	g.Executor = New(store, "n1", map[string]agent.Agent{"a": g, "b": backgroundWork{g}, "c": g, "valves": g},
		Options{Pure: []string{"valves"}, Unattended: []string{"valves"}, Poll: time.Second, Grace: 1})

	var running sync.WaitGroup
	running.Go(func() {
		if err := g.Run(ctx); err != nil {
			g.test.Error(err)
		}
	})
	g.kill = func() {
		cancel()
		running.Wait()
		testkit.Must(g.test, store.Close())
	}
	synctest.Wait()
}

func (g *gateway) killAndRestart() {
	g.kill()
	g.run()
}

func (g *gateway) give(agentName, run, inputType, data string) {
	g.test.Helper()
	in := Input{Tenant: "d", Agent: agentName, Run: run, Type: inputType, Source: "cli", Data: []byte(data)}
	_, err := g.Submit(g.test.Context(), in)
	testkit.Must(g.test, err)
	synctest.Wait()
}

func (g *gateway) mustBeOnTime(step string, due time.Time) {
	g.test.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if at, ok := g.done[step]; !ok || at.Sub(due) > time.Second {
		g.test.Errorf("%s: taken %v, %s after it was due", step, ok, at.Sub(due))
	}
}

func withGateway(t *testing.T, test func(t *testing.T, g *gateway)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, startGateway(t)) })
}

func TestTimersAndDevicesDoNotWaitForAnIsolatedRetry(t *testing.T) {
	withGateway(t, func(t *testing.T, g *gateway) {
		due := time.Now().Add(10 * time.Second)
		g.give("valves", "valve", "hold", timer("close", "10s"))
		g.give("a", "relay", "set", `{"commands":[{"type":"fire","in":"10s","data":
			{"commands":[{"agent":"a","run":"lamp","type":"off","data":{}}]}}]}`)
		g.give("a", "queued", "set", timer("fire", "10s"))
		g.give("a", "slow", "sleep-50s", "{}")
		g.give("a", "interrupted", "set", timer("fire", "10s"))
		g.give("a", "interrupted", "sleep-500ms", "{}")
		g.killAndRestart()
		g.give("a", "queued", "report", "{}")

		advance(5 * time.Second)
		pressed := time.Now()
		g.give("valves", "other", "press", "{}")
		advance(10 * time.Second)

		g.WantValue("SELECT status FROM run WHERE name = 'slow'", "running")
		g.mustBeOnTime("other press", pressed)
		for _, step := range []string{"valve close", "lamp off", "queued fire"} {
			g.mustBeOnTime(step, due)
		}
		g.mustBeOnTime("interrupted fire", due.Add(500*time.Millisecond))
	})
}

func TestHealthReportsTheRunsThatIsolationHoldsUp(t *testing.T) {
	withGateway(t, func(t *testing.T, g *gateway) {
		g.give("a", "slow", "sleep-50s", "{}")
		g.killAndRestart()
		g.give("valves", "valve", "hold", timer("close", "2s"))
		if advance(5 * time.Second); g.Stalls() != "" {
			t.Errorf("while no run waits: %q", g.Stalls())
		}

		g.give("a", "new", "order", "{}")
		if advance(5 * time.Second); !strings.Contains(g.Stalls(), "due runs waiting: 1") || g.Show("new").Step != 0 {
			t.Errorf("while a run waits, at step %d: %q", g.Show("new").Step, g.Stalls())
		}
		if advance(45 * time.Second); g.Stalls() != "" || g.Show("new").Step != 1 {
			t.Errorf("afterwards, at step %d: %q", g.Show("new").Step, g.Stalls())
		}
	})
}

func TestCrashBesideAnIsolatedRetryCountsAgainstNobody(t *testing.T) {
	for name, c := range map[string]struct{ agent, timer string }{
		"a timer":               {"a", "sleep-5s"},
		"a device":              {"valves", "sleep-5s"},
		"a function of ctx.run": {"b", "begin"},
	} {
		t.Run(name, func(t *testing.T) {
			withGateway(t, func(t *testing.T, g *gateway) {
				g.give(c.agent, "other", "set", timer(c.timer, "10s"))
				g.give("a", "slow", "sleep-50s", "{}")
				g.killAndRestart()
				g.WantValue("SELECT sum(attempts) FROM run", "1")

				advance(12 * time.Second)
				g.killAndRestart()
				g.WantValue("SELECT sum(attempts) FROM run", "1")
			})
		})
	}
}

func TestTimersOfOtherAgentsAreOnTimeAfterASecondCrash(t *testing.T) {
	for name, inFlight := range map[string]func(g *gateway){
		"during a timer":            func(g *gateway) { g.give("c", "other", "set", timer("sleep-5s", "10s")) },
		"during a device's command": func(g *gateway) { g.give("a", "other", "set", holdIn10s) },
	} {
		t.Run(name, func(t *testing.T) {
			withGateway(t, func(t *testing.T, g *gateway) {
				due := time.Now().Add(30 * time.Second)
				g.give("valves", "valve", "hold", timer("close", "30s"))
				g.give("a", "sleeper", "set", timer("wake", "30s"))
				inFlight(g)
				g.give("a", "slow", "sleep-50s", "{}")
				g.killAndRestart()
				advance(12 * time.Second)
				g.WantValue("SELECT count(*) FROM run WHERE status = 'running'", "2")
				g.killAndRestart()

				advance(20 * time.Second)
				g.mustBeOnTime("valve close", due)
				g.mustBeOnTime("sleeper wake", due)
			})
		})
	}
}

const holdIn10s = `{"commands":[{"type":"fire","in":"10s","data":
	{"commands":[{"agent":"valves","run":"valve","type":"sleep-5s","data":{}}]}}]}`

// Each crash finds one agent in flight. When that has to wait, the other has a timer due.
func TestCrashingInputIsFoundAmongTimersThatTakeTurns(t *testing.T) {
	withGateway(t, func(t *testing.T, g *gateway) {
		g.give("b", "first", "set", timer("tick-9s", "1s"))
		g.give("c", "second", "set", timer("tick-9s", "16s")) // during the second retry of the poison
		g.give("a", "poison", "crash-5s", "{}")
		g.killAndRestart()
		for range 2 {
			testkit.Receive(t, "a crash", g.crashed)
			g.killAndRestart()
		}

		g.WantValue("SELECT attempts FROM run WHERE name = 'poison'", "1")
		testkit.Receive(t, "a crash", g.crashed)
		g.killAndRestart()
		g.WantValue("SELECT attempts FROM run WHERE name = 'poison'", "2")
	})
}

// The ticks are in flight nearly all the time, so they would hide the cause of every crash.
func TestCrashingInputIsFoundAmongBusyTimers(t *testing.T) {
	for name, c := range map[string]struct {
		tickers []string
		delay   string // of the input; "": it is no timer
	}{
		"timers":            {tickers: []string{"a", "b"}},
		"devices":           {tickers: []string{"valves", "valves"}},
		"a timer crashes":   {tickers: []string{"a", "valves"}, delay: "3s"},
		"nothing else runs": {},
	} {
		t.Run(name, func(t *testing.T) {
			withGateway(t, func(t *testing.T, g *gateway) {
				for i, name := range c.tickers {
					g.give(name, fmt.Sprint("ticker", i), fmt.Sprintf("tick-%ds", 9+2*i), "{}")
				}
				if c.delay == "" {
					g.give("a", "poison", "crash-5s", "{}")
				} else {
					g.give("a", "poison", "set", timer("crash-5s", c.delay))
				}

				for crashes := 0; g.Show("poison").Status != "paused"; crashes++ {
					if crashes == 3*g.o.MaxAttempts {
						t.Fatalf("after %d crashes, the run is %s", crashes, g.stepStatus("poison"))
					}
					select {
					case <-g.crashed:
					case <-time.After(5 * time.Minute):
						t.Fatal("the input was not retried")
					}
					g.killAndRestart()
					g.WantValue("SELECT count(*) FROM run WHERE name <> 'poison' AND attempts > 0", "0")
				}
			})
		})
	}
}
