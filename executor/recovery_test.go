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

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// claimWith claims the next step of a run with the claim info h, and leaves it in flight.
func (n *node) claimWith(run string, h claimInfo) *claim {
	n.t.Helper()
	id, err := strconv.ParseInt(n.value("SELECT id FROM run WHERE name = ?", run), 10, 64)
	if err != nil {
		n.t.Fatalf("%v", err)
	}
	var c *claim
	n.write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		c, err = claimStep(ctx, tx, id, n.hosted, h)
		return err
	})
	if c == nil {
		n.t.Fatalf("run %s has no step to claim", run)
	}
	return c
}

// stepStatus returns a run's status, whether it awaits an isolated retry, and its failed attempts.
func (n *node) stepStatus(run string) string {
	n.t.Helper()
	return n.value("SELECT status || iif(status = 'running' AND claim_alone IS NULL, ', waits', '') || ', ' || attempts FROM run WHERE name = ?", run)
}

func TestCrashCountsOnlyAgainstTheSoleStepInFlight(t *testing.T) {
	t.Parallel()
	const alone, beside = true, false
	boot := func(n *node, alone bool) claimInfo { return claimInfo{alone: alone, boot: n.boot} }
	for name, c := range map[string]struct {
		before func(n *node)
		a, b   string // expected stepStatus of the two runs
	}{
		"alone":                       {func(n *node) { n.claimWith("a", boot(n, alone)) }, "running, waits, 1", "ready, 0"},
		"two steps in flight":         {func(n *node) { n.claimWith("a", boot(n, alone)); n.claimWith("b", boot(n, beside)) }, "running, waits, 0", "running, waits, 0"},
		"the other step has finished": {func(n *node) { n.claimWith("a", boot(n, beside)) }, "running, waits, 0", "ready, 0"},
		"another boot":                {func(n *node) { n.claimWith("a", claimInfo{alone: alone, boot: "before"}) }, "ready, 0", "ready, 0"},
		"an old database": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.exec("UPDATE run SET claim_alone = NULL, claim_boot = NULL")
		}, "ready, 0", "ready, 0"},
		"released": {func(n *node) {
			c := n.claimWith("a", boot(n, alone))
			n.write(func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, c) })
		}, "ready, 0", "ready, 0"},
		"clean shutdown had begun": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.markCleanShutdown(context.Background())
		}, "running, waits, 0", "ready, 0"},
		"in its isolated retry, while another waits": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.claimWith("b", boot(n, beside))
			if err := n.recoverClaims(context.Background()); err != nil {
				n.t.Fatalf("%v", err)
			}
			n.claimWith("b", boot(n, alone))
		}, "running, waits, 0", "running, waits, 1"},
		"all wait, nothing is in flight": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.claimWith("b", boot(n, beside))
			if err := n.recoverClaims(context.Background()); err != nil {
				n.t.Fatalf("%v", err)
			}
		}, "running, waits, 0", "running, waits, 0"},
		"all wait, then the power is cut": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.claimWith("b", boot(n, beside))
			n.exec("UPDATE run SET claim_alone = NULL, claim_boot = 'before'")
		}, "ready, 0", "ready, 0"},
		"the next step of a run": {func(n *node) {
			n.send("a", "a", "2", "{}")
			c := n.claimWith("a", boot(n, beside))
			c.claimInfo = boot(n, alone) // the other step has finished by now
			n.commit(c, false)
		}, "running, waits, 1", "ready, 0"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.send("a", "a", "1", "{}")
			n.send("a", "b", "1", "{}")
			c.before(n)
			n.restart(t, n.agents, noBackoff)
			if a, b := n.stepStatus("a"), n.stepStatus("b"); a != c.a || b != c.b {
				t.Errorf("a: %s, b: %s; want %s and %s", a, b, c.a, c.b)
			}
			if strings.HasSuffix(c.a, "1") && n.show("a").LastError != errCrashed.Error() {
				t.Errorf("last error: %q", n.show("a").LastError)
			}
			if got, want := n.isolation.active, strings.Contains(c.a+c.b, "waits"); got != want {
				t.Errorf("got isolation active = %v, want %v", got, want)
			}
			n.settle()
			if a, b := n.stepStatus("a"), n.stepStatus("b"); a != "idle, 0" || b != "idle, 0" {
				t.Errorf("final status and attempts: a: %s, b: %s; want idle, 0 for both", a, b)
			}
		})
	}
}

