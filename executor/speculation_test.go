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
	"postrider/executor/internal/inbox"
	"postrider/executor/runner"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

// chainNode is a node in a bubble, with a call runner. An input with a number makes its agent call the tool that many
// times in a row. The state is so large that a claim does not include it.
type chainNode struct {
	*node
	workflow            bool
	stepTime, readyTime atomic.Int64 // durations
	callTime            atomic.Int64
	fail                atomic.Bool // the next step fails

	mu        sync.Mutex
	performed map[string][]string // the arguments by run
	seen      map[string][]string // the types of the inputs that the agent has got, by run
	inStep    map[string]bool
}

func newChainNode(t *testing.T, workflow bool, o Options, concurrency int) *chainNode {
	n := &chainNode{node: newNode(t, nil, Options{}), workflow: workflow}
	n.performed, n.seen, n.inStep = map[string][]string{}, map[string][]string{}, map[string]bool{}
	r := runner.New(n.store, agent.Tools{"t": n}, runner.Options{
		Concurrency:  concurrency,
		WriteOutcome: func(ctx context.Context, unit sqlite.Unit) error { return n.WriteOutcome(ctx, unit) },
		WriteResult: func(ctx context.Context, r *runner.Result, unit sqlite.Unit) error {
			return n.WriteResult(ctx, r, unit)
		},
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
	defer n.enter(s)()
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

func (n *chainNode) enter(s agent.Step) (leave func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.inStep[s.Run] {
		n.T.Errorf("run %s has two steps at once", s.Run)
	}
	n.inStep[s.Run] = true
	n.seen[s.Run] = append(n.seen[s.Run], s.Input.Type)

	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.inStep[s.Run] = false
	}
}

func (n *chainNode) mustHaveSeen(run string, steps int) {
	n.T.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.seen[run]) != steps {
		n.T.Errorf("the agent has got the inputs %v of run %s, want %d", n.seen[run], run, steps)
	}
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
	<-time.After(time.Duration(n.callTime.Load()))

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

// failGroup runs the writes of the next d in one transaction with a unit that fails, so that they are repeated.
func (n *chainNode) failGroup(d time.Duration) {
	go func() {
		_ = n.store.Write(context.Background(), func(context.Context, *sqlite.Tx) error { <-time.After(d); return nil })
	}()
	advance(d - 1)
	_ = n.store.Write(context.Background(), func(context.Context, *sqlite.Tx) error { return errors.New("injected") })
	synctest.Wait()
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

		if perCall := count.Load() - short; perCall > 10 {
			t.Errorf("a call and its step take %d statements", perCall)
		}
	})
}

func TestStepsThatWaitForASlotDoNotEndSpeculation(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.pools["a"].resize(1)
		n.stepTime.Store(int64(maxStepWait / 2))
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

func TestMessageForAWorkflowCostsOneCommit(t *testing.T) {
	t.Parallel()
	for name, message := range map[string]ingress.Inbound{
		"existing run":  {Run: "first"},
		"new run":       {Run: "r"},
		"generated run": {},
		"series":        {Run: "dead", Mode: ingress.ModeStart, Topic: "button"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newChainNode(t, true, Options{}, 0)
			message.Tenant, message.Agent, message.Type, message.Source = "d", "a", "t", "mqtt:button"
			message.Data = []byte("0")

			before := n.commits()
			n.Must(n.Receive(t.Context(), []ingress.Inbound{message}))
			synctest.Wait()
			if n.mustHaveConsumed(t, "2 of 2"); n.commits() != before+1 {
				t.Errorf("the message took %d commits", n.commits()-before)
			}
		})
	}
}

