package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/runner"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

// chainNode is a node in a bubble, with a call runner. An input with a number makes its agent call the tool that many
// times in a row. The state is so large that a claim does not include it.
type chainNode struct {
	*node
	workflow            bool
	stepTime, readyTime atomic.Int64 // durations
	fail                atomic.Bool  // the next step fails

	mu        sync.Mutex
	performed map[string][]string // the arguments by run
}

func newChainNode(t *testing.T, workflow bool, o Options, concurrency int) *chainNode {
	n := &chainNode{node: newNode(t, nil, Options{}), workflow: workflow, performed: map[string][]string{}}
	r := runner.New(n.store, agent.Tools{"t": n}, runner.Options{
		Concurrency:  concurrency,
		WriteOutcome: func(ctx context.Context, unit sqlite.Unit) error { return n.WriteOutcome(ctx, unit) },
	})
	o.Calls = r
	n.Executor = New(n.store, "n1", map[string]agent.Agent{"a": n}, o)
	n.start(t)
	synctest.Wait()

	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(t.Context()) })
	t.Cleanup(running.Wait)
	n.begin("first", 0) // shows that the agent is quick
	return n
}

func (n *chainNode) Traits() trait.Set { return trait.Set{Workflow: n.workflow} }

func (n *chainNode) Step(ctx context.Context, s agent.Step) (e agent.Effects, err error) {
	select {
	case <-time.After(time.Duration(n.stepTime.Load())):
	case <-ctx.Done():
	}
	if n.fail.Swap(false) {
		return e, &agent.Error{Code: agent.Terminal, Message: "injected"}
	}

	var state struct {
		Run, Padding string
		Left         int
	}
	if err := json.Unmarshal(s.State, &state); err != nil {
		return e, err
	}
	if state.Left--; s.Input.Type != agent.TypeCallResult {
		state.Run, state.Padding = s.Run, strings.Repeat("x", 5000)
		_ = json.Unmarshal(s.Input.Data, &state.Left)
	}
	if state.Left > 0 {
		e.Calls = []agent.Call{{Tool: "t", Args: fmt.Appendf(nil, `"%s %d"`, state.Run, state.Left)}}
	}
	e.State, err = json.Marshal(state)
	return e, err
}

func (n *chainNode) Ready(context.Context) error {
	<-time.After(time.Duration(n.readyTime.Load()))
	if n.fail.Swap(false) {
		return errors.New("injected")
	}
	return nil
}

func (n *chainNode) Call(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) {
	if n.Value("SELECT count(*) FROM call WHERE ulid = ? AND status = 'started'", r.Key) != "1" {
		n.T.Errorf("call %s is performed without a committed start", r.Args)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.performed[r.Run] = append(n.performed[r.Run], string(r.Args))
	return nil, nil
}

// begin submits an input without waiting for its commit, and returns when the bubble is idle.
func (n *chainNode) begin(run string, calls int) {
	in := inputFor(run)
	in.Data = fmt.Append(nil, calls)
	go func() {
		if _, err := n.Submit(context.Background(), in); err != nil {
			n.T.Errorf("submit to %s: %v", run, err)
		}
	}()
	synctest.Wait()
}

// rollBack makes the open transaction fail, so that its units are repeated.
func (n *chainNode) rollBack() {
	_ = n.store.Write(context.Background(), func(context.Context, *sqlite.Tx) error { return errors.New("injected") })
}

// reuseClaim gives the token of the second run's lost claim to another one.
func (n *chainNode) reuseClaim() {
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := n.claimAs(ctx, tx, 2, claimInfo{boot: n.boot})
		return err
	})
}

func (n *chainNode) mustHavePerformed(run string, calls int) {
	n.T.Helper()
	var want []string
	for ; calls > 0; calls-- {
		want = append(want, fmt.Sprintf(`"%s %d"`, run, calls))
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.performed[run], want) {
		n.T.Errorf("run %s has performed %v, want %v", run, n.performed[run], want)
	}
}

func (n *chainNode) mustCost(run string, calls, commits int) {
	n.T.Helper()
	before := n.commits()
	n.begin(run, calls)
	if got := n.commits() - before; got != commits {
		n.T.Errorf("%d calls took %d commits, want %d", calls, got, commits)
	}
	n.mustHavePerformed(run, calls)
}

func TestCallCostsOneCommit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		workflow             bool
		o                    Options
		concurrency, perStep int
	}{
		"workflow":                  {workflow: true, perStep: 1},
		"one call at a time":        {workflow: true, concurrency: 1, perStep: 1},
		"pure":                      {o: pureA, perStep: 1},
		"two if the step may act":   {perStep: 2},
		"two shortly after a crash": {workflow: true, o: Options{Crashed: true}, perStep: 2},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newChainNode(t, c.workflow, c.o, c.concurrency)
			n.mustCost("r", 10, 11*c.perStep)
			n.mustCost("first", 0, c.perStep)

			if c.o.Crashed {
				advance(n.o.Alone)
				n.mustCost("later", 10, 12)
				advance(resendPeriod)
				n.mustCost("last", 10, 11)
			}
		})
	}
}