// A step that repeatedly crashes its process uses up its attempts, like a step whose agent fails.
func TestStepThatCrashesItsNodeExhaustsItsAttempts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first      string // fail: an agent failure comes first; continue: a previous step leaves it without input
		deadLetter bool
		end        string
	}{
		"paused":                              {"", false, "paused, 3"},
		"dead letter":                         {"", true, "ready, 0"},
		"paused, no input to dead-letter":     {"continue", true, "paused, 3"},
		"paused, step without input":          {"continue", false, "paused, 3"},
		"paused, after an agent failure":      {"fail", false, "paused, 3"},
		"dead letter, after an agent failure": {"fail", true, "ready, 0"},
	} {
		t.Run(name, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			o := Options{MaxAttempts: 3, BackoffMin: 1, BackoffMax: 1, DeadLetter: c.deadLetter, Metrics: reg}
			n := newNode(t, singleAgent(scripted), o)
			next := "wait"
			if c.first == "continue" {
				next = c.first
			}
			n.send("a", "r", "1", `{"events": [{"type": "e"}], "next": "`+next+`"}`)
			ends := 3
			if c.first == "fail" {
				cl := n.claimWith("r", n.claimInfo())
				v := n.classify(cl, errors.New("broken"))
				n.write(func(ctx context.Context, tx *sqlite.Tx) error { return failStep(ctx, tx, cl, v) })
				ends = 2
			}
			if c.first == "continue" {
				n.commit(n.claimWith("r", n.claimInfo()), true)
			}
			for range ends {
				if !strings.Contains(n.stepStatus("r"), "waits") && strings.HasPrefix(n.stepStatus("r"), "running") {
					t.Fatalf("a step is still in flight after recovery: %s", n.stepStatus("r"))
				}
				testkit.Eventually(t, "the run can be claimed", func() bool {
					return n.value("SELECT 1 FROM run WHERE name = 'r' AND (status = 'running' OR wake_us <= ?)", n.store.SteadyUS()) == "1"
				})
				n.claimWith("r", n.claimInfo())
				o.Metrics = prometheus.NewRegistry()
				n.restart(t, n.agents, o)
			}
			if got := n.stepStatus("r"); got != c.end {
				t.Errorf("got status and attempts %q, want %q", got, c.end)
			}
			d := n.show("r")
			if d.LastError != errCrashed.Error() {
				t.Errorf("last error: %q", d.LastError)
			}
			if paused := strings.HasPrefix(c.end, "paused"); paused != slices.ContainsFunc(n.exported("r"), func(s string) bool {
				return strings.HasSuffix(s, "postrider.run.paused")
			}) {
				t.Errorf("exported: %v", n.exported("r"))
			}
			want := ""
			if c.deadLetter && c.first != "continue" {
				want = "dead: " + errCrashed.Error()
			}
			if got := n.value("SELECT outcome || ': ' || reason FROM inbox WHERE outcome IS NOT NULL"); got != want {
				t.Errorf("got input outcome %q, want %q", got, want)
			}
			outcome := "paused"
			if want != "" {
				outcome = "dead"
			}
			if got := testutil.ToFloat64(n.m.steps.WithLabelValues("a", outcome)); got != 1 {
				t.Errorf("%v steps are counted as %s, want 1", got, outcome)
			}
			n.send("a", "other", "1", "{}")
			n.settle()
			if n.show("other").Step != 1 {
				t.Error("another run did not take its step")
			}
		})
	}
}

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
		n.send("a", run, "1", "{}")
		n.send("a", run, "2", "{}")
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
		n.exec("UPDATE run SET alone_us = 5 WHERE name = 'r0'") // r0 had an isolated retry after an earlier crash
		n.send("a", "fresh", "1", "{}")
		stop := n.start(t)
		testkit.Eventually(t, "the first isolated retry", func() bool { started, _ := g.seen(); return len(started) == 1 })
		n.send("a", "later", "1", "{}")
		n.Wake()
		if got := n.value("SELECT group_concat(status || COALESCE(claim_alone, ''), ' ') FROM (SELECT * FROM run WHERE name LIKE 'r%' ORDER BY name)"); got != "running running1 running" {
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
		if d := n.show("r2"); d.Status != "ready" {
			t.Errorf("a run that awaits an isolated retry is shown as %s, want ready", d.Status)
		}
		release()
		testkit.Eventually(t, "all runs are idle", func() bool { return n.value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0" })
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
			n.send("a", fmt.Sprint("fresh", i), "1", "{}")
		}
		n.start(t)
		testkit.Eventually(t, "the last isolated retry", func() bool { started, _ := g.seen(); return len(started) == 20 })
		if _, most := g.seen(); most != 1 {
			t.Errorf("%d steps were in flight at once, want 1", most)
		}
		last()
		testkit.Eventually(t, "all runs are idle", func() bool { return n.value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0" })
		if got := n.value("SELECT sum(attempts) FROM run"); got != "0" {
			t.Errorf("got %s failed attempts, want 0", got)
		}
	})
}

// A slow isolated retry ends isolation and is not cancelled.
func TestSlowRetryEndsIsolation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{}
		release := g.hold("r0")
		n := crashedNode(t, g, Options{Alone: 30 * time.Millisecond, Poll: 5 * time.Millisecond}, "r0", "r1", "r2")
		n.send("a", "fresh", "1", "{}")
		n.start(t)
		testkit.Eventually(t, "the other runs are idle", func() bool { return n.value("SELECT count(*) FROM run WHERE status = 'idle'") == "3" })
		if got := n.stepStatus("r0"); got != "running, 0" {
			t.Errorf("slow isolated retry: got status and attempts %s, want running, 0", got)
		}
		release()
		testkit.Eventually(t, "the slow run finishes its steps", func() bool { return n.show("r0").Step == 2 && n.show("r0").Status == "idle" })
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
	if got := n.value("SELECT group_concat(DISTINCT status) FROM run"); got != "ready" {
		t.Errorf("got run statuses %s, want ready", got)
	}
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
				n.t.Fatalf("%v", err)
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
				return inbox.ReleaseRun(ctx, tx, run, input)
			})
			if err != nil {
				n.t.Fatalf("%v", err)
			}
		}, "idle, 0"},
		"paused": {func(n *node, other *sqlite.Store) {
			n.exec("UPDATE run SET status = 'paused' WHERE name = 'r1'")
		}, "paused, 0"},
		"more input": {func(n *node, other *sqlite.Store) { n.send("a", "r1", "3", "{}") }, "idle, 0"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			for _, isolatedRun := range []string{"r0", "r1"} {
				g := &blockingAgent{}
				release := g.hold(isolatedRun)
				n := crashedNode(t, g, Options{Poll: 5 * time.Millisecond}, "r0", "r1", "r2")
				n.start(t)
				testkit.Eventually(t, "an isolated retry of "+isolatedRun, func() bool { started, _ := g.seen(); return slices.Contains(started, isolatedRun) })
				c.act(n, n.openSecondStore(t))
				release()
				testkit.Eventually(t, "all runs are idle or paused", func() bool {
					return n.value("SELECT count(*) FROM run WHERE status NOT IN ('idle', 'paused')") == "0"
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
	n.send("gone", "g", "1", "{}")
	n.send("gone", "h", "1", "{}")
	n.send("a", "r", "1", "{}")
	n.claimWith("g", claimInfo{alone: true, boot: n.boot})
	n.claimWith("h", claimInfo{alone: false, boot: n.boot})
	n.restart(t, singleAgent(scripted), noBackoff)
	stop := n.start(t)
	testkit.Eventually(t, "the hosted run takes its step and the others are unhosted", func() bool {
		return n.show("r").Step == 1 && n.stepStatus("g") == "unhosted, 0" && n.stepStatus("h") == "unhosted, 0"
	})
	stop()
	n.restart(t, map[string]agent.Agent{"gone": agent.Func(scripted)}, noBackoff)
	n.start(t)
	testkit.Eventually(t, "the runs that were unhosted take their steps", func() bool { return n.show("g").Step == 1 && n.show("h").Step == 1 })
}

// A step is still running, before or after its deadline, when another executor recovers its run. Only one attempt commits.
func TestAStepThatOutlivesRecoveryChangesNothing(t *testing.T) {
	t.Parallel()
	for name, deadline := range map[string]time.Duration{"late": 20 * time.Millisecond, "in time": time.Hour} {
		runInBubble(t, name, func(t *testing.T) {
			old := &blockingAgent{ignoreCancel: true}
			release := old.hold("r")
			n := newNode(t, map[string]agent.Agent{"a": old}, Options{StepDeadline: deadline, MaxAttempts: 100, BackoffMin: 1, BackoffMax: 1})
			n.send("a", "r", "1", "{}")
			n.start(t)
			testkit.Eventually(t, "the step is in flight", func() bool { started, _ := old.seen(); return len(started) == 1 })
			advanceTime(time.Second) // beyond the short deadline

			next := New(n.openSecondStore(t), "n1", map[string]agent.Agent{"a": &blockingAgent{}}, noBackoff)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- next.Run(ctx) }()
			testkit.Eventually(t, "the next process commits the step", func() bool { return n.show("r").Step == 1 })
			release()
			testkit.Eventually(t, "the late reply is fenced", func() bool {
				return testutil.ToFloat64(n.m.steps.WithLabelValues("a", "fenced")) == 1
			})
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
			if d := n.show("r"); d.Step != 1 || d.Attempts != 0 || d.Status != "idle" || d.LSN != 1 {
				t.Errorf("got run %+v, want exactly one committed step", d.RunInfo)
			}
		})
	}
}

// The old process finishes a step while its run awaits an isolated retry. Neither its commit nor its failure is stored.
func TestClaimAwaitingIsolatedRetryIsFenced(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "r", "1", `{"events": [{"type": "e"}]}`)
	c := n.claimWith("r", n.claimInfo())
	plan := n.plan(c)
	n.takeOver(t)
	before := dump(t, n.store, false)
	for name, unit := range map[string]sqlite.Unit{
		"commit": func(ctx context.Context, tx *sqlite.Tx) error {
			_, err := commitStep(ctx, tx, c, plan, false, 10)
			return err
		},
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
	n.mustBe("r", "idle", "1")
}

// takeOver runs the recovery of a new process while this one is still alive.
func (n *node) takeOver(t *testing.T) {
	t.Helper()
	if err := New(n.store, "n1", n.agents, noBackoff).recoverClaims(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// An agent that ignores cancellation during a clean shutdown is not blamed for a crash.
func TestCleanShutdownUsesNoAttempts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{ignoreCancel: true}
		release := g.hold("r")
		n := newNode(t, map[string]agent.Agent{"a": g}, Options{Grace: 10 * time.Millisecond})
		n.send("a", "r", "1", "{}")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- n.Run(ctx) }()
		testkit.Eventually(t, "the step is in flight", func() bool { return n.value("SELECT claim_alone FROM run") == "1" })
		cancel()
		testkit.Eventually(t, "the claim is no longer marked as alone", func() bool { return n.value("SELECT claim_alone FROM run") == "0" })
		release()
		if err := testkit.Receive(t, "Run returns", done); err != nil {
			t.Error(err)
		}
		if got := n.stepStatus("r"); got != "ready, 0" && got != "idle, 0" {
			t.Errorf("got status and attempts %s, want ready or idle with 0 attempts", got)
		}
	})
}

