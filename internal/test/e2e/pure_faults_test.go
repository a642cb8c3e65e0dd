//go:build faults

package e2e

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// checkGroupsFormed fails the test unless some steps of a run of the agent have shared a commit.
func checkGroupsFormed(t *testing.T, db, agent string) {
	t.Helper()
	store := testkit.OpenStore(t, db, "n", sqlite.Options{ReadOnly: true})

	var steps, commits int
	err := store.Get(t.Context(), `SELECT count(*), count(DISTINCT c.branch || '/' || c.committed_us)
		FROM checkpoint c JOIN branch b ON b.id = c.branch JOIN run r ON r.id = b.run
		WHERE r.agent = ? AND c.step > 0`, []any{agent}, &steps, &commits)
	if err != nil {
		t.Fatal(err)
	}

	t.Logf("agent %s has taken %d steps in %d commits", agent, steps, commits)
	if commits >= steps {
		t.Error("inconclusive: no steps have shared a commit")
	}
}

// pureNode is a node with the pure HTTP agent a, whose state is the number of its steps.
type pureNode struct {
	*testing.T
	db    string
	store *sqlite.Store
	args  []string
}

// newPureNode registers the agent, and gives the run r inputs with the IDs 1 to inputs. The node is not running afterwards.
// effects is called in each step, and returns more fields for the reply.
func newPureNode(t *testing.T, inputs int, effects func(inputID string) map[string]any) *pureNode {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var step struct {
			ID    string
			State int
			Input struct{ ID string }
		}
		if json.NewDecoder(r.Body).Decode(&step) != nil {
			return // the node was killed while it wrote the request
		}

		reply := effects(step.Input.ID)
		reply["id"], reply["state"] = step.ID, step.State+1
		_ = json.NewEncoder(w).Encode(reply)
	}))
	t.Cleanup(server.Close)

	n := &pureNode{T: t, db: filepath.Join(t.TempDir(), "n.db")}
	n.args = []string{"serve", "--node", "n", "--db", n.db, "--agent", "a=" + server.URL, "--pure", "a"}
	first := n.start("--no-relay")
	testkit.Eventually(t, "the agent is registered", func() bool {
		return succeeds(t, binary(t), "send", "a", "idle", "--in", "1000h", "--db", n.db)
	})
	first.stop(syscall.SIGTERM)

	n.store = testkit.OpenStore(t, n.db, "n", sqlite.Options{})
	for id := 1; id <= inputs; id++ {
		n.submit(strconv.Itoa(id))
	}
	return n
}

func (n *pureNode) start(flags ...string) *process {
	return spawn(n.T, binary(n.T), append(n.args, flags...)...)
}

func (n *pureNode) submit(id string) {
	in := executor.Input{Tenant: "default", Agent: "a", Run: "r", ID: id, Type: "message", Source: "test", Data: []byte("0")}
	if _, err := executor.Submit(n.Context(), n.store, in); err != nil {
		n.Fatal(err)
	}
}

