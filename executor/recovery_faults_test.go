//go:build faults

package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// runInChild runs this test binary as a node on n's database until it settles or dies. env holds the settings for
// recoveryChild.
func (n *node) runInChild(t *testing.T, env ...string) (died bool) {
	t.Helper()
	died, _ = storetest.Spawn(t, n.path, "recovery", env...)
	return died
}

// recoveryChild is the node of runInChild. Its agent kills the process in run "poison". With TOGETHER, steps block until
// that many are in flight. With LAST, the kill waits until all other runs are idle. With VICTIM, the agent also kills the
// process in that run. With AT, the process dies before that statement.
func recoveryChild(path string) {
	number := func(name string) int64 {
		i, err := strconv.ParseInt(cmp.Or(os.Getenv(name), "0"), 10, 64)
		if err != nil {
			panic(err)
		}
		return i
	}
	together, at := number("TOGETHER"), number("AT")
	var inFlight, statements atomic.Int64
	all := make(chan struct{})
	n := withFixture(panicTester{}, &node{})
	decide := agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if together > 0 {
			if inFlight.Add(1) == together {
				close(all)
			}
			<-all
		}
		switch {
		case s.Run == "poison" && os.Getenv("LAST") != "":
			testkit.Eventually(n.T, "all other runs are idle", func() bool { return n.Value("SELECT count(*) FROM run WHERE status <> 'idle'") == "1" })
			storetest.Kill()
		case s.Run == "poison", s.Run == os.Getenv("VICTIM"):
			storetest.Kill()
		case together > 0:
			<-ctx.Done()
			return agent.Effects{}, context.Cause(ctx)
		}
		return agent.Effects{State: []byte(strconv.FormatInt(s.Number, 10)), Events: []agent.Event{{Type: "e"}}}, nil
	})
	store, err := sqlite.Open(context.Background(), path, sqlite.NodeSchema("n1", path), sqlite.Options{
		Clocks: sqlite.Clocks{Boot: os.Getenv("BOOT")},
		BeforeStatement: func(string) error {
			if statements.Add(1) == at {
				storetest.Kill()
			}
			return nil
		}})
	if err != nil {
		panic(err)
	}
	n.Executor = New(store, "n1", singleAgent(decide), Options{DeadLetter: os.Getenv("DEAD_LETTER") != "", Poll: 2 * time.Millisecond, Alone: time.Hour, Grace: testkit.Timeout})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	testkit.Eventually(n.T, "all runs are idle or paused", func() bool {
		return n.lastScan.Load() != nil && n.Value("SELECT count(*) FROM run WHERE status NOT IN ('idle', 'paused')") == "0"
	})
	cancel()
	if err := errors.Join(<-done, store.Close()); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// poisonedNode returns a stopped node with 64 runs of one input each. One of the inputs kills the process.
func poisonedNode(t *testing.T) *node {
	t.Helper()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for i := range 64 {
		run := fmt.Sprint("r", i)
		if i == 40 {
			run = "poison"
		}
		n.Send("a", run, "1", "{}")
	}
	return n
}

// checkHealthyRuns checks that each of the other 63 runs has taken its step once and has no failed attempts.
func (n *node) checkHealthyRuns() {
	n.T.Helper()
	got := n.Value(`SELECT count(*) || ' runs, ' || count(DISTINCT i.id) || ' inputs, ' || sum(b.head_lsn) || ' records'
		FROM run r JOIN branch b ON b.id = r.live JOIN inbox i ON i.run = r.id AND i.consumed_branch = b.id AND i.consumed_step = 1
		WHERE r.name <> 'poison' AND r.status = 'idle' AND r.attempts = 0 AND b.head_step = 1 AND i.outcome IS NULL`)
	if got != "63 runs, 63 inputs, 126 records" {
		n.T.Errorf("healthy runs: got %s, want 63 runs, 63 inputs, 126 records", got)
	}
}

