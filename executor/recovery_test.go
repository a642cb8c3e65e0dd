package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// claimInfo is what a claim stores for the recovery from a crash.
type claimInfo struct {
	alone bool
	boot  string
}

func (n *node) claimInfo() claimInfo { return claimInfo{n.hasOneWorker(), n.boot} }

// claimAs is claimStep without a worker, in a process that h describes.
func (n *node) claimAs(ctx context.Context, tx *sqlite.Tx, run int64, h claimInfo) (*claim, error) {
	defer n.stopping.Store(n.stopping.Swap(false)) // tests set it to take single steps, and no claim is alone then

	c, err := n.findStep(ctx, tx, run)
	if c == nil {
		return nil, err
	}

	c.alone = c.alone && h.alone
	return c, runstate.Claim(ctx, tx, c.fence(), c.claimedStep(), h.boot)
}

// claimWith claims the next step of a run with the claim info h, and leaves it in flight.
func (n *node) claimWith(run string, h claimInfo) *claim {
	n.T.Helper()
	id := n.RunID(run)
	var c *claim
	n.Write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		c, err = n.claimAs(ctx, tx, id, h)
		return err
	})
	if c == nil {
		n.T.Fatalf("run %s has no step to claim", run)
	}
	return c
}

// stepStatus returns a run's status, whether it awaits an isolated retry, and its failed attempts.
func (n *node) stepStatus(run string) string {
	n.T.Helper()
	return n.Value("SELECT status || iif(status = 'running' AND claim_alone IS NULL, ', waits', '') || ', ' || attempts FROM run WHERE name = ?", run)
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
			n.Exec("UPDATE run SET claim_alone = NULL, claim_boot = NULL")
		}, "ready, 0", "ready, 0"},
		"released": {func(n *node) {
			c := n.claimWith("a", boot(n, alone))
			n.Write(func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, c) })
		}, "ready, 0", "ready, 0"},
		"clean shutdown had begun": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.markCleanShutdown(context.Background())
		}, "running, waits, 0", "ready, 0"},
		"in its isolated retry, while another waits": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.claimWith("b", boot(n, beside))
			testkit.Must(n.T, n.recoverClaims(context.Background()))
			n.claimWith("b", boot(n, alone))
		}, "running, waits, 0", "running, waits, 1"},
		"all wait, nothing is in flight": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.claimWith("b", boot(n, beside))
			testkit.Must(n.T, n.recoverClaims(context.Background()))
		}, "running, waits, 0", "running, waits, 0"},
		"all wait, then the power is cut": {func(n *node) {
			n.claimWith("a", boot(n, alone))
			n.claimWith("b", boot(n, beside))
			n.Exec("UPDATE run SET claim_alone = NULL, claim_boot = 'before'")
		}, "ready, 0", "ready, 0"},
		"the next step of a run": {func(n *node) {
			n.Send("a", "a", "2", "{}")
			c := n.claimWith("a", boot(n, beside))
			n.commit(c, false) // the other step has finished by now
		}, "running, waits, 1", "ready, 0"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.Send("a", "a", "1", "{}")
			n.Send("a", "b", "1", "{}")
			c.before(n)
			n.restart(t, n.agents, noBackoff)
			if a, b := n.stepStatus("a"), n.stepStatus("b"); a != c.a || b != c.b {
				t.Errorf("a: %s, b: %s; want %s and %s", a, b, c.a, c.b)
			}
			if strings.HasSuffix(c.a, "1") && n.Show("a").LastError != errCrashed.Error() {
				t.Errorf("last error: %q", n.Show("a").LastError)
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
			n.Send("a", "r", "1", `{"events": [{"type": "e"}], "next": "`+next+`"}`)
			ends := 3
			if c.first == "fail" {
				cl := n.claimWith("r", n.claimInfo())
				v := n.failureOf(&attempt{claim: cl}, errors.New("broken"))
				n.Write(func(ctx context.Context, tx *sqlite.Tx) error { return failStep(ctx, tx, cl, v) })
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
					return n.Value("SELECT 1 FROM run WHERE name = 'r' AND (status = 'running' OR wake_us <= ?)", n.store.SteadyUS()) == "1"
				})
				n.claimWith("r", n.claimInfo())
				o.Metrics = prometheus.NewRegistry()
				n.restart(t, n.agents, o)
			}
			if got := n.stepStatus("r"); got != c.end {
				t.Errorf("got status and attempts %q, want %q", got, c.end)
			}
			d := n.Show("r")
			if d.LastError != errCrashed.Error() {
				t.Errorf("last error: %q", d.LastError)
			}
			if paused := strings.HasPrefix(c.end, "paused"); paused != slices.ContainsFunc(n.Exported("r"), func(s string) bool {
				return strings.HasSuffix(s, "postrider.run.paused")
			}) {
				t.Errorf("exported: %v", n.Exported("r"))
			}
			want := ""
			if c.deadLetter && c.first != "continue" {
				want = "dead: " + errCrashed.Error()
			}
			n.WantValue("SELECT outcome || ': ' || reason FROM inbox WHERE outcome IS NOT NULL", want)
			outcome := "paused"
			if want != "" {
				outcome = "dead"
			}
			if got := testutil.ToFloat64(n.m.steps.WithLabelValues("a", outcome)); got != 1 {
				t.Errorf("%v steps are counted as %s, want 1", got, outcome)
			}
			n.Send("a", "other", "1", "{}")
			n.settle()
			if n.Show("other").Step != 1 {
				t.Error("another run did not take its step")
			}
		})
	}
}

