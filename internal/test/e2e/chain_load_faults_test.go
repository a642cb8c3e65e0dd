//go:build faults && linux

package e2e

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const chainLength = 5

// The kinds of things that the surroundings of a chainNode see.
const (
	sawStep   = "step"
	sawCall   = "call"
	sawInput  = "input"  // its acknowledgement
	sawRecord = "record" // an event or a device message
)

// effectPattern matches the data of a record: its run, its step, and a number that differs if the step is repeated.
var effectPattern = regexp.MustCompile(`effect/[\w-]+/\d+/\d+`)

// chainNode is a node with a pure agent, and the broker, service and senders around it. The run lamp answers each input
// with a device message. Any other run is a chain of sequential calls that are not idempotent.
type chainNode struct {
	*testing.T
	db     string
	args   []string
	api    *devNode
	proc   *process
	serial atomic.Int64
	ends   sync.Map                     // run → context.CancelFunc, called in its last step
	watch  atomic.Pointer[func(string)] // gets the kind of each observation, before the node gets an answer

	afterAck atomic.Pointer[func()] // called in the lamp's next step, which first waits until its input is acknowledged

	mu    sync.Mutex
	seen  map[string]bool  // kind and identity of everything that must be durable
	calls map[string][]int // by run, in the order of arrival
}

// newChainNode calls dir after it has started the broker, which must stay outside the namespace of a loopDisk.
func newChainNode(t *testing.T, dir func() string) *chainNode {
	n := &chainNode{T: t, seen: map[string]bool{}, calls: map[string][]int{}}
	n.api = &devNode{t: t, http: mqtttest.Port(t), client: &http.Client{Timeout: testkit.Timeout}}

	_, url := mosquitto(t, "set_tcp_nodelay true")
	tap := mqtttest.NewProxy(t, strings.TrimPrefix(url, "tcp://"))
	tap.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if effect := effectPattern.Find(p.Payload()); effect != nil {
			n.observe(sawRecord, string(effect))
		}
		return mqtttest.Pass
	})

	agent, tool := httptest.NewServer(http.HandlerFunc(n.step)), httptest.NewServer(http.HandlerFunc(n.perform))
	t.Cleanup(agent.Close)
	t.Cleanup(tool.Close)

	n.db = filepath.Join(dir(), "n.db")
	n.args = []string{
		"serve", "--node", "n", "--db", n.db, "--broker", tap.URL(), "--listen", n.api.http,
		"--agent", "a=" + agent.URL, "--pure", "a", "--agent", "other=go:counter", "--tool", "act=http:" + tool.URL,
	}
	n.start()
	return n
}

