package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// blockingAgent tracks its steps in flight and blocks the steps of held runs until they are released.
type blockingAgent struct {
	mu           sync.Mutex
	started      []string // runs
	inFlight     int
	most         int
	held         map[string]chan struct{}
	ignoreCancel bool // keep blocking after the step's context is done
}

func (g *blockingAgent) hold(run string) (release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.held == nil {
		g.held = map[string]chan struct{}{}
	}
	c := make(chan struct{})
	g.held[run] = c
	return sync.OnceFunc(func() { close(c) })
}

func (g *blockingAgent) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	g.mu.Lock()
	g.started = append(g.started, s.Run)
	g.inFlight++
	g.most = max(g.most, g.inFlight)
	held := g.held[s.Run]
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		g.inFlight--
		g.mu.Unlock()
	}()
	if held != nil {
		done := ctx.Done()
		if g.ignoreCancel {
			done = nil
		}
		select {
		case <-held:
		case <-done:
			return agent.Effects{}, context.Cause(ctx)
		}
	}
	return agent.Effects{State: []byte(strconv.FormatInt(s.Number, 10))}, nil
}

func (g *blockingAgent) seen() (started []string, most int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.started), g.most
}

// crashedNode returns a node whose previous process crashed with these runs in flight.
func crashedNode(t *testing.T, g *blockingAgent, o Options, runs ...string) *node {
	t.Helper()
	agents := map[string]agent.Agent{"a": g}
	n := newNode(t, agents, o)
	for _, run := range runs {
		n.Send("a", run, "1", "{}")
		n.Send("a", run, "2", "{}")
		n.claimWith(run, claimInfo{alone: false, boot: n.boot})
	}
	n.restart(t, agents, o)
	return n
}

func TestIsolatedRetriesRunFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{}
		release := g.hold("r1")
		var log testkit.Log
		n := crashedNode(t, g, Options{Logger: log.Logger()}, "r0", "r1", "r2")
		n.Exec("UPDATE run SET alone_us = 5 WHERE name = 'r0'") // r0 had an isolated retry after an earlier crash
		n.Send("a", "fresh", "1", "{}")
		stop := n.start(t)
		testkit.Eventually(t, "the first isolated retry", func() bool { started, _ := g.seen(); return len(started) == 1 })
		n.Send("a", "later", "1", "{}")
		n.Wake()
		if got := n.Value(`SELECT group_concat(status || COALESCE(claim_alone, ''), ' ')
			FROM (SELECT * FROM run WHERE name LIKE 'r%' ORDER BY name)`); got != "running running1 running" {
			t.Errorf("during the first isolated retry: got runs %s, want only r1 claimed, and alone", got)
		}
		if err := testutil.CollectAndCompare(n.Executor, strings.NewReader(`# HELP postrider_runs Runs by status.
# TYPE postrider_runs gauge
postrider_runs{status="done"} 0
postrider_runs{status="failed"} 0
postrider_runs{status="idle"} 0
postrider_runs{status="paused"} 0
postrider_runs{status="ready"} 4
postrider_runs{status="running"} 1
postrider_runs{status="unhosted"} 0
postrider_runs{status="waiting"} 0
`), "postrider_runs"); err != nil {
			t.Error(err)
		}
		if d := n.Show("r2"); d.Status != "ready" {
			t.Errorf("a run that awaits an isolated retry is shown as %s, want ready", d.Status)
		}
		release()
		testkit.Eventually(t, "all runs are idle", func() bool { return n.Value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0" })
		stop()
		started, _ := g.seen()
		// Each run takes one isolated step, and then normal scheduling resumes.
		if len(started) != 8 || !slices.Equal(started[:3], []string{"r1", "r2", "r0"}) {
			t.Errorf("got steps of runs %v, want 8 steps starting with r1, r2, r0", started)
		}
		for _, s := range []string{"runs=3", "isolated retries ended"} {
			if !strings.Contains(log.String(), s) {
				t.Errorf("the log lacks %q:\n%s", s, log.String())
			}
		}
	})
}