// A step is still running, before or after its deadline, when another executor recovers its run. Only one attempt commits.
func TestAStepThatOutlivesRecoveryChangesNothing(t *testing.T) {
	t.Parallel()
	for name, deadline := range map[string]time.Duration{"late": 20 * time.Millisecond, "in time": time.Hour} {
		runInBubble(t, name, func(t *testing.T) {
			old := &blockingAgent{ignoreCancel: true}
			release := old.hold("r")
			n := newNode(t, map[string]agent.Agent{"a": old}, Options{StepDeadline: deadline, MaxAttempts: 100, BackoffMin: 1, BackoffMax: 1})
			n.Send("a", "r", "1", "{}")
			n.start(t)
			testkit.Eventually(t, "the step is in flight", func() bool { started, _ := old.seen(); return len(started) == 1 })
			advance(time.Second) // beyond the short deadline

			next := New(n.openSecondStore(t), "n1", map[string]agent.Agent{"a": &blockingAgent{}}, noBackoff)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- next.Run(ctx) }()
			testkit.Eventually(t, "the next process commits the step", func() bool { return n.Show("r").Step == 1 })
			release()
			testkit.Eventually(t, "the late reply is fenced", func() bool {
				return testutil.ToFloat64(n.m.steps.WithLabelValues("a", "fenced")) == 1
			})
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
			if d := n.Show("r"); d.Step != 1 || d.Attempts != 0 || d.Status != "idle" || d.LSN != 1 {
				t.Errorf("got run %+v, want exactly one committed step", d.RunInfo)
			}
		})
	}
}

// takeOver runs the recovery of a new process while this one is still alive.
func (n *node) takeOver(t *testing.T) {
	t.Helper()
	testkit.Must(t, New(n.store, "n1", n.agents, noBackoff).recoverClaims(t.Context()))
}

// An agent that ignores cancellation during a clean shutdown is not blamed for a crash.
func TestCleanShutdownUsesNoAttempts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &blockingAgent{ignoreCancel: true}
		release := g.hold("r")
		n := newNode(t, map[string]agent.Agent{"a": g}, Options{Grace: 10 * time.Millisecond})
		n.Send("a", "r", "1", "{}")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- n.Run(ctx) }()
		testkit.Eventually(t, "the step is in flight", func() bool { return n.Value("SELECT claim_alone FROM run") == "1" })
		cancel()
		testkit.Eventually(t, "the claim is no longer marked as alone", func() bool { return n.Value("SELECT claim_alone FROM run") == "0" })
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
			n.Send("a", run, "1", "{}")
			n.Send("a", run, "2", "{}")
			n.Wake()
			testkit.Eventually(t, "the step is in flight", func() bool { started, _ := g.seen(); return slices.Contains(started, run) })
		}
		n.WantValue("SELECT group_concat(claim_alone, ' ') FROM (SELECT * FROM run ORDER BY name)", "1 0 0")
		if got := n.Value("SELECT group_concat(DISTINCT claim_boot = ?) FROM run", n.store.Boot()); got != "1" {
			t.Errorf("claim_boot equals the current boot: got %s, want 1", got)
		}
		// A run's next step is claimed in the commit of the previous step, and by then it is no longer alone.
		next := g.hold("r0")
		release[0]()
		testkit.Eventually(t, "the next step is in flight", func() bool { started, _ := g.seen(); return len(started) == 4 })
		if got := n.Value("SELECT claim_alone FROM run WHERE name = 'r0'"); got != "0" {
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
		testkit.Eventually(t, "the last step is in flight alone", func() bool { return n.Value("SELECT claim_alone FROM run WHERE status = 'running'") == "1" })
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
			n.Send("a", "r0", "1", "{}")
			n.Send("a", "r1", "1", "{}")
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
			n.Exec("UPDATE run SET status = 'ready', wake_us = 0 WHERE status = 'paused'")
			n.settle()
			n.WantValue("SELECT count(*) FROM run WHERE status = 'idle'", "2")
		})
	}
}