func TestStatementsOfACall(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		var count atomic.Int64
		n.before = func(string) error { count.Add(1); return nil }

		n.mustCost("short", 1, 2)
		short := count.Swap(0)
		n.mustCost("long", 2, 3)

		// An SDK's calls are parallel, and so do not search for the run's next call.
		if perCall := count.Load() - short; perCall > 18+1 {
			t.Errorf("a call and its step take %d statements", perCall)
		}
	})
}

func TestQueuedStepsStillStartEarly(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.pools["a"].resize(1)
		n.stepTime.Store(int64(sqlite.SuccessorTimeout / 2))
		for run := range 6 {
			n.begin(fmt.Sprint("r", run), 0)
		}

		advance(time.Second)
		n.stepTime.Store(0)
		n.mustCost("next", 0, 1)
	})
}

func TestTimerOfAWorkflowCostsOneCommit(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		in := inputFor("first")
		in.In, in.Data = 50*time.Millisecond, []byte("0")
		n.Must(n.Submit(t.Context(), in))

		before := n.commits()
		advance(in.In)
		if n.mustHaveConsumed(t, "2 of 2"); n.commits() != before+1 {
			t.Errorf("the timer took %d commits", n.commits()-before)
		}
	})
}

func TestStepWithoutInputDoesNotStartEarly(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		w, c := &worker{pool: n.pools["a"]}, &claim{agent: "a", state: []byte("null"), input: &claimedInput{}}
		if !n.mayStartEarly(w, c) {
			t.Fatal("a step with an input must wait")
		}
		if c.input = nil; n.mayStartEarly(w, c) {
			t.Error("a step that may execute a function need not wait")
		}
	})
}

func TestSlowSuccessorDelaysOneCommit(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"inbox", "call"} {
		runInBubble(t, table, func(t *testing.T) {
			n := newChainNode(t, true, Options{}, 0)
			map[string]*atomic.Int64{"inbox": &n.stepTime, "call": &n.readyTime}[table].Store(int64(time.Second))
			stored := func(run string) bool {
				return n.Value("SELECT count(*) FROM "+table+" WHERE run = (SELECT id FROM run WHERE name = ?)", run) == "1"
			}

			if n.begin("r", 1); stored("r") {
				t.Error("the transaction is not held")
			}
			if advance(sqlite.SuccessorTimeout); !stored("r") {
				t.Error("the transaction is held for too long")
			}

			advance(3 * time.Second)
			if n.begin("s", 1); !stored("s") {
				t.Error("the transaction is held although its successor is known to be slow")
			}
			advance(3 * time.Second)
		})
	}
}

// After the rollback, the rows of the lost work exist again, and other work may have claimed them.
func TestLostWorkLeavesNoTrace(t *testing.T) {
	t.Parallel()
	for _, slow := range []string{"step", "tool"} {
		for _, fails := range []bool{false, true} {
			runInBubble(t, fmt.Sprint(slow, "/", fails), func(t *testing.T) {
				n := newChainNode(t, slow == "step", Options{}, 0)
				delay := map[string]*atomic.Int64{"step": &n.stepTime, "tool": &n.readyTime}[slow]
				delay.Store(int64(time.Millisecond))
				n.begin("r", 2)

				n.rollBack()
				if slow == "step" {
					n.reuseClaim()
				}
				n.fail.Store(fails)
				advance(time.Millisecond)

				traces := n.Value(`SELECT (SELECT count(*) FROM call WHERE error <> '' OR attempts > 0)
					+ (SELECT count(*) FROM inbox WHERE run = 2 AND (attempts > 0 OR ? AND consumed_step))`, slow == "step")
				if traces != "0" {
					t.Error("lost work has changed the database")
				}

				n.releaseRun(t.Context(), 2, &worker{})
				advance(time.Second)
				n.mustHavePerformed("r", 2)
			})
		}
	}
}

func TestLostStepDoesNotLookAhead(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, false, pureA, 0)
		n.stepTime.Store(int64(2 * time.Millisecond))
		n.begin("r", 0)
		advance(time.Millisecond) // so that the repeated input follows the lost one
		n.rollBack()
		n.reuseClaim()

		advance(time.Second)
		n.mustHaveConsumed(t, "1 of 2")
	})
}

func TestEndOfEarlyWorkWakesWhatWaitsForItsPlace(t *testing.T) {
	t.Parallel()
	runInBubble(t, "worker", func(t *testing.T) {
		n := newChainNode(t, true, Options{Workers: 1}, 0)
		n.stepTime.Store(int64(time.Millisecond))
		n.begin("r", 0)
		n.begin("s", 0)
		n.pools["a"].saturated.Store(false) // as if r ended before the scheduler has noted that

		advance(2 * time.Millisecond)
		n.mustHaveConsumed(t, "3 of 3")
	})
	runInBubble(t, "call", func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 1)
		n.readyTime.Store(int64(2 * sqlite.SuccessorTimeout))
		n.begin("r", 1)
		n.begin("s", 1)

		advance(4 * sqlite.SuccessorTimeout)
		n.mustHavePerformed("s", 1)
	})
}

