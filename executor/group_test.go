package executor

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// selfDeclared is an agent that says whether it is pure.
type selfDeclared struct {
	agent.Func
	pure *atomic.Bool
}

func (a selfDeclared) Pure() bool { return a.pure.Load() }

func TestOnlyPureStepsShareACommit(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newSlowNode(t, singleAgent(adder), noBackoff)
		n.queue(times(3, "{}")...)
		n.settle()
		n.mustHaveGroups(1, 1, 1)

		n = newSlowNode(t, singleAgent(adder), pureA)
		n.queue(times(150, "{}")...)
		n.settle()
		n.mustHaveGroups(64, 64, 22)
		n.MustBe("r", "idle", "150")
		if n.Committed() != 150 || n.discarded() != 0 {
			t.Errorf("%d steps are counted as committed and %d as discarded, want 150 and 0", n.Committed(), n.discarded())
		}

		// A step in the middle of a group has its own checkpoint.
		n.RewindWith(admin.Rewinding{Run: "r", To: 100})
		if d := n.Show("r"); string(d.State) != "100" {
			t.Errorf("state after a rewind to step 100: %s", d.State)
		}
	})
}

func TestStepsThatContinueShareACommitUpToTheirLimit(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		o := pureA
		o.MaxContinue = 70
		n := newSlowNode(t, singleAgent(func(context.Context, agent.Step) (agent.Effects, error) {
			return agent.Effects{Next: agent.Continue}, nil
		}), o)
		n.queue("{}")
		n.settle()

		n.mustHaveGroups(64, 6)
		n.MustBe("r", "paused", "")
		if n.discarded() != 0 {
			t.Errorf("%d steps were computed beyond the pause", n.discarded())
		}
	})
}

// A reload can replace the code of an agent.
func TestAgentThatStopsBeingPureSeesOnlyCommittedStates(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var n *slowNode
		var pure atomic.Bool
		pure.Store(true)
		n = newSlowNode(t, map[string]agent.Agent{"a": selfDeclared{func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if step := n.Show("r").Step; !pure.Load() && step != s.Number-1 {
				t.Errorf("step %d was computed while step %d was the last committed one", s.Number, step)
			}
			if s.Number == maxAheadSteps+2 {
				pure.Store(false)
			}
			return adder(ctx, s)
		}, &pure}}, noBackoff)

		n.queue(times(135, "{}")...)
		n.settle()

		n.MustBe("r", "idle", "135")
		if groups := n.takeGroups(); groups[0] != maxGroupSteps || groups[len(groups)-1] != 1 {
			t.Errorf("steps per transaction: %v, want a group before the reload and single steps after it", groups)
		}
	})
}

func TestNothingOfAGroupIsVisibleBeforeItsCommit(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var notified atomic.Int64
		o := pureA
		o.Notify = func() { notified.Add(1) }
		n := newSlowNode(t, singleAgent(scripted), o)
		n.queue(times(10, `{"events": [{"type": "e"}], "messages": [{"topic": "lamp", "text": "on"}]}`)...)

		n.onStep = func() {
			if records := n.Exported("r"); notified.Load() != 0 || n.Committed() != 0 || len(records) != 1 {
				t.Errorf("before the commit: %d notifications, %d steps, records %v", notified.Load(), n.Committed(), records)
			}
		}
		n.settle()

		n.mustHaveGroups(10)
		if notified.Load() == 0 || len(n.Exported("r")) != 21 {
			t.Errorf("after the commit: %d notifications, records %v", notified.Load(), n.Exported("r"))
		}
	})
}

func TestSlowStepDoesNotDelayItsPredecessors(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		release := make(chan struct{})
		var invocations atomic.Int64
		n := newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if invocations.Add(1); s.Number == 4 {
				<-release
			}
			return adder(ctx, s)
		}), pureA)
		n.queue(times(6, "{}")...)

		begin := time.Now()
		n.start(t)
		advance(time.Microsecond)
		if d := n.Show("r"); d.Step != 3 {
			t.Errorf("%d steps are committed after %s, want the 3 before the slow one", d.Step, time.Since(begin))
		}

		close(release)
		testkit.Eventually(t, "all steps are committed", func() bool { return n.Show("r").Step == 6 })
		if invocations.Load() != 6 {
			t.Errorf("%d invocations, want one for each step", invocations.Load())
		}
	})
}

