package relay_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// node is a node whose relay is started and stopped by the test.
type node struct {
	t     *testing.T
	ctx   context.Context
	store *sqlite.Store
	box   *outbox.Outbox
	exec  *executor.Executor
	reg   *prometheus.Registry

	stopExecutor func()
	relay        atomic.Pointer[relay.Relay] // the most recently started relay
}

func newNode(t *testing.T) *node {
	t.Helper()
	return openNode(t, filepath.Join(t.TempDir(), "node.db"), map[string]agent.Agent{"worker": agent.Func(workerStep), "mixed": agent.Func(mixedStep)})
}

// newDatabase returns a node without an executor.
func newDatabase(t *testing.T) *node {
	t.Helper()
	return openDatabase(t, filepath.Join(t.TempDir(), "node.db"), nodeName, nil)
}

// openDatabase opens a node without an executor. beforeStatement may inject write failures.
func openDatabase(t *testing.T, path, name string, beforeStatement func(query string) error) *node {
	t.Helper()
	store := testkit.OpenStore(t, path, name, sqlite.Options{BusyTimeout: testkit.Timeout, BeforeStatement: beforeStatement})
	n := &node{t: t, ctx: t.Context(), store: store, box: outbox.New(store, name), reg: prometheus.NewRegistry()}
	n.reg.MustRegister(n.box)
	return n
}

// reopen opens the node's database a second time, as another process would.
func (n *node) reopen(beforeStatement func(query string) error) *node {
	n.t.Helper()
	return openDatabase(n.t, n.store.Path(), n.box.Node(), beforeStatement)
}

func openNode(t *testing.T, path string, agents map[string]agent.Agent) *node {
	t.Helper()
	n := openDatabase(t, path, nodeName, nil)
	n.startExecutor(agents)
	return n
}

// newNodeWith returns a node that hosts step as the agent "worker".
func newNodeWith(t *testing.T, step agent.Func) *node {
	t.Helper()
	n := newDatabase(t)
	n.startExecutor(map[string]agent.Agent{"worker": step})
	return n
}

// startExecutor returns when the agents accept inputs. The executor rarely polls; the fixtures wake it instead.
func (n *node) startExecutor(agents map[string]agent.Agent) {
	n.t.Helper()
	n.exec = executor.New(n.store, n.box.Node(), agents, executor.Options{Poll: 20 * time.Second, Notify: func() {
		if r := n.relay.Load(); r != nil {
			r.Notify()
		}
	}})
	n.stopExecutor = start(n.t, n.exec.Run)
	n.awaitCount(int64(len(agents)), "SELECT count(*) FROM agent WHERE hosted")
}

// shutdown stops the executor and closes the database.
func (n *node) shutdown() {
	n.stopExecutor()
	if err := n.store.Close(); err != nil {
		n.t.Error(err)
	}
}

// count returns the single number that query selects.
func (n *node) count(query string) (c int64) {
	n.t.Helper()
	if err := n.store.Get(context.WithoutCancel(n.ctx), query, nil, &c); err != nil {
		n.t.Fatalf("%s: %v", query, err)
	}
	return c
}

func (n *node) awaitCount(want int64, query string) {
	n.t.Helper()
	testkit.Eventually(n.t, fmt.Sprintf("%s returns %d", query, want), func() bool { return n.count(query) == want })
}

// write commits one statement and returns the number of changed rows.
func (n *node) write(query string, args ...any) (changed int64) {
	n.t.Helper()
	err := n.store.Write(n.ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		changed, _, err = tx.Exec(ctx, query, args...)
		return err
	})
	if err != nil {
		n.t.Fatalf("%s: %v", query, err)
	}
	return changed
}

// identity returns the contents of the database's epoch file.
func (n *node) identity() relay.Copy {
	n.t.Helper()
	id, err := sqlite.ReadNode(n.ctx, n.store)
	if err != nil {
		n.t.Fatal(err)
	}
	return relay.Copy{Instance: id.Instance, Origin: id.Origin, Older: id.Older}
}