// Another message takes the name that the speculative step has seen.
func TestStepIsNotCommittedToARunWithAnotherName(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(2 * time.Millisecond))

		var senders sync.WaitGroup
		for range 2 {
			senders.Go(func() {
				n.Must(n.Receive(t.Context(), []ingress.Inbound{{
					Tenant: "d", Agent: "a", Run: "dead", Type: "t", Source: "mqtt:button", Data: []byte("1"),
					Mode: ingress.ModeOverlap, Topic: "button",
				}}))
			})
		}
		senders.Wait()
		advance(time.Second)

		runs := strings.Fields(n.Value("SELECT group_concat(name, ' ') FROM run WHERE id > 1"))
		if len(runs) != 2 {
			t.Fatalf("the runs are %v", runs)
		}
		for _, run := range runs {
			n.mustHavePerformed(run, 1) // the call's argument has the name that the step has seen
		}
	})
}

// Only the second message is expected, as when it also answers the wait of another run.
func TestSpeculationKeepsTheOrderOfABatch(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(time.Millisecond))

		first := ingress.Inbound{Tenant: "d", Agent: "a", Run: "first", Type: "t", Source: "mqtt:t", Data: []byte("-1")}
		second := first
		second.Data, second.Assumed = []byte("-2"), &ingress.Assumed{}
		n.Must(inbox.Receive(t.Context(), n.store, n.WriteAndClaim, n.skip, []ingress.Inbound{first, second}))

		advance(time.Second)
		if got := n.Value("SELECT group_concat(CAST(data AS TEXT) ORDER BY consumed_step) FROM inbox"); got != "0,-1,-2" {
			t.Errorf("the run has consumed %s", got)
		}
	})
}

func TestSlowStepOrToolDelaysOneCommit(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"inbox", "call"} {
		runInBubble(t, table, func(t *testing.T) {
			n := newChainNode(t, true, Options{}, 0)
			map[string]*atomic.Int64{"inbox": &n.stepTime, "call": &n.readyTime}[table].Store(int64(time.Second))
			stored := func(run string) bool {
				return n.Value("SELECT count(*) FROM "+table+" WHERE run = (SELECT id FROM run WHERE name = ?)", run) == "1"
			}

			if n.begin("r", 1); stored("r") {
				t.Error("the write does not wait")
			}
			if advance(maxStepWait); !stored("r") {
				t.Error("the write waits too long")
			}

			advance(3 * time.Second)
			if n.begin("s", 1); !stored("s") {
				t.Error("the write waits for work that is known to be slow")
			}
			advance(3 * time.Second)
			n.mustHavePerformed("r", 1)
			n.mustHaveSeen("r", 2) // the late step is not repeated
		})
	}
}

func TestWaitForAStepDelaysNoOtherWrite(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(maxStepWait / 2))
		n.begin("r", 0)

		begin := time.Now()
		n.Write(func(context.Context, *sqlite.Tx) error { return nil })
		if time.Since(begin) > 0 {
			t.Errorf("the write has waited for %s", time.Since(begin))
		}
		advance(maxStepWait)
	})
}

func TestFailedSpeculativeStepCountsOnce(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.fail.Store(true)
		n.begin("r", 1)

		n.mustHaveSeen("r", 1)
		n.mustHaveConsumed(t, "1 of 2")
		if got := n.Value("SELECT outcome FROM inbox WHERE run = 2"); got != "dead" {
			t.Errorf("the input has the outcome %q, want a dead letter", got)
		}
	})
}

func TestAgentDoesNotSeeAnInputThatItWillNotGet(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(n *chainNode, in *Input){
		"repeated": func(_ *chainNode, in *Input) { in.ID = "once" },
		"expired":  func(_ *chainNode, in *Input) { in.ExpiresUS = 1 },
		"delayed":  func(_ *chainNode, in *Input) { in.In = time.Hour },
		"paused": func(n *chainNode, _ *Input) {
			n.Must(admin.Pause(context.Background(), n.store, "d", "r", ""))
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newChainNode(t, true, Options{}, 0)
			in := inputFor("r")
			in.ID, in.Data = "once", []byte("0")
			n.Must(n.Submit(t.Context(), in))

			in.ID = "other"
			prepare(n, &in)
			n.Must(n.Submit(t.Context(), in))
			advance(time.Second)
			n.mustHaveSeen("r", 1)
		})
	}
}