func TestLostStepThatHangsIsCancelled(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(time.Hour))
		n.begin("r", 1)
		n.stepTime.Store(0)

		n.rollBack()
		advance(discardGrace)
		n.mustHavePerformed("r", 1)
	})
}

func TestHeldClaimIsNotTakenForFenced(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(time.Millisecond))
		n.begin("first", 1)

		if again, err := n.cancelFenced(t.Context()); !again || err != nil {
			t.Errorf("got %t and %v, want a later check", again, err)
		}
		advance(2 * time.Millisecond)
		n.mustHaveConsumed(t, "3 of 3")
	})
}

func TestRewindFencesAnEarlyStepAndItsCachedState(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.begin("r", 3)
		n.stepTime.Store(int64(time.Millisecond))
		n.begin("first", 1)

		n.RewindWith(admin.Rewinding{Tenant: "d", Run: "first", To: 1})
		n.Rewind("r", 2)
		n.Must(admin.Resume(t.Context(), n.store, "d", "r", "")) // the rewind has passed a call
		advance(time.Second)

		n.mustHavePerformed("first", 1)
		if got := n.Value("SELECT group_concat(CAST(args AS TEXT)) FROM call WHERE run = 2 AND undone = 0"); got != `"r 3","r 2","r 1"` {
			t.Errorf("the calls after the rewind are %s", got)
		}
	})
}

func TestNoStepCountsAsAloneBesideAnEarlyOne(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(time.Second))
		claims := func() string {
			return n.Value("SELECT group_concat(claim_alone, '') FROM run WHERE status = 'running'")
		}

		n.pools["a"].quick.Store(false)
		n.begin("alone", 0)
		before, begin := claims(), time.Now()

		n.pools["a"].quick.Store(true)
		n.Must(n.SubmitBatch(t.Context(), []Input{inputFor("second"), inputFor("third")}))
		n.begin("early", 0)
		if after := claims(); before != "1" || after != "000" || time.Since(begin) > 0 {
			t.Errorf("claim_alone of the committed claims was %s and then %s, want 1 and 000 without a hold", before, after)
		}
		advance(2 * time.Second)
	})
}

// Nothing may depend on a poll, so all chains end before the first one.
func TestChainsSurviveRandomRollbacks(t *testing.T) {
	t.Parallel()
	for seed := range uint64(24) {
		runInBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			o := Options{Workers: 1 + random.IntN(4)}
			if seed%3 == 1 {
				o.Pure = []string{"a"}
			}
			n := newChainNode(t, seed%3 == 0, o, random.IntN(3))

			const runs, calls = 5, 4
			rollBackAt := random.IntN(runs)
			for run := range runs {
				n.stepTime.Store(random.Int64N(int64(time.Millisecond)))
				n.readyTime.Store(random.Int64N(int64(time.Millisecond)))
				n.begin(fmt.Sprint("r", run), calls)
				if advance(time.Duration(random.IntN(2000)) * time.Microsecond); run == rollBackAt {
					n.rollBack()
				}
			}

			advance(150 * time.Millisecond)
			for run := range runs {
				n.mustHavePerformed(fmt.Sprint("r", run), calls)
			}
			n.mustHaveConsumed(t, "26 of 26")
		})
	}
}

func TestStateCacheIsBoundedAndExact(t *testing.T) {
	t.Parallel()
	var cache stateCache
	const runs, size = 10_000, 2000
	state := make([]byte, size)
	for i := range runs {
		cache.store(&claim{branch: fmt.Sprint(i), step: 2, headID: 7, state: state})
	}
	cache.store(&claim{branch: "huge", step: 2, headID: 7, state: make([]byte, maxCachedBytes)})
	if n := len(cache.byBranch); n*size > maxCachedBytes || n != cache.order.Len() {
		t.Errorf("the cache has %d states in its map and %d in its list", n, cache.order.Len())
	}

	for c, want := range map[*claim]bool{
		{branch: "9999", step: 2, headID: 7}: true,
		{branch: "9998", step: 3, headID: 7}: false,
		{branch: "9997", step: 2, headID: 8}: false,
		{branch: "0", step: 2, headID: 7}:    false,
		{branch: "huge", step: 2, headID: 7}: false,
	} {
		if cache.load(c); (c.state != nil) != want {
			t.Errorf("branch %s got %d bytes", c.branch, len(c.state))
		}
	}
}

func TestWorkflowMayHaveMoreEffects(t *testing.T) {
	t.Parallel()
	for state, limit := range map[string]int{`{}`: record.MaxStepRecords, `{"postrider_journal":4}`: record.MaxWorkflowRecords} {
		for _, n := range []int{limit, limit + 1} {
			for _, e := range []agent.Effects{{Calls: make([]agent.Call, n)}, {Cancel: make([]string, n)}, {CancelCalls: make([]string, n)}} {
				e.State = []byte(state)
				if _, err := (planner{}).plan(&claim{}, e, 1, 1); strings.Contains(fmt.Sprint(err), "per step") != (n > limit) {
					t.Errorf("%d effects with the state %s: %v", n, state, err)
				}
			}
		}
	}
}
