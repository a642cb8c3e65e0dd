package executor

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// runChild is set under the faults tag. It does not return if this process is the child of a kill test.
var runChild = func() {}

// Sizes of the property and scale tests.
var propertyCases, growingStateSteps = testsize.Full(2, 10), testsize.Full(300, 2000)

// emptyDatabase is copied for most tests, which is cheaper than creating the schema each time.
var emptyDatabase snapshot

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the live heap is small, so the default collects very often
	runChild()
	// The command line overrides these defaults; -rapid.seed=0 picks a random seed.
	err := errors.Join(flag.Set("rapid.seed", "1"), flag.Set("rapid.checks", strconv.Itoa(propertyCases)),
		flag.Set("rapid.steps", strconv.Itoa(testsize.Full(10, 30))), createEmptyDatabase())
	if err != nil {
		panic(err)
	}
	leaktest.Main(m)
}

func createEmptyDatabase() error {
	dir, err := os.MkdirTemp("", "executor")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "node.db")
	store, err := sqlite.Open(context.Background(), path, sqlite.NodeSchema("n1", path), sqlite.Options{Create: true})
	if err == nil {
		emptyDatabase, err = closeAndSnapshot(store)
	}
	return err
}

// snapshot is the content of a closed database and of its epoch file.
type snapshot struct{ database, epoch []byte }

// closeAndSnapshot closes store, which checkpoints its WAL, and reads its files. It clears the inode number in the epoch
// file, so that a node does not detect a copy and fork its runs.
func closeAndSnapshot(store *sqlite.Store) (snapshot, error) {
	closeErr := store.Close()
	database, readErr := os.ReadFile(store.Path())
	epoch, epochErr := os.ReadFile(store.Path() + ".epoch")
	return snapshot{database, regexp.MustCompile(`"file":\d+`).ReplaceAll(epoch, []byte(`"file":0`))}, errors.Join(closeErr, readErr, epochErr)
}

// clone writes the snapshot to a temporary directory and returns its node, not yet opened.
func (s snapshot) clone(t *testing.T) *node {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.db")
	testkit.Must(t, errors.Join(os.WriteFile(path, s.database, 0o600), os.WriteFile(path+".epoch", s.epoch, 0o600)))
	return withFixture(t, &node{path: path})
}

// inBubble reports whether the caller runs under testing/synctest.
func inBubble() bool { return time.Now().Year() == 2000 }

// runInBubble runs a subtest under testing/synctest.
func runInBubble(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

type (
	tester   = storetest.Tester
	failByID = storetest.FailByID
)

var (
	scripted  = storetest.Scripted
	mqttInput = storetest.MQTTInput
	fromNode  = storetest.FromNode
	dump      = storetest.Dump
	mustEqual = storetest.MustEqual
)

// node is an executor on a real database. settle takes its steps one run at a time, in the test's goroutine. Tests of
// concurrency use start instead.
type node struct {
	*Executor
	*storetest.Node
	path   string
	before func(query string) error // runs before each statement of a write
	clocks sqlite.Clocks

	storeLog *slog.Logger
}

// withFixture completes n, whose executor may be set or replaced later.
func withFixture(t tester, n *node) *node {
	n.Node = &storetest.Node{T: t, Name: "n1", Store: func() *sqlite.Store { return n.store }, Settle: n.settle}
	return n
}

func newNode(t *testing.T, agents map[string]agent.Agent, o Options) *node {
	t.Helper()
	var n *node
	if inBubble() { // the times in emptyDatabase come from the real clock
		n = withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})
	} else {
		n = emptyDatabase.clone(t)
	}
	n.open(t, agents, o)
	return n
}