// workerStep counts its steps and emits two events for each. Every third step also sends a device message, and every fifth
// continues without an input. An input of type "end" completes the run.
func workerStep(_ context.Context, s agent.Step) (agent.Effects, error) {
	var n int64
	if err := json.Unmarshal(s.State, &n); err != nil {
		return agent.Effects{}, err
	}
	n++
	e := agent.Effects{State: fmt.Appendf(nil, "%d", n)}
	for i := range 2 {
		e.Events = append(e.Events, agent.Event{Type: "did", Data: fmt.Appendf(nil, `{"n": %d, "i": %d, "big": 9007199254740993}`, n, i)})
	}
	if n%3 == 0 {
		e.Messages = append(e.Messages, agent.Message{Topic: "plant/" + s.Run + "/set", Payload: fmt.Appendf(nil, "%s %d", s.Branch, n)})
	}
	if n%5 == 0 {
		e.Next = agent.Continue
	}
	if s.Input != nil && s.Input.Type == "end" {
		e.Next = agent.Done
	}
	return e, nil
}

// mixedStep is an agent that emits one record of each kind.
func mixedStep(_ context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input.Type == "expiring" {
		return agent.Effects{Messages: []agent.Message{
			{Topic: "plant/lamp/set", ExpiresIn: time.Nanosecond},
			{Topic: "plant/late", ExpiresIn: time.Hour},
		}}, nil
	}
	return agent.Effects{
		Events:   []agent.Event{{Type: "e", Data: []byte(`{"a": 0.10}`)}},
		Commands: []agent.Command{{Agent: "billing@hq", Run: "inv-7", Type: "charge", ID: "c-1"}},
		Messages: []agent.Message{{Topic: "plant/lamp/set", Payload: []byte{0, 255}, Retain: true}},
	}, nil
}

type runKey struct{ tenant, run string }

// someRuns returns run keys for several tenants, which share run names.
func someRuns(tenants, runs int) []runKey {
	var keys []runKey
	for r := range runs {
		for t := range tenants {
			keys = append(keys, runKey{fmt.Sprintf("tenant%d", t), fmt.Sprintf("run%d", r)})
		}
	}
	return keys
}

// bulkStep emits 200 events, to build a large backlog with few commits.
func bulkStep(context.Context, agent.Step) (agent.Effects, error) {
	return agent.Effects{Events: slices.Repeat([]agent.Event{{Type: "e"}}, 200)}, nil
}

// submit stores one input for each element of keys, concurrently so that they share commits, and wakes the executor.
func (n *node) submit(agent, typ, data string, keys ...runKey) {
	n.t.Helper()
	var wg sync.WaitGroup
	for _, k := range keys {
		wg.Go(func() {
			in := executor.Input{Tenant: k.tenant, Agent: agent, Run: k.run, Type: typ, Data: []byte(data), Source: "cli"}
			if _, err := executor.Submit(n.ctx, n.store, in); err != nil {
				n.t.Errorf("submit to %v: %v", k, err)
			}
		})
	}
	wg.Wait()
	n.exec.Wake()
}

// feed submits the given number of inputs to each run. All but the last have the type "go".
func (n *node) feed(keys []runKey, inputs int, last string) {
	n.t.Helper()
	n.submit("worker", "go", "null", slices.Repeat(keys, inputs-1)...)
	n.submit("worker", last, "null", keys...)
}

// awaitStatus waits until every run has this status and no input left.
func (n *node) awaitStatus(keys []runKey, status string) {
	n.t.Helper()
	testkit.Eventually(n.t, "runs are "+status, func() bool {
		// Show is too expensive to poll while runs are busy.
		if n.count("SELECT count(*) FROM run WHERE status IN ('ready', 'running') AND attempts = 0") > 0 {
			return false
		}
		for _, k := range keys {
			d, err := query.Show(n.ctx, n.store, k.tenant, k.run)
			if err != nil {
				n.t.Fatal(err)
			}
			if d.Status == "paused" || d.Attempts > 0 {
				n.t.Fatalf("run %v failed: %s", k, d.LastError)
			}
			if d.Status != status || d.Pending > 0 {
				return false
			}
		}
		return true
	})
}