func TestFailingStepKeepsItsPredecessorsAndAloneUsesAnAttempt(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func() (agent.Effects, error){
		"error":           func() (agent.Effects, error) { return agent.Effects{}, errors.New("broken") },
		"panic":           func() (agent.Effects, error) { panic("broken") },
		"runtime.Goexit":  func() (agent.Effects, error) { runtime.Goexit(); return agent.Effects{}, nil },
		"invalid effects": func() (agent.Effects, error) { return agent.Effects{State: []byte("{")}, nil },
		"unfinished call": func() (agent.Effects, error) { return agent.Effects{Next: agent.Done}, nil }, // found by the commit
	} {
		runInBubble(t, name, func(t *testing.T) {
			o := pureA
			o.MaxAttempts, o.Calls = 1, approvalFirst{}
			var seen []string
			n := newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if seen = append(seen, s.Input.ID); s.Input.ID == "4" {
					return fail()
				}
				return scripted(ctx, s)
			}), o)
			n.queue(`{"calls": [{"tool": "pay"}]}`, "{}", "{}", "{}", "{}")
			n.settle()

			n.MustBe("r", "paused", "3")
			attempts := n.Value("SELECT group_concat(attempts, ' ') FROM (SELECT attempts FROM inbox ORDER BY id)")
			if attempts != "0 0 0 1 0" || strings.Join(seen, " ") != "1 2 3 4" {
				t.Errorf("attempts per input: %s; invoked for %v", attempts, seen)
			}
		})
	}
}

func TestStepsAfterACancelledTimerAreDiscarded(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newSlowNode(t, singleAgent(scripted), pureA)
		n.Send("a", "r", "arm", `{"commands": [{"type": "t", "id": "watchdog", "in": "1s", "data": {"state": 1000}}]}`)
		n.settle()
		n.queue("{}", `{"cancel": ["watchdog"]}`)
		n.elapsed.Add(int64(time.Minute))
		n.Send("a", "r", "late", "{}")
		n.takeGroups()
		n.settle()

		n.mustHaveGroups(2, 1)
		n.MustBe("r", "idle", "4")
		if got := strings.Join(n.StepInputs("r"), " "); got != "arm 1 2 late" || n.discarded() != 2 {
			t.Errorf("steps consumed %s, and %d were discarded; want arm 1 2 late, and 2", got, n.discarded())
		}
	})
}

func TestOperatorDiscardsTheStepsThatAreComputedAhead(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	for name, c := range map[string]struct {
		act           func(*slowNode) error
		status, state string
	}{
		"pause": {func(n *slowNode) error {
			_, err := admin.Pause(ctx, n.store, "d", "r", "")
			return err
		}, "paused", "64"},
		"cancel": {func(n *slowNode) error {
			_, err := admin.Cancel(ctx, n.store, "d", "r", "")
			return err
		}, "done", "65"},
		"rewind": {func(n *slowNode) error {
			_, err := admin.Rewind(ctx, n.store, "d", "r", 10, "")
			return err
		}, "idle", "46"}, // 10, and the 36 inputs that no step had consumed
	} {
		runInBubble(t, name, func(t *testing.T) {
			var n *slowNode
			acted := false
			n = newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if s.Number == 100 && !acted { // the action waits for the first group's transaction
					acted = true
					<-time.After(time.Nanosecond)
					if err := c.act(n); err != nil {
						t.Error(err)
					}
				}

				e, err := adder(ctx, s)
				if e.Cancellable = true; s.Cancelled {
					e.Next = agent.Done
				}
				return e, err
			}), pureA)
			n.queue(times(100, "{}")...)
			n.settle()

			n.MustBe("r", c.status, c.state)
			fenced := int(testutil.ToFloat64(n.m.steps.WithLabelValues("a", "fenced")))
			if fenced != 1 || n.discarded() < 35 || n.Value("SELECT sum(attempts) FROM inbox") != "0" {
				t.Errorf("%d steps were fenced and %d discarded; want 1 and at least 35, without a failed attempt", fenced, n.discarded())
			}
		})
	}
}