// A claim that is made while other steps are in flight is not marked as the only step in flight.
func TestClaimsRecordWhetherOtherStepsAreInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{}
		var release []func()
		for i := range 3 {
			release = append(release, g.hold(fmt.Sprint("r", i)))
		}
		n := newNode(t, map[string]agent.Agent{"a": g}, Options{})
		n.start(t)
		for i := range 3 {
			run := fmt.Sprint("r", i)
			n.send("a", run, "1", "{}")
			n.send("a", run, "2", "{}")
			n.Wake()
			testkit.Eventually(t, "the step is in flight", func() bool { started, _ := g.seen(); return slices.Contains(started, run) })
		}
		if got := n.value("SELECT group_concat(claim_alone, ' ') FROM (SELECT * FROM run ORDER BY name)"); got != "1 0 0" {
			t.Errorf("got claim_alone %s, want 1 0 0", got)
		}
		if got := n.value("SELECT group_concat(DISTINCT claim_boot = ?) FROM run", n.store.Boot()); got != "1" {
			t.Errorf("claim_boot equals the current boot: got %s, want 1", got)
		}
		// A run's next step is claimed in the commit of the previous step, and by then it is no longer alone.
		next := g.hold("r0")
		release[0]()
		testkit.Eventually(t, "the next step is in flight", func() bool { started, _ := g.seen(); return len(started) == 4 })
		if got := n.value("SELECT claim_alone FROM run WHERE name = 'r0'"); got != "0" {
			t.Errorf("next step: got claim_alone %s, want 0", got)
		}
		next()
		release[1]()
		testkit.Eventually(t, "the other workers finish", func() bool { // wait for their workers too, because a claim counts workers
			n.mu.Lock()
			defer n.mu.Unlock()
			return len(n.active) == 1
		})
		synctest.Wait()
		next = g.hold("r2")
		release[2]()
		testkit.Eventually(t, "the last step is in flight alone", func() bool { return n.value("SELECT claim_alone FROM run WHERE status = 'running'") == "1" })
		next()
	})
}