// open opens the node's database, as a new process does.
func (n *node) open(t *testing.T, agents map[string]agent.Agent, o Options) {
	t.Helper()
	store := testkit.OpenStore(t, n.path, "n1", sqlite.Options{Clocks: n.clocks, Logger: n.storeLog, BusyTimeout: testkit.Timeout, BeforeStatement: func(q string) error {
		if n.before == nil {
			return nil
		}
		return n.before(q)
	}})
	n.Executor = New(store, "n1", agents, o)
	testkit.Must(t, n.recoverClaims(t.Context()))
}

// restart simulates a crash and the start of a new process.
func (n *node) restart(t *testing.T, agents map[string]agent.Agent, o Options) {
	t.Helper()
	testkit.Must(t, n.store.Close())
	n.open(t, agents, o)
}

// openSecondStore opens the database once more, as another process does.
func (n *node) openSecondStore(t *testing.T) *sqlite.Store {
	t.Helper()
	return testkit.OpenStore(t, n.path, "n1", sqlite.Options{BusyTimeout: testkit.Timeout})
}

// start runs the executor until stop is called or the test ends. It returns after the first scan for ready runs.
func (n *node) start(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	ended := false
	stop = func() {
		if ended {
			return
		}
		ended = true
		cancel()
		if err := testkit.Receive(t, "Run returns", done); err != nil {
			t.Errorf("Run: %v", err)
		}
	}
	t.Cleanup(stop)
	if inBubble() {
		synctest.Wait()
	}
	testkit.Eventually(t, "the first scan", func() bool { return n.lastScan.Load() != nil || len(done) > 0 })
	return stop
}

// settle takes steps and routes inputs until no run has a due input. Runs that await an isolated retry count as due.
func (n *node) settle() {
	n.T.Helper()
	for range 10_000 {
		for more := true; more; {
			var err error
			if more, err = n.router.RouteBatch(context.Background()); err != nil {
				n.T.Fatalf("route inputs: %v", err)
			}
		}
		ids, err := sqlite.RowIDs(context.Background(), n.store, "list due runs",
			`SELECT id FROM run WHERE status IN ('ready', 'waiting') AND wake_us <= ?
			OR status = 'running' AND claim_alone IS NULL ORDER BY wake_us, id`, n.store.SteadyUS())
		testkit.Must(n.T, err)
		if len(ids) == 0 {
			return
		}
		for _, id := range ids {
			n.work(context.Background(), id, &worker{pool: newPool(nil, 1, 1)})
		}
	}
	n.T.Fatalf("the runs still have due inputs after 10,000 rounds")
}

// consumeAll runs the executor until agent a has consumed all its inputs. With many runs it is cheaper than settle,
// because their steps share commits.
func (n *node) consumeAll(t *testing.T) {
	t.Helper()
	stop := n.start(t)
	testkit.Eventually(t, "all inputs are consumed", func() bool {
		return n.Value("SELECT count(*) FROM inbox WHERE agent = 'a' AND consumed_step IS NULL") == "0"
	})
	stop()
}

// workOn takes the due steps of one run.
func (n *node) workOn(run string) {
	n.T.Helper()
	n.work(context.Background(), n.RunID(run), &worker{pool: newPool(nil, 1, 1)})
}

func singleAgent(f agent.Func) map[string]agent.Agent { return map[string]agent.Agent{"a": f} }

var noBackoff = Options{BackoffMin: 1, BackoffMax: 1, Topics: record.Topics{}}

// adder adds 1 to its state and emits one event.
func adder(_ context.Context, s agent.Step) (agent.Effects, error) {
	var n int
	fmt.Sscan(string(s.State), &n)
	return agent.Effects{State: fmt.Append(nil, n+1), Events: []agent.Event{{Type: "added"}}}, nil
}

func newFailingNode(t *testing.T, m failByID, o Options) *node {
	t.Helper()
	return newNode(t, map[string]agent.Agent{"a": m, "b": agent.Func(scripted)}, o)
}

// routed returns noBackoff with the given routes; see storetest.Routes.
func routed(routes ...string) Options {
	o := noBackoff
	o.Routes = storetest.Routes(routes...)
	return o
}