// runWorkload takes each run through inputs, nested rewinds and completion. Without a relay, all records stay pending.
func (n *node) runWorkload(keys []runKey) {
	n.t.Helper()
	n.feed(keys, 40, "go")
	n.awaitStatus(keys, "idle")
	for i, k := range keys {
		if i%2 == 0 {
			n.rewind(k, 35)
		}
	}
	n.feed(keys, 20, "go")
	n.awaitStatus(keys, "idle")
	for i, k := range keys {
		if i%4 == 0 {
			n.rewind(k, 40) // a step of the second branch
		}
		if i%6 == 0 {
			n.rewind(k, 33) // a step of the first branch again
		}
	}
	n.feed(keys, 10, "end")
	n.awaitStatus(keys, "done")
}

func (n *node) rewind(k runKey, to int64) admin.Rewound {
	n.t.Helper()
	r, err := admin.Rewind(n.ctx, n.store, k.tenant, k.run, to, "test")
	if err != nil {
		n.t.Fatal(err)
	}
	n.exec.Wake()
	return r
}

func (n *node) show(k runKey) query.RunDetail {
	n.t.Helper()
	d, err := query.Show(n.ctx, n.store, k.tenant, k.run)
	if err != nil {
		n.t.Fatal(err)
	}
	return d
}

func (n *node) stats() outbox.Stats {
	n.t.Helper()
	s, err := n.box.Stats(n.ctx, "")
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}

// awaitShipped waits until nothing is pending.
func (n *node) awaitShipped() {
	n.t.Helper()
	n.awaitCount(0, "SELECT count(*) FROM branch WHERE shipped < exportable") // cheaper to poll than stats
	testkit.Eventually(n.t, "everything is shipped", func() bool { return n.stats().Pending == 0 })
}

// lineage reads the events of a run's live lineage from the node's database, in the form that a fold shows.
func (n *node) lineage(k runKey) *fold.Shown {
	n.t.Helper()
	shown := &fold.Shown{Tenant: k.tenant, Node: nodeName, Run: k.run}
	rows, err := n.store.Reader().QueryContext(n.ctx, `WITH RECURSIVE line (branch, ulid, parent, forked, upto) AS (
		SELECT b.id, b.ulid, b.parent, b.fork_lsn, b.head_lsn FROM run r JOIN branch b ON b.id = r.live WHERE r.tenant = ? AND r.name = ?
		UNION ALL SELECT b.id, b.ulid, b.parent, b.fork_lsn, l.forked FROM line l JOIN branch b ON b.id = l.parent)
		SELECT l.ulid, o.lsn, o.type, o.data, coalesce(o.subject, ''), o.occurred_us FROM line l JOIN outbox o ON o.branch = l.branch AND o.lsn <= l.upto AND o.kind = 1 ORDER BY o.lsn`, k.tenant, k.run)
	if err != nil {
		n.t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var r fold.ShownRecord
		var occurred int64
		if err := rows.Scan(&r.Branch, &r.LSN, &r.Type, &r.Data, &r.Subject, &occurred); err != nil {
			n.t.Fatal(err)
		}
		r.Time = time.UnixMicro(occurred)
		shown.Records = append(shown.Records, r)
		shown.Branch, shown.LSN = r.Branch, r.LSN // the live branch has at least its branch.opened
	}
	if err := rows.Err(); err != nil {
		n.t.Fatal(err)
	}
	if len(shown.Records) == 0 {
		n.t.Fatalf("run %v has no events", k)
	}
	return shown
}

func discardStep(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, nil }

func backup(t *testing.T, n *node) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "backup")
	if _, err := sqlite.Backup(t.Context(), n.store.Path(), file, nil); err != nil {
		t.Fatal(err)
	}
	return file
}

func restore(t *testing.T, file, path string) sqlite.Restored {
	t.Helper()
	out, err := sqlite.Restore(t.Context(), file, path, executor.RenewRestored, sqlite.RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// newNodeWithBacklog returns a node with pending records of two runs.
func newNodeWithBacklog(t *testing.T) *node {
	t.Helper()
	n, keys := newNode(t), someRuns(2, 1)
	n.feed(keys, 10, "go")
	n.awaitStatus(keys, "idle")
	return n
}
