package executor

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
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
	return &node{t: t, path: path}
}

// inBubble reports whether the caller runs under testing/synctest.
func inBubble() bool { return time.Now().Year() == 2000 }

// runInBubble runs a subtest under testing/synctest.
func runInBubble(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

type tester interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// node is an executor on a real database. settle takes its steps one run at a time, in the test's goroutine. Tests of
// concurrency use start instead.
type node struct {
	*Executor
	t      tester
	path   string
	before func(query string) error // runs before each statement of a write
	clocks sqlite.Clocks

	storeLog *slog.Logger
}

func newNode(t *testing.T, agents map[string]agent.Agent, o Options) *node {
	t.Helper()
	var n *node
	if inBubble() { // the times in emptyDatabase come from the real clock
		n = &node{t: t, path: filepath.Join(t.TempDir(), "node.db")}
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
	n.t.Helper()
	for range 10_000 {
		for more := true; more; {
			var err error
			if more, err = n.router.RouteBatch(context.Background()); err != nil {
				n.t.Fatalf("route inputs: %v", err)
			}
		}
		ids, err := sqlite.RowIDs(context.Background(), n.store, "list due runs",
			`SELECT id FROM run WHERE status IN ('ready', 'waiting') AND wake_us <= ?
			OR status = 'running' AND claim_alone IS NULL ORDER BY wake_us, id`, n.store.SteadyUS())
		testkit.Must(n.t, err)
		if len(ids) == 0 {
			return
		}
		for _, id := range ids {
			n.work(context.Background(), id, &worker{pool: newPool(nil, 1, 1)})
		}
	}
	n.t.Fatalf("the runs still have due inputs after 10,000 rounds")
}

// consumeAll runs the executor until agent a has consumed all its inputs. With many runs it is cheaper than settle,
// because their steps share commits.
func (n *node) consumeAll(t *testing.T) {
	t.Helper()
	stop := n.start(t)
	testkit.Eventually(t, "all inputs are consumed", func() bool {
		return n.value("SELECT count(*) FROM inbox WHERE agent = 'a' AND consumed_step IS NULL") == "0"
	})
	stop()
}

func (n *node) write(unit sqlite.Unit) {
	n.t.Helper()
	if err := n.store.Write(context.Background(), unit); err != nil {
		n.t.Fatalf("write: %v", err)
	}
}

func (n *node) exec(query string, args ...any) {
	n.t.Helper()
	n.write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, query, args...)
		return err
	})
}

func (n *node) value(query string, args ...any) string {
	n.t.Helper()
	var s sql.NullString
	if err := n.store.Get(context.Background(), query, args, &s); err != nil && !errors.Is(err, sql.ErrNoRows) {
		n.t.Fatalf("%s: %v", query, err)
	}
	return s.String
}