// An input that kills its process uses up its attempts, and then pauses its run or becomes a dead letter. The other 63
// inputs in flight are each consumed once, without failed attempts.
func TestPoisonInputAmong64(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		deadLetter, poison, input string
		victim                    string // a run that is also killed, in its isolated retry
		deaths                    int    // one with all in flight, one per attempt, and the victim's
	}{
		"paused":      {"", "paused, 5", "", "", 6},
		"dead letter": {"1", "idle, 0", "dead: " + errCrashed.Error(), "", 6},
		"killed again between the isolated retries": {"", "paused, 5", "", "r20", 7},
		"killed again in the last isolated retry":   {"1", "idle, 0", "dead: " + errCrashed.Error(), "r63", 7},
		"killed again in the first isolated retry":  {"", "paused, 5", "", "r0", 7},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := poisonedNode(t)
			deaths := 0
			for env := []string{"TOGETHER=64"}; n.runInChild(t, append(env, "DEAD_LETTER="+c.deadLetter)...); {
				if deaths++; deaths > 20 {
					t.Fatal("the node crashed more than 20 times")
				}
				env = []string{}
				if c.victim != "" && n.Value("SELECT alone_us FROM run WHERE name = ?", c.victim) == "" {
					env = append(env, "VICTIM="+c.victim)
				}
			}
			if deaths != c.deaths {
				t.Errorf("got %d crashes, want %d", deaths, c.deaths)
			}
			n.checkHealthyRuns()
			if got := n.stepStatus("poison"); got != c.poison {
				t.Errorf("poison run: got status and attempts %q, want %q", got, c.poison)
			}
			if got := n.Value("SELECT outcome || ': ' || reason FROM inbox WHERE run_name = 'poison'"); got != c.input {
				t.Errorf("poison input: got outcome %q, want %q", got, c.input)
			}
			if got := n.Show("poison").LastError; got != errCrashed.Error() {
				t.Errorf("poison run: got last error %q, want errCrashed", got)
			}
			if n.runInChild(t) {
				t.Error("the node crashed again after the poison input had used up its attempts")
			}
		})
	}
}

// Power cuts never count as failed attempts, even if the same step is the only one in flight each time.
func TestPowerLossUsesNoAttempts(t *testing.T) {
	t.Parallel()
	n := poisonedNode(t)
	for i := range 8 {
		env := []string{"BOOT=" + strconv.Itoa(i)}
		if i == 0 {
			env = append(env, "TOGETHER=64")
		} else {
			env = append(env, "LAST=1")
		}
		if !n.runInChild(t, env...) {
			t.Fatal("the node exited normally, want a crash")
		}
		if got := n.Value("SELECT group_concat(name) FROM run WHERE attempts > 0 OR status IN ('paused', 'failed')"); got != "" {
			t.Fatalf("after %d power cuts, these runs have failed attempts or have stopped: %s", i+1, got)
		}
	}
	n.WantValue("SELECT count(*) FROM inbox WHERE outcome IS NOT NULL", "0")
	if got := n.stepStatus("poison"); got != "running, 0" {
		t.Errorf("poison run: got status and attempts %s, want running, 0", got)
	}
	n.checkHealthyRuns()
}

// A process is killed externally before each statement of recovery and of the isolated retries. The next process reaches the
// same result as without the kill, and each step is taken once.
func TestKillBetweenAnyTwoStatementsOfIsolatedRetries(t *testing.T) {
	t.Parallel()
	template := newNode(t, singleAgent(scripted), noBackoff)
	for _, run := range []string{"r0", "r1", "r2"} {
		template.Send("a", run, "1", "{}")
		template.claimWith(run, claimInfo{alone: false, boot: template.boot})
	}
	image := template.snapshot(t)
	var most int
	for k := 1; ; k++ {
		n := image.clone(t)
		died := n.runInChild(t, "AT="+strconv.Itoa(k))
		if died && n.runInChild(t) {
			t.Fatalf("killed at statement %d: the next process crashed too", k)
		}
		n.Executor = New(n.openSecondStore(t), "n1", singleAgent(scripted), noBackoff)
		if got := n.Value(`SELECT group_concat(r.status || r.attempts || b.head_step || b.head_lsn) FROM run r JOIN branch b ON b.id = r.live`); got != "idle012,idle012,idle012" {
			t.Errorf("killed at statement %d: got final status, attempts, step and LSN %s, want idle012 for each run", k, got)
		}
		testkit.Must(t, n.store.Close())
		if most = k; !died {
			break
		}
	}
	if t.Logf("%d statements", most-1); most < 40 {
		t.Errorf("only %d statements", most-1)
	}
}