// A step that was computed for the wrong input may hang. It must not hold up the right one for its whole deadline.
func TestDiscardedStepIsCancelledAfterAGracePeriod(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var waited time.Duration
		n := newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Source == "timer" {
				begin := time.Now()
				<-ctx.Done()
				waited = time.Since(begin)
			}
			return scripted(ctx, s)
		}), pureA)
		n.Send("a", "r", "arm", `{"commands": [{"type": "t", "id": "watchdog", "in": "1s", "data": {}}]}`)
		n.settle()
		n.queue(`{"cancel": ["watchdog"]}`)
		n.elapsed.Add(int64(time.Minute))
		n.Send("a", "r", "late", "{}")
		n.settle()

		n.MustBe("r", "idle", "3")
		if waited.Round(time.Millisecond) != discardGrace || n.Value("SELECT sum(attempts) FROM inbox") != "0" {
			t.Errorf("cancelled after %s, with %s failed attempts", waited, n.Value("SELECT sum(attempts) FROM inbox"))
		}
	})
}

func TestPauseCancelsAStepThatIsComputedAhead(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		cancelled := make(chan error, 1)
		n := newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Number == 3 {
				<-ctx.Done()
				cancelled <- context.Cause(ctx)
			}
			return adder(ctx, s)
		}), pureA)
		n.queue(times(5, "{}")...)
		n.start(t)
		testkit.Eventually(t, "two steps are committed", func() bool { return n.Show("r").Step == 2 })

		n.Must(admin.Pause(t.Context(), n.store, "d", "r", ""))
		if err := testkit.Receive(t, "the step is cancelled", cancelled); !errors.Is(err, errRewound) {
			t.Errorf("cause: %v", err)
		}
		synctest.Wait()
		n.MustBe("r", "paused", "2")
	})
}

func TestShutdownCommitsTheStepsThatAreComputed(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var invocations atomic.Int64
		var n *slowNode
		n = newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if invocations.Add(1) == 100 {
				n.stopping.Store(true)
			}
			return adder(ctx, s)
		}), pureA)
		n.queue(times(300, "{}")...)
		n.work(t.Context(), 1, &worker{pool: newPool(nil, 1, 1)})

		n.MustBe("r", "ready", "100")
		if invocations.Load() != 100 {
			t.Errorf("%d invocations, want none after the start of the shutdown", invocations.Load())
		}
	})
}

func TestGroupsAreBoundedByBytesAndTime(t *testing.T) {
	t.Parallel()

	runInBubble(t, "bytes", func(t *testing.T) {
		var most int64
		var n *slowNode
		n = newSlowNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			most = max(most, s.Number-n.Committed())
			return agent.Effects{Messages: []agent.Message{{Topic: "large", Payload: make([]byte, maxGroupBytes/2)}}}, nil
		}), pureA)
		n.queue(times(24, "{}")...)
		n.settle()

		n.mustHaveGroups(slices.Repeat([]int{2}, 12)...)
		if limit := int64(maxAheadBytes / (maxGroupBytes / 2)); most > limit+1 {
			t.Errorf("%d steps were in memory, want about %d", most, limit)
		}
	})

	runInBubble(t, "time", func(t *testing.T) {
		n := newSlowNode(t, singleAgent(adder), pureA)
		n.stepCost = maxGroupTime / 5
		n.queue(times(12, "{}")...)
		n.settle()
		n.mustHaveGroups(5, 5, 2)
	})
}

func TestRunsShareTheLimitsOfATransaction(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		const runs = 8
		n := newSlowNode(t, singleAgent(adder), pureA)
		n.SendMany(runs*100, runs)
		n.consumeAll(t)

		// A transaction can be larger while the runs are starting.
		groups := slices.Sorted(slices.Values(n.takeGroups()))
		if median := groups[len(groups)/2]; median > maxGroupSteps || median <= runs {
			t.Errorf("steps per transaction: %v, want more than one for each run, and at most %d", groups, maxGroupSteps)
		}
	})
}

func TestBusyPureRunsTakeTurnsAtAWorker(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		o := pureA
		o.Workers = 1
		n := newSlowNode(t, singleAgent(adder), o)
		n.stepCost = time.Microsecond // a run that yields goes to the end of the queue
		n.SendMany(2*400, 2)
		n.consumeAll(t)

		// While the other run waits, a turn has one group.
		lead := n.Value(`SELECT max(abs(lead)) FROM (
			SELECT sum(iif(branch = 1, 1, -1)) OVER (ORDER BY id) AS lead FROM checkpoint WHERE step > 0)`)
		var steps int
		fmt.Sscan(lead, &steps)
		if groups := n.takeGroups(); steps > maxAheadSteps+maxGroupSteps || len(groups) > 50 {
			t.Errorf("one run was %d steps ahead of the other; steps per transaction: %v", steps, groups)
		}
	})
}