func TestInputDoesNotOvertakeTheResultOfAToolThatHasReturned(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.callTime.Store(int64(time.Second))
		n.begin("r", 1)

		n.stepTime.Store(int64(2 * time.Millisecond))
		advance(time.Second + time.Millisecond)
		n.begin("r", 0)
		n.mustHaveConsumed(t, "2 of 3") // the input is stored first

		advance(time.Second)
		got := n.Value("SELECT group_concat(source ORDER BY consumed_step) FROM inbox WHERE run = 2 AND consumed_step > 1")
		if !strings.HasPrefix(got, "call,") {
			t.Errorf("the sources of the steps are %s", got)
		}
		n.mustHaveSeen("r", 3)
	})
}

func TestInputKeepsItsPlaceWhileItWaitsForItsStep(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.stepTime.Store(int64(2 * time.Millisecond))
		n.begin("first", -1)
		advance(time.Millisecond)
		n.begin("first", -2)

		advance(time.Second)
		got := n.Value("SELECT group_concat(CAST(data AS TEXT) ORDER BY consumed_step) FROM inbox")
		if got != "0,-1,-2" {
			t.Errorf("the run has consumed %s", got)
		}
		n.mustHaveSeen("first", 3)
	})
}

func TestResultDoesNotOvertakeAnEarlierInput(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		callTime := n.o.Poll / 2
		n.callTime.Store(int64(callTime))
		n.begin("r", 1)

		// The input is due, but the executor has not polled for it yet.
		advance(callTime / 2)
		in := inputFor("r")
		in.Data = []byte("0")
		n.Must(Submit(t.Context(), n.store, in))

		advance(time.Second)
		if got := n.Value("SELECT source FROM inbox WHERE run = 2 AND consumed_step = 3"); got != "call" {
			t.Errorf("the source of the last step is %q", got)
		}
	})
}

// The operator acts while the step for the result is being computed.
func TestOperatorFencesTheStepOfAResult(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(n *chainNode){
		"pause":  func(n *chainNode) { n.Must(admin.Pause(context.Background(), n.store, "d", "r", "")) },
		"rewind": func(n *chainNode) { n.Rewind("r", 0) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newChainNode(t, true, Options{}, 0)
			n.callTime.Store(int64(time.Second))
			n.begin("r", 2)

			n.stepTime.Store(int64(2 * time.Millisecond))
			advance(time.Second + time.Millisecond)
			act(n)
			advance(5 * time.Second)

			if got := n.Value("SELECT group_concat(status) FROM call WHERE run = 2"); got != "done" {
				t.Errorf("the calls are %s, want only the first, with its result", got)
			}
			if steps := n.Value("SELECT count(*) FROM checkpoint WHERE step = 2"); steps != "0" {
				t.Error("the step of the result is committed")
			}
		})
	}
}

func TestOlderCopyStartsNoCallWithItsStep(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "UPDATE meta SET outdated = 'a fold has seen more'")
			return err
		})

		n.begin("r", 1)
		advance(time.Second)
		n.mustHaveConsumed(t, "2 of 2")
		n.mustHavePerformed("r", 0)
	})
}

// The second input creates the run while the step of the first is being computed for another branch.
func TestTwoInputsCreateOneRun(t *testing.T) {
	t.Parallel()
	for _, first := range []time.Duration{time.Millisecond, time.Hour} {
		runInBubble(t, first.String(), func(t *testing.T) {
			n := newChainNode(t, true, Options{}, 0)
			n.stepTime.Store(int64(first))
			n.begin("r", 1)
			n.stepTime.Store(0)
			n.begin("r", 0)

			advance(maxStepWait + discardGrace)
			n.mustHavePerformed("r", 1)
			n.mustHaveConsumed(t, "4 of 4")
		})
	}
}

