//go:build faults && linux

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// An input kills the node whenever the pure agent gets it, and its sender repeats it after each restart. It is blamed
// although the first crash leaves no trace of it, and the step of an ordinary agent that was in flight is not.
func TestInputThatCrashesASpeculativeStepIsIsolated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before   func(*poisonedNode)
		unstored bool
	}{
		"alone":         {(*poisonedNode).warmUp, true},
		"beside-a-step": {func(n *poisonedNode) { n.startBystander(); n.warmUp() }, true},

		// The database shows the bystander alone, so the poison must wait for its commit.
		"beside-a-blameable-step": {func(n *poisonedNode) { n.warmUp(); n.startBystander() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			var n *poisonedNode
			testkit.Eventually(t, "the crash precedes the commit, or the test is inconclusive", func() bool {
				n = newPoisonedNode(t)
				c.before(n)
				if !c.unstored {
					n.poison.Store(1)
				}
				n.sendUntilCrash()
				return !c.unstored || len(n.inputs(fmt.Sprintf("input_id = '%d'", n.poison.Load()))) == 0
			})

			// The next crash is that of a pure step, and the last that of its isolated retry.
			for crashes := 1; !n.survivesRestart(); {
				if crashes++; crashes > 3 {
					t.Fatalf("the input is not blamed after %d crashes", crashes)
				}
			}
			blamed := n.inputs("attempts > 0 OR last_error IS NOT NULL OR consumed_step IS NULL")
			if !slices.Equal(blamed, []string{"poison"}) {
				t.Errorf("the inputs of the runs %q are blamed", blamed)
			}
		})
	}
}

// poisonedNode is killed by each step for one input of the run poison. The first step of the run bystander lasts until then.
type poisonedNode struct {
	*testing.T
	db, agent      string
	api            *devNode
	proc           atomic.Pointer[process]
	standing       atomic.Bool  // the bystander's first step has begun
	unacknowledged atomic.Int64 // the ID of the input that is being sent
	poison         atomic.Int64 // its ID; if 0, the first input whose step precedes its acknowledgement becomes the poison
}

func newPoisonedNode(t *testing.T) *poisonedNode {
	n := &poisonedNode{T: t, db: filepath.Join(t.TempDir(), "n.db")}
	n.api = &devNode{t: t, http: mqtttest.Port(t), client: &http.Client{Timeout: testkit.Timeout}}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var step struct {
			ID, Run string
			Input   struct{ ID string }
		}
		body, _ := io.ReadAll(r.Body) // to its end, so that the request's context ends with the node
		_ = json.Unmarshal(body, &step)

		id, _ := strconv.ParseInt(step.Input.ID, 10, 64)
		if id == n.unacknowledged.Load() {
			n.poison.CompareAndSwap(0, id)
		}

		if step.Run == "poison" && id == n.poison.Load() {
			testkit.Eventually(t, "the node's process is known", func() bool { return n.proc.Load() != nil })
			n.proc.Load().stop(syscall.SIGKILL)
		} else if step.Run == "bystander" && !n.standing.Swap(true) {
			<-r.Context().Done()
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"id": step.ID})
	}))
	t.Cleanup(server.Close)

	n.agent = server.URL
	n.start()
	return n
}

func (n *poisonedNode) start() {
	n.proc.Store(nil)
	n.proc.Store(spawn(n.T, binary(n.T), "serve", "--no-relay", "--node", "n", "--db", n.db, "--listen", n.api.http,
		"--agent", "pure="+n.agent, "--pure", "pure", "--agent", "ordinary="+n.agent,
		"--max-attempts", "1", "--on-exhausted", "dead-letter"))
}

// inputs returns the run of each input that meets a condition.
func (n *poisonedNode) inputs(condition string) []string {
	return selectStrings(n.T, n.db, "SELECT run_name FROM inbox WHERE "+condition)
}

// await waits until ok returns true or the node has crashed.
func (n *poisonedNode) await(what string, ok func() bool) {
	testkit.Eventually(n, what, func() bool { return n.proc.Load().exited() || ok() })
}

// warmUp shows the node that the pure agent is quick, without which no step is speculative.
func (n *poisonedNode) warmUp() {
	for range 3 {
		n.await("an input is accepted", func() bool { return n.api.postTo("pure", "warm", rand.Text(), "{}") })
	}
	n.await("the inputs are consumed", func() bool { return len(n.inputs("run_name = 'warm' AND consumed_step IS NULL")) == 0 })
}

func (n *poisonedNode) startBystander() {
	n.await("an input is accepted", func() bool { return n.api.postTo("ordinary", "bystander", "first", "{}") })
	n.await("the bystander's step is in flight", n.standing.Load)
}

func (n *poisonedNode) send(id int64) bool {
	n.unacknowledged.Store(id)
	defer n.unacknowledged.Store(0)
	return n.api.postTo("pure", "poison", fmt.Sprint(id), "{}")
}

func (n *poisonedNode) sendUntilCrash() {
	var id int64
	n.await("the poison is sent", func() bool {
		id++
		n.send(id)
		return n.poison.Load() != 0
	})
	testkit.Receive(n, "the crash", n.proc.Load().done)
}

// survivesRestart starts the node, sends the poison again, and reports whether all inputs end without a crash.
func (n *poisonedNode) survivesRestart() bool {
	n.start()
	n.warmUp()
	n.await("the poison is accepted", func() bool { return n.send(n.poison.Load()) })
	n.await("no input is pending", func() bool { return len(n.inputs("consumed_step IS NULL AND ended_us IS NULL")) == 0 })
	return !n.proc.Load().exited()
}