// A fault before any statement rolls back the whole transaction, in recovery, in the claim of an isolated retry, and at the
// end of isolation.
func TestFaultBetweenAnyTwoStatementsOfRecoveryLeavesNothing(t *testing.T) {
	t.Parallel()
	fault := errors.New("fault")
	for name, act := range map[string]struct {
		alone bool
		o     Options
		unit  func(n *node) error
	}{
		"recovery":                        {false, noBackoff, func(n *node) error { return n.recoverClaims(context.Background()) }},
		"recovery that counts an attempt": {true, noBackoff, func(n *node) error { return n.recoverClaims(context.Background()) }},
		"recovery that pauses the run":    {true, Options{MaxAttempts: 1}, func(n *node) error { return n.recoverClaims(context.Background()) }},
		"recovery that dead-letters":      {true, Options{MaxAttempts: 1, DeadLetter: true}, func(n *node) error { return n.recoverClaims(context.Background()) }},
		"end of the isolated retries": {false, Options{Alone: 1}, func(n *node) error {
			_, err := n.scheduleIsolated(context.Background(), context.Background(), nil)
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), act.o)
			n.send("a", "r0", "1", "{}")
			n.send("a", "r1", "1", "{}")
			n.claimWith("r0", claimInfo{alone: act.alone, boot: n.boot})
			if !act.alone {
				n.claimWith("r1", claimInfo{alone: false, boot: n.boot})
			}
			if strings.HasPrefix(name, "end") {
				n.takeOver(t)
				n.isolation = isolation{active: true, started: time.Now().Add(-time.Second)}
			}
			before := dump(t, n.store, false)
			k := 1
			for ; ; k++ {
				i := 0
				n.before = func(string) error {
					if i++; i == k {
						return fault
					}
					return nil
				}
				err := act.unit(n)
				n.before = nil
				if err == nil {
					break
				}
				if !errors.Is(err, fault) {
					t.Fatalf("at statement %d: %v", k, err)
				}
				mustEqual(t, fmt.Sprintf("fault at statement %d", k), dump(t, n.store, false), before)
			}
			t.Logf("%d statements", k-1)
			if k < 2 {
				t.Error("no statement failed")
			}
			n.exec("UPDATE run SET status = 'ready', wake_us = 0 WHERE status = 'paused'")
			n.settle()
			if got := n.value("SELECT count(*) FROM run WHERE status = 'idle'"); got != "2" {
				t.Errorf("got %s idle runs, want 2", got)
			}
		})
	}
}