func TestSpeculativeStepIsStoredAsItWasSeen(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var seen []string
		n := newNode(t, map[string]agent.Agent{"a": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			seen = append(seen, fmt.Sprint(s.Branch, " ", s.Input.ID, " ", s.Input.At.UnixMicro(), " ", string(s.Input.Data)))
			clear(s.Input.Data)
			<-time.After(time.Millisecond)
			return agent.Effects{Commands: []agent.Command{{Type: "t", Data: []byte("1"), In: time.Hour}}}, nil
		})}, pureA)
		n.start(t)
		synctest.Wait()

		for _, run := range []string{"first", "r", "r"} {
			n.Must(n.Submit(t.Context(), inputFor(run)))
			advance(time.Second)
		}
		stored := n.Value(`SELECT group_concat(b.ulid || ' ' || input_id || ' ' || arrived_us || ' ' || CAST(data AS TEXT))
			FROM inbox i JOIN branch b ON b.id = i.consumed_branch`)
		if want := strings.Join(seen, ","); stored != want {
			t.Errorf("the inputs are stored as\n%s\nbut the agent has seen\n%s", stored, want)
		}
		if own := n.Value("SELECT count(*) FROM inbox i JOIN run r ON r.id = i.run WHERE created_branch = r.live"); own != "3" {
			t.Errorf("%s of 3 timers belong to the branch of their step", own)
		}
	})
}

func TestEndOfSpeculativeWorkWakesWhatWaitsForItsPlace(t *testing.T) {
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
		n.readyTime.Store(int64(2 * maxStepWait))
		n.begin("r", 1)
		n.begin("s", 1)

		advance(8 * maxStepWait) // each call prepares its tool at most twice
		n.mustHavePerformed("s", 1)
	})
}

func TestRewindFencesASpeculativeStepAndItsCachedState(t *testing.T) {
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

func TestNoStepCountsAsAloneBesideASpeculativeOne(t *testing.T) {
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
		n.begin("speculative", 0)
		if after := claims(); before != "1" || after != "000" || time.Since(begin) > 0 {
			t.Errorf("claim_alone of the committed claims was %s and then %s, want 1 and 000 without a wait", before, after)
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
					n.failGroup(2 * time.Millisecond)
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

// Each step yields while more runs are ready than fit, so its run does not count as waiting for inputs.
func TestSpeculationAfterAYieldReadsNoState(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newChainNode(t, true, Options{}, 0)
		c, _, err := n.readResting(t.Context(), "r.name = ?2", "first")
		n.Must(c, err)
		n.states.store(n.states.forget(c.run).next, false)

		if c, _, err = n.readResting(t.Context(), "r.name = ?2", "first"); err != nil || !c.cached {
			t.Errorf("the claim lacks the cached state; error: %v", err)
		}
	})
}

func TestStateCacheIsBoundedAndExact(t *testing.T) {
	t.Parallel()
	var cache stateCache
	const runs, size = 10_000, 2000
	state := make([]byte, size)
	for i := range runs {
		cache.store(&claim{run: int64(i), branch: "b", step: 2, headID: 7, state: state}, true)
	}
	cache.store(&claim{run: runs, branch: "b", step: 2, headID: 7, state: make([]byte, maxCachedBytes)}, true)
	if n := len(cache.byRun); n*size > maxCachedBytes || n != cache.order.Len() {
		t.Errorf("the cache has %d states in its map and %d in its list", n, cache.order.Len())
	}

	for c, want := range map[*claim]bool{
		{run: 9999, branch: "b", step: 2, headID: 7}: true,
		{run: 9998, branch: "b", step: 3, headID: 7}: false,
		{run: 9997, branch: "b", step: 2, headID: 8}: false,
		{run: 9996, branch: "c", step: 2, headID: 7}: false,
		{run: 0, branch: "b", step: 2, headID: 7}:    false,
		{run: runs, branch: "b", step: 2, headID: 7}: false,
	} {
		if cache.load(c); (c.state != nil) != want {
			t.Errorf("run %d got %d bytes", c.run, len(c.state))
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