// whileLocked calls f while no other process can write to the database.
func (n *pureNode) whileLocked(f func()) {
	db, err := sql.Open("sqlite", "file:"+n.db+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	if err != nil {
		n.Fatal(err)
	}
	defer db.Close()

	tx, err := db.BeginTx(n.Context(), nil)
	if err != nil {
		n.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	f()
}

func (n *pureNode) show() query.RunDetail {
	run, err := query.Show(n.Context(), n.store, "default", "r")
	if err != nil {
		n.Fatal(err)
	}
	return run
}

// awaitUnlessDone receives from c, unless the test ends first.
func awaitUnlessDone(t *testing.T, c <-chan struct{}) {
	select {
	case <-c:
	case <-t.Context().Done():
	}
}

// While fsyncs fail, a pure agent computes further steps, but none of their effects leaves the node.
func TestNothingOfAGroupIsVisibleBeforeItsFsync(t *testing.T) {
	t.Parallel()
	const inputs = 20
	var performed atomic.Int64
	tool := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { performed.Add(1) }))
	t.Cleanup(tool.Close)

	var latest atomic.Int64 // ID of the input that the agent got last
	locked := make(chan struct{})
	n := newPureNode(t, inputs, func(id string) map[string]any {
		number, err := strconv.ParseInt(id, 10, 64)
		if err != nil {
			return map[string]any{} // the result of a call
		}

		latest.Store(number)
		awaitUnlessDone(t, locked)
		return map[string]any{
			"events":   []any{map[string]any{"type": "counted", "data": "effect-event-" + id + "."}},
			"messages": []any{map[string]any{"topic": "lamp", "text": "effect-message-" + id + "."}},
			"calls":    []any{map[string]any{"tool": "act"}},
		}
	})

	broker := mqtttest.NewFake(t)
	serve := n.start("--broker", broker.URL(), "--tool", "act=http:"+tool.URL)
	testkit.Eventually(t, "the first step is in flight, and the run's start is shipped", func() bool {
		return latest.Load() > 0 && len(broker.Published()) > 0
	})
	failures, repair := breakSyncs(t, serve.Process.Pid)
	n.whileLocked(func() { // so that the first commit finds all steps ready
		close(locked)
		testkit.Eventually(t, "the agent has got the last input", func() bool { return latest.Load() == inputs })
	})

	before := failures()
	testkit.Eventually(t, "several fsyncs have failed", func() bool { return failures() >= before+4 })
	if shipped, calls, step := published(broker, "effect-"), performed.Load(), n.show().Step; shipped > 0 || calls > 0 || step > 0 {
		t.Errorf("without an fsync, %d records were shipped, %d calls performed and %d steps shown", shipped, calls, step)
	}

	repair()
	testkit.Eventually(t, "all inputs and results are consumed", func() bool { return n.show().Step == 2*inputs })
	for id := 1; id <= inputs; id++ {
		for _, effect := range []string{fmt.Sprintf("effect-event-%d.", id), fmt.Sprintf("effect-message-%d.", id)} {
			testkit.Eventually(t, effect+" is shipped", func() bool { return published(broker, effect) > 0 })
		}
	}
	if calls, state := performed.Load(), string(n.show().State); calls != inputs || state != strconv.Itoa(2*inputs) {
		t.Errorf("%d inputs have caused %d calls and the state %s", inputs, calls, state)
	}
}

// An input in the middle of a queue kills the node whenever the agent gets it. Only that input uses attempts.
func TestInputThatCrashesAGroupIsIsolated(t *testing.T) {
	t.Parallel()
	const inputs, poison = 40, 25
	for _, c := range []struct {
		exhausted string
		attempts  int64
		status    string
		step      int64
	}{
		{"pause", 1, "paused", poison - 1},
		{"pause", 3, "paused", poison - 1},
		{"dead-letter", 1, "idle", inputs - 1},
	} {
		t.Run(fmt.Sprint(c.exhausted, "-after-", c.attempts), func(t *testing.T) {
			t.Parallel()
			var started atomic.Bool
			locked, reached, killed := make(chan struct{}), make(chan struct{}, 1), make(chan struct{}, 1)
			n := newPureNode(t, inputs, func(id string) map[string]any {
				started.Store(true)
				awaitUnlessDone(t, locked)
				if id == strconv.Itoa(poison) {
					reached <- struct{}{}
					awaitUnlessDone(t, killed)
				}
				return map[string]any{}
			})

			flags := []string{"--no-relay", "--on-exhausted", c.exhausted, "--max-attempts", fmt.Sprint(c.attempts)}
			serve := n.start(flags...)
			var crashes int64
			crash := func() {
				serve.stop(syscall.SIGKILL)
				killed <- struct{}{}
				crashes++
			}

			testkit.Eventually(t, "the first step is in flight", started.Load)
			n.whileLocked(func() { // so that the first crash loses all the steps before it
				close(locked)
				testkit.Receive(t, "the poison input", reached)
				crash()
			})

			serve = n.start(flags...)
			testkit.Eventually(t, "the run is "+c.status, func() bool {
				select {
				case <-reached:
					crash()
					serve = n.start(flags...)
				default:
				}
				return n.show().Status == c.status || crashes > c.attempts+1
			})

			// The first crash is blamed on no input.
			if run := n.show(); crashes != c.attempts+1 || run.Step != c.step || string(run.State) != fmt.Sprint(c.step) {
				t.Errorf("after %d crashes, the run is %s at step %d with the state %s", crashes, run.Status, run.Step, run.State)
			}
			list, _, err := query.Inputs(t.Context(), n.store, query.InputFilter{
				Tenant: "default", Run: "r", States: query.InputStates, Limit: inputs,
			})
			if err != nil || len(list) != inputs {
				t.Fatalf("%d inputs: %v", len(list), err)
			}
			for _, in := range list {
				blamed := in.Attempts > 0 || in.LastError != "" || in.State == query.InputDead
				if blamed != (in.ID == strconv.Itoa(poison)) {
					t.Errorf("input %s is %s after %d attempts: %s", in.ID, in.State, in.Attempts, in.LastError)
				}
			}
		})
	}
}
