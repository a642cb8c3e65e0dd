package relay_test

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"postrider/agent"
	"postrider/executor"
	"postrider/fold"
	"postrider/internal/devbroker"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
	"postrider/relay"
)

const (
	nodeName = "n1"
	root     = "postrider"
)

// TestMain is also the relay process that tests kill.
func TestMain(m *testing.M) {
	if path := os.Getenv("POSTRIDER_TEST_RELAY_DB"); path != "" {
		if err := relayProcess(path, os.Getenv("POSTRIDER_TEST_RELAY_BROKER")); err != nil {
			fmt.Fprintln(os.Stderr, "relay process:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

func relayProcess(path, broker string) error {
	ctx := context.Background()
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema(nodeName, path), sqlite.Options{BusyTimeout: testkit.Timeout})
	if err != nil {
		return err
	}
	return newRelay(outbox.New(store, nodeName), broker, nil, impatient).Run(ctx)
}

// startRelayProcess runs a relay in a process of its own; kill ends it with SIGKILL and waits. The calling test must not
// be parallel: between fork and exec the child holds the file locks and listeners of every running test.
func startRelayProcess(t *testing.T, path, broker string) (kill func()) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "POSTRIDER_TEST_RELAY_DB="+path, "POSTRIDER_TEST_RELAY_BROKER="+broker)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	kill = func() {
		once.Do(func() {
			if err := cmd.Process.Kill(); err != nil {
				t.Error(err)
			}
			_ = cmd.Wait() // says that it was killed
		})
	}
	t.Cleanup(kill)
	return kill
}

// newRelay returns a relay with a real MQTT client, which wrap may intercept. PUBACKs time out only if o says so.
func newRelay(box *outbox.Outbox, broker string, wrap func(relay.Conn) relay.Conn, o relay.Options) *relay.Relay {
	o.BackoffMin, o.BackoffMax = cmp.Or(o.BackoffMin, 20*time.Millisecond), cmp.Or(o.BackoffMax, 300*time.Millisecond)
	o.AckTimeout = cmp.Or(o.AckTimeout, testkit.Timeout)
	if o.Birth != nil {
		o.Grace = cmp.Or(o.Grace, testkit.Timeout) // for the offline announcement
	}
	return relay.New(box, record.Topics{Root: root}, func(ctx context.Context) (relay.Conn, error) {
		options := relay.MQTTOptions(broker, "relay-of-"+box.Node())
		if o.Birth != nil {
			options.Will = o.Birth.Will()
		}
		c, err := mqtt.Dial(ctx, options)
		if err != nil {
			return nil, err
		}
		if wrap != nil {
			return wrap(c), nil
		}
		return c, nil
	}, o)
}

var checkClients atomic.Int64

// newBirth returns a node's state. Each gets its own client ID, so that concurrent checks do not disconnect each other.
func newBirth(box *outbox.Outbox, broker string, identity relay.Copy) *relay.Birth {
	o := relay.MQTTOptions(broker, fmt.Sprint("check-", checkClients.Add(1)))
	return relay.NewBirth(box, record.Topics{Root: root}, o, identity, nil, slog.New(slog.DiscardHandler))
}

var seed = flag.Uint64("seed", 1, "seed of the randomized tests")

func newRand() *rand.Rand { return rand.New(rand.NewPCG(*seed, 0)) }

// node is a node whose relay is started and stopped by the test.
type node struct {
	t     *testing.T
	ctx   context.Context
	store *sqlite.Store
	box   *outbox.Outbox
	exec  *executor.Executor
	reg   *prometheus.Registry

	stopExecutor func()
	relay        atomic.Pointer[relay.Relay] // the last one started
}

func newNode(t *testing.T) *node {
	t.Helper()
	return openNode(t, filepath.Join(t.TempDir(), "node.db"), map[string]agent.Agent{"worker": agent.Func(work), "mixed": agent.Func(mix)})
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

// end stops the executor and closes the database.
func (n *node) end() {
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

// start runs an actor until stop is called or the test ends. stop waits for it to return.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx); close(done) }()
	stop = func() {
		cancel()
		if err := testkit.Receive(t, "an actor stops", done); err != nil {
			t.Errorf("an actor ended with %v", err)
		}
	}
	t.Cleanup(stop)
	return stop
}

// runRelay starts r and connects it to the executor's notifications.
func (n *node) runRelay(r *relay.Relay) (stop func()) {
	n.relay.Store(r)
	return start(n.t, r.Run)
}

// startRelay ships the node's records to a broker. See newRelay.
func (n *node) startRelay(broker string, wrap func(relay.Conn) relay.Conn, o relay.Options) (stop func()) {
	return n.runRelay(newRelay(n.box, broker, wrap, o))
}

// work is the agent: it counts its inputs, emits two events each, now and then orders a device or itself, takes steps
// without input, and ends when told.
func work(_ context.Context, s agent.Step) (agent.Effects, error) {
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

// mix is an agent that emits one record of each kind.
func mix(_ context.Context, s agent.Step) (agent.Effects, error) {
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

// someRuns names runs of several tenants; two tenants share run names.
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

// feed gives each run that many inputs. All but the last have the type "go".
func (n *node) feed(keys []runKey, inputs int, last string) {
	n.t.Helper()
	n.submit("worker", "go", "null", slices.Repeat(keys, inputs-1)...)
	n.submit("worker", last, "null", keys...)
}

// await waits until every run has this status and no input left.
func (n *node) await(keys []runKey, status string) {
	n.t.Helper()
	testkit.Eventually(n.t, "runs are "+status, func() bool {
		// Show is too expensive to poll while runs are busy.
		if n.count("SELECT count(*) FROM run WHERE status IN ('ready', 'running') AND attempts = 0") > 0 {
			return false
		}
		for _, k := range keys {
			d, err := executor.Show(n.ctx, n.store, k.tenant, k.run)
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

// live lives every run's life: inputs, a rewind of some, a rewind of that, and the end. With no relay, all is a backlog.
func (n *node) live(keys []runKey) {
	n.t.Helper()
	n.feed(keys, 40, "go")
	n.await(keys, "idle")
	for i, k := range keys {
		if i%2 == 0 {
			n.rewind(k, 35)
		}
	}
	n.feed(keys, 20, "go")
	n.await(keys, "idle")
	for i, k := range keys {
		if i%4 == 0 {
			n.rewind(k, 40) // of the second branch
		}
		if i%6 == 0 {
			n.rewind(k, 33) // of the first branch again
		}
	}
	n.feed(keys, 10, "end")
	n.await(keys, "done")
}

func (n *node) rewind(k runKey, to int64) executor.Rewound {
	n.t.Helper()
	r, err := executor.Rewind(n.ctx, n.store, k.tenant, k.run, to, "test")
	if err != nil {
		n.t.Fatal(err)
	}
	n.exec.Wake()
	return r
}

func (n *node) show(k runKey) executor.RunDetail {
	n.t.Helper()
	d, err := executor.Show(n.ctx, n.store, k.tenant, k.run)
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

// lineage is a run's live lineage of events as the node's own database has it, in the form in which a fold shows it.
func (n *node) lineage(k runKey) *fold.Shown {
	n.t.Helper()
	shown := &fold.Shown{Tenant: k.tenant, Node: nodeName, Run: k.run}
	rows, err := n.store.Reader().QueryContext(n.ctx, `WITH RECURSIVE line (branch, ulid, parent, forked, upto) AS (
		SELECT b.id, b.ulid, b.parent, b.fork_lsn, b.head_lsn FROM run r JOIN branch b ON b.id = r.live WHERE r.tenant = ? AND r.name = ?
		UNION ALL SELECT b.id, b.ulid, b.parent, b.fork_lsn, l.forked FROM line l JOIN branch b ON b.id = l.parent)
		SELECT l.ulid, o.lsn, o.type, o.data FROM line l JOIN outbox o ON o.branch = l.branch AND o.lsn <= l.upto AND o.kind = 1 ORDER BY o.lsn`, k.tenant, k.run)
	if err != nil {
		n.t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var r fold.ShownRecord
		if err := rows.Scan(&r.Branch, &r.LSN, &r.Type, &r.Data); err != nil {
			n.t.Fatal(err)
		}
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

// single folds what the node exports by delivering it once, in order, one at a time: what every other delivery must equal.
// It reads the backlog, so nothing may have been shipped yet.
func (n *node) single(keys []runKey) (folded map[runKey]string, events int) {
	n.t.Helper()
	f := newFold(n.t)
	var cursor outbox.Cursor
	topics := record.Topics{Root: root}
	for {
		items, err := n.box.Drain(n.ctx, "", &cursor, 100)
		if err != nil {
			n.t.Fatal(err)
		}
		if len(items) == 0 {
			break
		}
		for i := range items {
			if items[i].Kind != record.Event {
				continue
			}
			events++
			one := []fold.Arrived{fold.Arrive(topics, topics.Of(&items[i].Record), items[i].AppendCloudEvent(nil))}
			if r, err := f.Apply(n.ctx, one); err != nil || r.Stored != 1 {
				n.t.Fatalf("apply: %+v, %v", r, err)
			}
		}
	}
	return f.all(keys), events
}

// consumer is a fold that a test subscribes to a broker.
type consumer struct {
	t *testing.T
	*fold.Fold
}

func newFold(t *testing.T) *consumer { return newNamedFold(t, "consumer") }

func newNamedFold(t *testing.T, name string) *consumer {
	t.Helper()
	f, err := fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Name: name, Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return &consumer{t, f}
}

// all is every run as the fold shows it, in bytes.
func (c *consumer) all(keys []runKey) map[runKey]string {
	c.t.Helper()
	all := map[runKey]string{}
	for _, k := range keys {
		shown, err := c.Show(c.t.Context(), k.tenant, k.run, "")
		if err != nil {
			c.t.Fatalf("show %v: %v", k, err)
		}
		all[k] = string(shown.AppendJSON(nil))
	}
	return all
}

// check demands that the fold holds exactly want, each record once, no gap and no conflict.
func (c *consumer) check(keys []runKey, want map[runKey]string, events int) {
	c.t.Helper()
	testkit.Eventually(c.t, "the fold has everything", func() bool { return c.count("SELECT count(*) FROM record") >= int64(events) })
	v := c.verify()
	if v.Records != int64(events) || v.Gaps != 0 || v.Parked != 0 || v.Conflicts != 0 {
		c.t.Errorf("fold has %d records, %d gaps, %d parked, %d conflicts; %d records were exported", v.Records, v.Gaps, v.Parked, v.Conflicts, events)
	}
	got := c.all(keys)
	for _, k := range keys {
		if got[k] != want[k] {
			c.t.Errorf("run %v folded to\n%s\nsingle delivery gives\n%s", k, got[k], want[k])
		}
	}
}

// tap is a raw consumer that notes every delivery as it comes.
type tap struct {
	t      *testing.T
	mu     sync.Mutex
	events []record.Record
}

func newTap(t *testing.T, broker string) *tap {
	t.Helper()
	tp := &tap{t: t}
	sub, err := mqtt.Subscribe(t.Context(), relay.MQTTOptions(broker, "tap"), mqtt.Subscription{Filters: []string{root + "/v1/#", "plant/#"}})
	if err != nil {
		t.Fatal(err)
	}
	start(t, func(ctx context.Context) error {
		defer sub.Close()
		tp.take(ctx, sub)
		return sub.Err()
	})
	return tp
}

// take notes what one connection brings.
func (tp *tap) take(ctx context.Context, sub *mqtt.Subscriber) {
	for {
		var m mqtt.Message
		select {
		case m = <-sub.C():
		case <-sub.Lost():
			return
		case <-ctx.Done():
			return
		}
		if r, err := record.ParseCloudEvent(m.Payload); err == nil {
			tp.mu.Lock()
			tp.events = append(tp.events, r)
			tp.mu.Unlock()
		}
		m.Ack()
	}
}

func (tp *tap) seen() []record.Record {
	tp.mu.Lock()
	defer tp.mu.Unlock()
	return slices.Clip(tp.events)
}

type recordKey struct {
	key record.BranchKey
	lsn int64
}

// first keeps the first delivery of each record.
func first(events []record.Record) (firsts []record.Record) {
	seen := map[recordKey]bool{}
	for _, r := range events {
		if k := (recordKey{r.Key, r.LSN}); !seen[k] {
			seen[k] = true
			firsts = append(firsts, r)
		}
	}
	return firsts
}

// awaitEvents waits until that many different records have come.
func (tp *tap) awaitEvents(n int) []record.Record {
	tp.t.Helper()
	testkit.Eventually(tp.t, fmt.Sprintf("the consumer has %d records", n), func() bool { return len(first(tp.seen())) >= n })
	return tp.seen()
}

// checkOrder demands that first deliveries of each branch ascend by LSN, and those of a run's lineage in its order.
func checkOrder(t *testing.T, n *node, keys []runKey, events []record.Record) {
	t.Helper()
	place := map[recordKey]int{}
	last := map[record.BranchKey]int64{}
	stretches := map[record.BranchKey]int{}
	firsts := first(events)
	for i, r := range firsts {
		if r.LSN <= last[r.Key] {
			t.Errorf("branch %v: record %d came after record %d", r.Key, r.LSN, last[r.Key])
		}
		last[r.Key] = r.LSN
		place[recordKey{r.Key, r.LSN}] = i
		if i == 0 || firsts[i-1].Key != r.Key {
			stretches[r.Key]++
		}
	}
	interleaved := 0
	for _, n := range stretches {
		if n > 1 {
			interleaved++
		}
	}
	if interleaved < len(keys)/2 {
		t.Errorf("%d of %d branches came interleaved with others: the order proves little", interleaved, len(stretches))
	}
	for _, k := range keys {
		before := -1
		for _, r := range n.lineage(k).Records {
			at, ok := place[recordKey{record.BranchKey{Tenant: k.tenant, Run: k.run, Branch: r.Branch}, r.LSN}]
			if !ok {
				t.Errorf("run %v: record %d of branch %s never came", k, r.LSN, r.Branch)
			} else if at < before {
				t.Errorf("run %v: record %d of branch %s came before its lineage", k, r.LSN, r.Branch)
			}
			before = at
		}
	}
}

// spy stands between relay and client.
type spy struct {
	relay.Conn
	before func(topic string, payload []byte)
}

func (s *spy) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	s.before(topic, payload)
	return s.Conn.Publish(topic, retain, payload)
}

func startBroker(t *testing.T) *devbroker.Broker {
	t.Helper()
	b, err := devbroker.Start(mqtttest.Port(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func (c *consumer) verify() *fold.Verification {
	c.t.Helper()
	v, err := c.Verify(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// subscribe creates the fold's session at the broker, which queues events until the subscriber runs.
func (c *consumer) subscribe(broker string, syncInterval time.Duration) *fold.Subscriber {
	c.t.Helper()
	sub, err := fold.NewSubscriber(c.Fold, fold.SubscriberOptions{Broker: relay.MQTTOptions(broker, ""), Topics: record.Topics{Root: root},
		AskEvery: syncInterval, MaxBackoff: 100 * time.Millisecond})
	if err == nil {
		err = sub.Announce(c.t.Context())
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return sub
}

// consume subscribes the fold and runs it.
func (c *consumer) consume(broker string, syncInterval time.Duration) (stop func()) {
	c.t.Helper()
	sub := c.subscribe(broker, syncInterval)
	stop = start(c.t, sub.Run)
	awaitUp(c.t, sub)
	return stop
}

// Sync intervals of a fold.
const (
	syncFast   = 100 * time.Millisecond
	syncNormal = time.Second
	syncNever  = 24 * time.Hour
)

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
	out, err := sqlite.Restore(t.Context(), file, path, executor.Renew, sqlite.RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