// A timer counts from its transaction's time, so that must not be earlier than the step.
func TestStepIsNotCommittedBeforeItsOwnTime(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var n *slowNode
		inTransaction := make(chan struct{})
		n = newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Number == 2 {
				<-inTransaction
				n.elapsed.Add(int64(time.Millisecond))
			}
			return adder(ctx, s)
		}), pureA)
		n.onStep = sync.OnceFunc(func() {
			close(inTransaction)
			<-time.After(time.Nanosecond)
		})
		n.queue(times(3, "{}")...)
		n.settle()

		n.mustHaveGroups(1, 2)
		if early := n.Value("SELECT count(*) FROM checkpoint WHERE committed_us < started_us"); early != "0" {
			t.Errorf("%s steps were committed before they started", early)
		}
	})
}

func TestCrashInAGroupIsBlamedOnlyOnItsCause(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		o := pureA
		o.MaxAttempts, o.DeadLetter = 1, true

		var n *slowNode
		var crashed atomic.Bool
		poison := fmt.Sprint(maxAheadSteps) // the furthest that a lookahead gets
		agents := singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.ID == poison {
				crashed.Store(true)
			}
			return adder(ctx, s)
		})
		n = newSlowNode(t, agents, o)
		n.queue(times(maxAheadSteps+70, "{}")...)

		// After the crash, the process commits nothing.
		n.before = func(query string) error {
			err := n.beforeStatement(query)
			if crashed.Load() {
				return sqlite.ErrClosed
			}
			return err
		}

		crashes := 0
		for n.work(t.Context(), 1, &worker{pool: newPool(nil, 1, 1)}); crashed.Load(); crashes++ {
			crashed.Store(false)
			n.restart(t, agents, o)
			n.takeGroups()
			for !crashed.Load() && n.Show("r").Status != "idle" {
				n.work(t.Context(), 1, &worker{pool: newPool(nil, 1, 1)})
			}
		}

		dead := n.Value("SELECT group_concat(input_id) FROM inbox WHERE attempts > 0 OR outcome = 'dead'")
		if crashes != 2 || dead != poison {
			t.Errorf("%d crashes, blamed on input %s; want 2, and input %s", crashes, dead, poison)
		}
		n.mustHaveGroups(64, 6)
	})
}

func TestQueuedInputsAreFoundWithoutAScan(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(adder), pureA)

	rows, err := n.store.Query(t.Context(), "EXPLAIN QUERY PLAN "+queuedInputsQuery, 1, 1, 1, 1)
	testkit.Must(t, err)
	defer rows.Close()

	var plan string
	for rows.Next() {
		var step string
		testkit.Must(t, rows.Scan(new(int), new(int), new(int), &step))
		plan += step + "\n"
	}
	if rows.Err() != nil || strings.Contains(plan, "TEMP B-TREE") || !strings.Contains(plan, "due_us=? AND id>?") {
		t.Errorf("query plan, %v:\n%s", rows.Err(), plan)
	}
}

func TestInputsDifferInEachScannedField(t *testing.T) {
	t.Parallel()
	var zero claimedInput
	for i := range zero.dest() {
		var other claimedInput
		switch field := other.dest()[i].(type) {
		case *int64:
			*field = 1
		case *string:
			*field = "x"
		case *bool:
			*field = true
		case *[]byte:
			*field = []byte("1")
		}
		if zero.equal(&other) {
			t.Errorf("column %d is not compared", i)
		}
	}
}

// The writer compares a claim while the lookahead computes its step. Only the race detector can fail this test.
func TestRestoredStepDoesNotWriteItsGroupedClaim(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(adder), pureA)
	c := &claim{grouped: true, cause: cause{restoreMark: 1}}
	committed := *c

	same := make(chan bool)
	go func() { same <- sameStep(&committed, c) }()
	n.Must(n.applyRestore(t.Context(), attemptWith(c, nil), &agent.Effects{}))
	if !<-same {
		t.Error("the claim has changed")
	}
}