// No step overtakes an isolated retry: at most one step is in flight until the last isolated retry finishes.
func TestIsolatedRetriesDoNotOverlap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{}
		var runs []string
		for i := range 20 {
			runs = append(runs, fmt.Sprint("r", i))
		}
		last := g.hold("r19")
		n := crashedNode(t, g, Options{}, runs...)
		for i := range 20 {
			n.Send("a", fmt.Sprint("fresh", i), "1", "{}")
		}
		n.start(t)
		testkit.Eventually(t, "the last isolated retry", func() bool { started, _ := g.seen(); return len(started) == 20 })
		if _, most := g.seen(); most != 1 {
			t.Errorf("%d steps were in flight at once, want 1", most)
		}
		last()
		testkit.Eventually(t, "all runs are idle", func() bool { return n.Value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0" })
		n.WantValue("SELECT sum(attempts) FROM run", "0")
	})
}

// A slow isolated retry ends isolation and is not cancelled.
func TestSlowRetryEndsIsolation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{}
		release := g.hold("r0")
		n := crashedNode(t, g, Options{Alone: 30 * time.Millisecond, Poll: 5 * time.Millisecond}, "r0", "r1", "r2")
		n.Send("a", "fresh", "1", "{}")
		n.start(t)
		testkit.Eventually(t, "the other runs are idle", func() bool {
			return n.Value("SELECT count(*) FROM run WHERE status = 'idle'") == "3"
		})
		if got := n.stepStatus("r0"); got != "running, 0" {
			t.Errorf("slow isolated retry: got status and attempts %s, want running, 0", got)
		}
		release()
		testkit.Eventually(t, "the slow run finishes its steps", func() bool {
			return n.Show("r0").Step == 2 && n.Show("r0").Status == "idle"
		})
	})
}

// No isolated retry starts later than Options.Alone after start-up, however many are waiting.
func TestNoIsolatedRetryStartsLate(t *testing.T) {
	t.Parallel()
	g := &blockingAgent{}
	n := crashedNode(t, g, Options{}, "r0", "r1", "r2")
	n.isolation.started = time.Now().Add(-time.Hour)
	var wg sync.WaitGroup
	delay, err := n.scheduleIsolated(t.Context(), t.Context(), &wg)
	wg.Wait()
	if err != nil || delay != 0 || n.isolation.active {
		t.Errorf("got delay %s, error %v, isolation active = %v; want 0, nil, false", delay, err, n.isolation.active)
	}
	n.WantValue("SELECT group_concat(DISTINCT status) FROM run", "ready")
}

// Another process may change a run that awaits an isolated retry. That must stall neither the run nor the other retries.
func TestRunChangedDuringIsolationIsNotStuck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		act  func(n *node, other *sqlite.Store)
		want string // expected final state of r1
	}{
		"rewound": {func(n *node, other *sqlite.Store) {
			if _, err := admin.Rewind(context.Background(), other, "d", "r1", 0, ""); err != nil {
				n.T.Fatalf("%v", err)
			}
		}, "idle, 0"},
		"its input withdrawn": {func(n *node, other *sqlite.Store) {
			err := other.Write(context.Background(), func(ctx context.Context, tx *sqlite.Tx) error {
				var run, input int64
				if err := tx.Get(ctx, "SELECT id, claim_input FROM run WHERE name = 'r1'", nil, &run, &input); err != nil {
					return err
				}
				if _, _, err := tx.Exec(ctx, "UPDATE inbox SET ended_us = 1, outcome = 'dropped' WHERE id = ?", input); err != nil {
					return err
				}
				return runstate.Withdraw(ctx, tx, run, input)
			})
			testkit.Must(n.T, err)
		}, "idle, 0"},
		"paused": {func(n *node, other *sqlite.Store) {
			n.Exec("UPDATE run SET status = 'paused' WHERE name = 'r1'")
		}, "paused, 0"},
		"more input": {func(n *node, other *sqlite.Store) { n.Send("a", "r1", "3", "{}") }, "idle, 0"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			for _, isolatedRun := range []string{"r0", "r1"} {
				g := &blockingAgent{}
				release := g.hold(isolatedRun)
				n := crashedNode(t, g, Options{Poll: 5 * time.Millisecond}, "r0", "r1", "r2")
				n.start(t)
				testkit.Eventually(t, "an isolated retry of "+isolatedRun, func() bool {
					started, _ := g.seen()
					return slices.Contains(started, isolatedRun)
				})
				c.act(n, n.openSecondStore(t))
				release()
				testkit.Eventually(t, "all runs are idle or paused", func() bool {
					return n.Value("SELECT count(*) FROM run WHERE status NOT IN ('idle', 'paused')") == "0"
				})
				if got := n.stepStatus("r1"); got != c.want {
					t.Errorf("r1 changed during the isolated retry of %s: got status and attempts %q, want %q", isolatedRun, got, c.want)
				}
			}
		})
	}
}