func (n *chainNode) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *chainNode) start() {
	cmd := exec.Command(binary(n.T), n.args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // an orphan would keep a loopDisk mounted
	n.proc = spawnCmd(n.T, cmd)
	testkit.Eventually(n, "the node accepts an input", n.press)
}

func (n *chainNode) observe(kind, identity string) {
	if watch := n.watch.Load(); watch != nil {
		(*watch)(kind)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if kind != sawStep {
		n.seen[kind+" "+identity] = true
	}
}

// step is the agent. Its state is the number of its steps.
func (n *chainNode) step(w http.ResponseWriter, r *http.Request) {
	var step struct {
		ID, Run string
		State   int
		Input   struct{ ID string }
	}
	if json.NewDecoder(r.Body).Decode(&step) != nil {
		return // the node was killed while it wrote the request
	}
	n.observe(sawStep, "")

	number := step.State + 1
	effect := fmt.Sprintf("effect/%s/%d/%d", step.Run, number, n.serial.Add(1))
	reply := map[string]any{"id": step.ID, "state": number}
	switch {
	case step.Run == "lamp":
		if f := n.afterAck.Swap(nil); f != nil {
			testkit.EventuallyEvery(n, 100*time.Microsecond, "the acknowledgement", func() bool {
				return n.observed()[sawInput+" "+step.Input.ID]
			})
			(*f)()
		}
		reply["messages"] = []any{map[string]any{"topic": "lamp", "data": effect}}
	case number <= chainLength:
		reply["calls"] = []wantedCall{{ID: strconv.Itoa(number), Tool: "act", Args: callArgs{step.Run, number}}}
	default:
		reply["events"], reply["next"] = []any{map[string]any{"type": "ended", "data": effect}}, "done"
		if end, ok := n.ends.Load(step.Run); ok {
			end.(context.CancelFunc)()
		}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

// perform is the service behind the tool.
func (n *chainNode) perform(_ http.ResponseWriter, r *http.Request) {
	var args callArgs
	if json.NewDecoder(r.Body).Decode(&args) != nil {
		return
	}
	n.observe(sawCall, r.Header.Get("Idempotency-Key"))

	n.mu.Lock()
	defer n.mu.Unlock()
	earlier := n.calls[args.Run]
	if n.calls[args.Run] = append(earlier, args.N); len(earlier) > 0 && slices.Max(earlier) >= args.N {
		n.Errorf("call %d of %s arrived after the calls %v", args.N, args.Run, earlier)
	}
}

// send sends a new input once, and reports whether it was acknowledged.
func (n *chainNode) send(run string) bool {
	id := fmt.Sprint(n.serial.Add(1))
	ok := n.api.postTo("a", run, id, "{}")
	if ok {
		n.observe(sawInput, id)
	}
	return ok
}

func (n *chainNode) press() bool { return n.send("lamp") }

// runChain starts a chain, and waits for its last step or the end of ctx.
func (n *chainNode) runChain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()

	run := fmt.Sprint("chain-", n.serial.Add(1))
	if n.ends.Store(run, cancel); n.send(run) {
		<-ctx.Done()
	}
}

// load lets each sender alternate between a chain and the lamp, until stop is called.
func (n *chainNode) load(senders int) (stop func()) {
	ctx, cancel := context.WithCancel(n.Context())
	var group sync.WaitGroup
	for range senders {
		group.Go(func() {
			for ctx.Err() == nil && n.press() {
				n.runChain(ctx)
			}
		})
	}

	stop = func() { cancel(); group.Wait() }
	n.Cleanup(stop)
	return stop
}

// counter returns a metric without labels. Any goroutine may call it.
func (n *chainNode) counter(name string) (value int) {
	_, body, _ := testkit.Fetch(n.Context(), "http://"+n.api.http+"/metrics")
	_, rest, _ := strings.Cut(string(body), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		n.Errorf("read metric %s: %v", name, err)
	}
	return value
}

func (n *chainNode) discardedSteps() int { return n.counter("postrider_steps_discarded_total") }

// awaitSharing runs single chains on an idle node until only one commit lies between two calls. That commit has a
// result, its step and the next start. A slow machine only needs more chains.
func (n *chainNode) awaitSharing() {
	var previous atomic.Int64
	var shared atomic.Bool
	watch := func(kind string) {
		if kind == sawCall && !shared.Load() {
			commits := int64(n.counter("postrider_commit_units_count"))
			shared.Store(previous.Swap(commits) == commits-1)
		}
	}
	n.watch.Store(&watch)
	defer n.watch.Store(nil)

	testkit.EventuallyEvery(n, 50*time.Millisecond, "a call takes one commit, or the test is inconclusive", func() bool {
		n.runChain(n.Context())
		return shared.Load()
	})
}

// sendRefused sends an input to the lamp under the name of another agent. The refusal rolls back its group of writes.
func (n *chainNode) sendRefused() {
	url := "http://" + n.api.http + "/v1/tenants/default/agents/other/runs/lamp/inputs"
	resp, err := n.api.client.Post(url, "application/json", strings.NewReader("{}"))
	if err != nil {
		n.Error(err)
		return
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusConflict {
		n.Errorf("an input for the run of another agent got %s", resp.Status)
	}
}

// refuseDuringStep sends a refused input during a step of a chain.
func (n *chainNode) refuseDuringStep(step int64) {
	n.at(sawStep, step, n.sendRefused)
	n.runChain(n.Context())
}

// at calls f when count more observations of a kind are made.
func (n *chainNode) at(kind string, count int64, f func()) {
	var seen atomic.Int64
	watch := func(observed string) {
		if observed == kind && seen.Add(1) == count {
			f()
		}
	}
	n.watch.Store(&watch)
}

// selectStrings returns the only column of a query. It opens the file on the caller's thread, which may see a loopDisk.
func selectStrings(t *testing.T, path, query string) (values []string) {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+path+"?mode=ro&_pragma=busy_timeout(60000)")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	var list []byte
	query = "WITH q (v) AS (" + query + ") SELECT json_group_array(v) FROM q"
	if err = db.QueryRowContext(t.Context(), query).Scan(&list); err == nil {
		err = json.Unmarshal(list, &values)
	}
	if err != nil {
		t.Fatal(err)
	}
	return values
}

const storedEffectsQuery = `SELECT 'record ' || trim(CAST(data AS TEXT), '"')
	FROM outbox
	WHERE CAST(data AS TEXT) LIKE '"effect/%'`

func (n *chainNode) observed() map[string]bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.seen)
}

// checkStored checks that the database has every record, acknowledged input and start of a call that was seen outside.
func (n *chainNode) checkStored() {
	n.Helper()
	missing := n.observed()
	for _, stored := range selectStrings(n.T, n.db, storedEffectsQuery+`
		UNION ALL SELECT 'input ' || input_id FROM inbox
		UNION ALL SELECT 'call ' || ulid FROM call WHERE attempts > 0`) {
		delete(missing, stored)
	}

	if len(missing) > 0 {
		n.Fatalf("seen outside the node, but not stored: %q", slices.Sorted(maps.Keys(missing)))
	}
}

// awaitIdle waits until every chain has ended and every input is consumed.
func (n *chainNode) awaitIdle() {
	n.Helper()
	testkit.EventuallyEvery(n, 20*time.Millisecond, "every chain has ended", func() bool {
		return len(selectStrings(n.T, n.db, "SELECT name FROM run WHERE status <> iif(name = 'lamp', 'idle', 'done')")) == 0
	})
}

// checkEnd checks that each input was one step, and that every record and successful call has arrived.
func (n *chainNode) checkEnd() {
	n.awaitIdle()
	due := selectStrings(n.T, n.db, storedEffectsQuery+" UNION ALL SELECT 'call ' || ulid FROM call WHERE outcome = 'ok'")
	testkit.Eventually(n, "every record and successful call has arrived", func() bool {
		seen := n.observed()
		return !slices.ContainsFunc(due, func(stored string) bool { return !seen[stored] })
	})
	n.checkStored()

	if runs := selectStrings(n.T, n.db, `SELECT r.name
		FROM (SELECT run, count(*) AS inputs FROM inbox GROUP BY run) i
		JOIN run r ON r.id = i.run
		JOIN branch b ON b.id = r.live
		WHERE b.head_step <> i.inputs`); len(runs) > 0 {
		n.Errorf("the runs %q have not taken one step for each input", runs)
	}

	counts := map[string]int{}
	for seen := range n.observed() {
		counts[strings.Fields(seen)[0]]++
	}
	n.Logf("seen outside the node: %v", counts)
}