func (n *node) wantValue(query, want string) {
	n.t.Helper()
	if got := n.value(query); got != want {
		n.t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

func (n *node) number(query string, args ...any) (v int64) {
	n.t.Helper()
	testkit.Must(n.t, n.store.Get(context.Background(), query, args, &v))
	return v
}

func (n *node) column(query string, args ...any) []string {
	n.t.Helper()
	list, err := sqlite.Column[string](context.Background(), n.store, query, query, args...)
	testkit.Must(n.t, err)
	return list
}

func (n *node) runID(run string) int64 {
	n.t.Helper()
	return n.number("SELECT id FROM run WHERE name = ?", run)
}

// workOn takes the due steps of one run.
func (n *node) workOn(run string) {
	n.t.Helper()
	n.work(context.Background(), n.runID(run), &worker{pool: newPool(nil, 1, 1)})
}

// must checks the error of a call whose result the test does not need.
func (n *node) must(_ any, err error) {
	n.t.Helper()
	testkit.Must(n.t, err)
}

// send submits an input of type t.
func (n *node) send(agentName, run, id, data string) Submitted {
	n.t.Helper()
	out, err := n.trySend(agentName, run, id, data)
	if err != nil {
		n.t.Fatalf("send: %v", err)
	}
	return out
}

// sendMany stores count inputs for agent a in one transaction, spread over runs r0, r1 and so on. The IDs of each run count
// from 0.
func (n *node) sendMany(count, runs int) {
	n.t.Helper()
	batch := make([]ingress.Inbound, count)
	for i := range batch {
		batch[i] = mqttInput("a", fmt.Sprint("r", i%runs), fmt.Sprint(i/runs), "{}")
	}
	n.receive(batch...)
}

func (n *node) trySend(agentName, run, id, data string) (Submitted, error) {
	return Submit(context.Background(), n.store, Input{Tenant: "d", Agent: agentName, Run: run, ID: id, Type: "t", Data: []byte(data), Source: "cli"})
}

func (n *node) show(run string) query.RunDetail {
	n.t.Helper()
	d, err := query.Show(context.Background(), n.store, "d", run)
	if err != nil {
		n.t.Fatalf("show %s: %v", run, err)
	}
	return d
}

func (n *node) rewind(run string, to int64) admin.Rewound {
	n.t.Helper()
	out, err := admin.Rewind(context.Background(), n.store, "d", run, to, "")
	if err != nil {
		n.t.Fatalf("rewind %s to %d: %v", run, to, err)
	}
	return out
}

// rewindWith is like rewind, but accepts all options.
func (n *node) rewindWith(r admin.Rewinding) admin.Rewound {
	n.t.Helper()
	r.Tenant = "d"
	out, err := r.Do(context.Background(), n.store)
	if err != nil {
		n.t.Fatalf("rewind %+v: %v", r, err)
	}
	return out
}

func (n *node) mustBe(run, status, state string) {
	n.t.Helper()
	if d := n.show(run); d.Status != status || state != "" && string(d.State) != state {
		n.t.Errorf("run %s is %s with state %s (last error %q), want %s with %s", run, d.Status, d.State, d.LastError, status, state)
	}
}

// exported lists the records of a run's live lineage: LSN and type or topic.
func (n *node) exported(run string) (list []string) {
	n.t.Helper()
	branch, upTo := n.value("SELECT live FROM run WHERE name = ?", run), "9000000000000000000"
	for branch != "" {
		records := n.column(`SELECT o.lsn || ' ' || CASE o.kind WHEN 3 THEN o.topic WHEN 2 THEN o.to_agent || '@' || o.to_node ELSE o.type END
			FROM outbox o JOIN branch b ON b.id = o.branch WHERE o.branch = ? AND o.lsn <= CAST(? AS INTEGER) ORDER BY o.lsn DESC`, branch, upTo)
		list = append(list, records...)
		upTo, branch = n.value("SELECT fork_lsn FROM branch WHERE id = ?", branch), n.value("SELECT parent FROM branch WHERE id = ?", branch)
	}
	slices.Reverse(list)
	return list
}

// stepInputs lists the inputs that the live lineage's steps consumed, from step 1.
func (n *node) stepInputs(run string) (list []string) {
	n.t.Helper()
	steps, err := query.Steps(context.Background(), n.store, "d", run, 0, 1000)
	if err != nil {
		n.t.Fatalf("steps: %v", err)
	}
	for _, s := range slices.Backward(steps) {
		if s.Step > 0 {
			list = append(list, s.Input)
		}
	}
	return list
}

// dump returns the content of all tables, except the values that every transaction changes. With plain, it omits times and
// generated input IDs and names branches by their row, so that dumps of two databases can be compared.
func dump(t tester, s *sqlite.Store, plain bool) map[string]string {
	t.Helper()
	list := func(query string, args ...any) []string {
		out, err := sqlite.Column[string](context.Background(), s, query, query, args...)
		testkit.Must(t, err)
		return out
	}
	var ulids []string
	if plain {
		for i, u := range list("SELECT ulid FROM branch ORDER BY id") {
			ulids = append(ulids, u, fmt.Sprintf("<branch %d>", i+1))
		}
		for _, u := range list("SELECT ulid FROM removed_branch") {
			ulids = append(ulids, u, "<removed branch>")
		}
		for _, u := range list("SELECT input_id FROM inbox WHERE length(input_id) = 26") {
			ulids = append(ulids, u, "<input>")
		}
	}
	names := strings.NewReplacer(ulids...)
	all := map[string]string{}
	for _, table := range list("SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT IN ('writer', 'meta') ORDER BY name") {
		var columns []string
		for _, c := range list("SELECT name FROM pragma_table_info(?) ORDER BY cid", table) {
			if !plain || !strings.HasSuffix(c, "_us") && c != "hash" && c != "checksum" && c != "epoch" {
				columns = append(columns, "quote(iif(typeof("+c+") = 'blob', CAST("+c+" AS TEXT), "+c+"))")
			}
		}
		rows := list("SELECT " + strings.Join(columns, " || ' ' || ") + " FROM " + table)
		slices.Sort(rows)
		all[table] = names.Replace(strings.Join(rows, "\n"))
	}
	all["rewinds"] = strings.Join(list("SELECT rewinds FROM meta"), "")
	return all
}

func mustEqual(t tester, what string, got, want map[string]string) {
	t.Helper()
	for _, table := range slices.Sorted(maps.Keys(want)) {
		if got[table] == want[table] {
			continue
		}
		has, wants := strings.Split(got[table], "\n"), strings.Split(want[table], "\n")
		for _, row := range has {
			if !slices.Contains(wants, row) {
				t.Errorf("%s: table %s has the unexpected row\n\t%s", what, table, row)
			}
		}
		for _, row := range wants {
			if !slices.Contains(has, row) {
				t.Errorf("%s: table %s lacks the row\n\t%s", what, table, row)
			}
		}
	}
}

// scripted is an agent that returns the effects encoded as JSON in its input's data. Unless they set a state, it keeps a
// count of its steps in the state.
func scripted(_ context.Context, s agent.Step) (agent.Effects, error) {
	var e agent.Effects
	if s.Input != nil {
		var err error
		if e, err = agent.DecodeEffects(s.Input.Data); err != nil {
			return e, &agent.Error{Code: agent.Terminal, Message: err.Error()}
		}
	}
	if e.State == nil {
		var n int
		fmt.Sscan(string(s.State), &n)
		e.State = fmt.Append(nil, n+1)
	}
	return e, nil
}

func singleAgent(f agent.Func) map[string]agent.Agent { return map[string]agent.Agent{"a": f} }

var noBackoff = Options{BackoffMin: 1, BackoffMax: 1, Topics: record.Topics{}}

// adder adds 1 to its state and emits one event.
func adder(_ context.Context, s agent.Step) (agent.Effects, error) {
	var n int
	fmt.Sscan(string(s.State), &n)
	return agent.Effects{State: fmt.Append(nil, n+1), Events: []agent.Event{{Type: "added"}}}, nil
}