func TestUnhostedRunDoesNotBlockIsolation(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "gone": agent.Func(scripted)}, noBackoff)
	n.Send("gone", "g", "1", "{}")
	n.Send("gone", "h", "1", "{}")
	n.Send("a", "r", "1", "{}")
	n.claimWith("g", claimInfo{alone: true, boot: n.boot})
	n.claimWith("h", claimInfo{alone: false, boot: n.boot})
	n.restart(t, singleAgent(scripted), noBackoff)
	stop := n.start(t)
	testkit.Eventually(t, "the hosted run takes its step and the others are unhosted", func() bool {
		return n.Show("r").Step == 1 && n.stepStatus("g") == "unhosted, 0" && n.stepStatus("h") == "unhosted, 0"
	})
	stop()
	n.restart(t, map[string]agent.Agent{"gone": agent.Func(scripted)}, noBackoff)
	n.start(t)
	testkit.Eventually(t, "the runs that were unhosted take their steps", func() bool {
		return n.Show("g").Step == 1 && n.Show("h").Step == 1
	})
}

// The old process finishes a step while its run awaits an isolated retry. Neither its commit nor its failure is stored.
func TestClaimAwaitingIsolatedRetryIsFenced(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", `{"events": [{"type": "e"}]}`)
	c := n.claimWith("r", n.claimInfo())
	plan := n.plan(c)
	n.takeOver(t)
	before := dump(t, n.store, false)
	for name, unit := range map[string]sqlite.Unit{
		"commit": n.committing(c, plan, false),
		"failure": func(ctx context.Context, tx *sqlite.Tx) error {
			return failStep(ctx, tx, c, failure{status: "waiting"})
		},
		"release": func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, c) },
	} {
		if err := n.store.Write(t.Context(), unit); !errors.Is(err, history.ErrFenced) {
			t.Errorf("%s: %v", name, err)
		}
		mustEqual(t, name, dump(t, n.store, false), before)
	}
	n.settle()
	n.MustBe("r", "idle", "1")
}

// After a crash, an input that awaits an isolated retry is not reported as running.
func TestInputAwaitingIsolatedRetryIsNotRunning(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "x", "{}")
	n.claimNext(t)
	n.Exec("UPDATE run SET claim_alone = 0") // others were in flight too
	state := func() string {
		in, err := query.FindInput(t.Context(), n.store, "d", "r", "x")
		testkit.Must(t, err)
		return in.State
	}
	if got := state(); got != query.InputRunning {
		t.Errorf("in flight: got state %s, want running", got)
	}
	n.restart(t, singleAgent(scripted), noBackoff)
	if got := state(); got != query.InputPending || n.Show("r").Status != "ready" {
		t.Errorf("awaiting an isolated retry: got state %s and run status %s, want pending and ready", got, n.Show("r").Status)
	}
	n.settle()
	if got := state(); got != query.InputConsumed {
		t.Errorf("after the isolated retry: got state %s, want consumed", got)
	}
}
