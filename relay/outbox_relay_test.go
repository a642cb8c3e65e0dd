package relay_test

import (
	"context"
	"errors"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/executor/admin"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
	"postrider/relay"
)

// The tests in this file extend spec_test.go, at the top of the repository, with exact faults and with nested rewinds.

// However a session ends, committed records reach a consumer in order and count exactly once. Several tenants, runs and
// branches are interleaved, because any implementation would keep the order within a single branch.
func TestBacklogSurvivesFailedSessions(t *testing.T) {
	saved := saveBacklog(t)
	parallel := func(name string, test func(*testing.T, *backlog)) {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, saved.open(t)) })
	}

	parallel("PubackTimeouts", survivesPubackTimeouts)
	parallel("Panic", survivesPanicMidBatch)
	t.Run("SIGKILL", func(t *testing.T) { survivesSIGKILLMidBatch(t, saved.open(t)) }) // not parallel: see startRelayProcess
	parallel("Cuts", survivesCutWithAcksOutstanding)
}

// savedBacklog is a database with a backlog of several tenants, runs and branches, and the expected contents of a fold.
type savedBacklog struct {
	source *node
	keys   []runKey
	want   map[runKey]string
	events int
}

func saveBacklog(t *testing.T) *savedBacklog {
	t.Helper()
	s := &savedBacklog{source: newNode(t), keys: someRuns(3, testsize.Full(2, 4))}
	stop := s.source.startRelay(mqtttest.Port(t), nil, relay.Options{}) // the broker is down
	s.source.runWorkload(s.keys)
	stop()
	s.want, s.events = s.source.referenceFold(s.keys)
	return s
}

// backlog is one test's copy of a savedBacklog, with a broker behind a proxy and a subscribed fold.
type backlog struct {
	*node
	*savedBacklog
	proxy *mqtttest.Proxy
	tap   *tap
	fold  *consumer
}

func (s *savedBacklog) open(t *testing.T) *backlog {
	t.Helper()
	broker := mqtttest.StartBroker(t).Addr()
	b := &backlog{node: openDatabase(t, backup(t, s.source), nodeName, nil), savedBacklog: s,
		proxy: mqtttest.NewProxy(t, broker), tap: newTap(t, broker), fold: newFold(t)}
	b.fold.consume(broker, syncNever)
	return b
}

// check requires that everything is shipped, and that the fold equals the result of single delivery despite duplicates.
func (b *backlog) check() {
	b.t.Helper()
	b.awaitShipped()
	seen := b.tap.awaitEvents(b.events)
	checkOrder(b.t, b.node, b.keys, seen)
	b.fold.check(b.keys, b.want, b.events)
	if len(seen) == b.events {
		b.t.Error("no record arrived twice, so the fault was not injected")
	}
}

// noneAcknowledged requires that no record is acknowledged in the outbox while every PUBACK is dropped. It first waits until
// a session has timed out or the relay has acknowledged a record, because an earlier check would prove nothing.
func (b *backlog) noneAcknowledged() {
	b.t.Helper()
	testkit.Eventually(b.t, "a session times out or a record is acknowledged", func() bool {
		return b.proxy.Counts().Connects > 1 || b.count("SELECT count(*) FROM ship_log") > 0
	})
	if s := b.stats(); s.Shipped != 0 {
		b.t.Errorf("%d records are acknowledged in the outbox although no PUBACK arrived", s.Shipped)
	}
}

// Several sessions time out, first without any PUBACK, and then with only some of them missing.
func survivesPubackTimeouts(t *testing.T, b *backlog) {
	// Every connection loses its PUBACKs from some point on, so the relay times out and reconnects.
	b.proxy.DropPubacks(-1)
	b.startRelay(b.proxy.Addr(), nil, shortAckTimeout)
	b.proxy.Await("records without PUBACK", func(c mqtttest.Counts) bool { return c.DroppedPubacks > 0 })
	b.proxy.Await("a second session", func(c mqtttest.Counts) bool { return c.Connects > 1 })
	if s := b.stats(); s.Shipped != 0 {
		t.Errorf("%d records are acknowledged in the outbox although no PUBACK arrived", s.Shipped)
	}
	for range 3 {
		b.proxy.DropPubacks(20)
		before := b.proxy.Counts().Connects
		testkit.Eventually(t, "a session times out", func() bool {
			return b.proxy.Counts().Connects > before || b.count("SELECT count(*) FROM branch WHERE shipped < exportable") == 0
		})
	}
	b.proxy.DropPubacks(0)
	b.check()
}

// The session panics while records are in flight.
func survivesPanicMidBatch(t *testing.T, b *backlog) {
	var published, panics atomic.Int64
	var repaired atomic.Bool
	b.proxy.DropPubacks(-1) // so that the relay cannot know whether the records in flight arrived
	b.startRelay(b.proxy.Addr(), func(c relay.Conn) relay.Conn {
		// The first session has ended and can acknowledge no more. On a busy machine it may time out before its panic.
		if published.Load() > 0 && !repaired.Swap(true) {
			if s := b.stats(); s.Shipped != 0 {
				t.Errorf("%d records are acknowledged in the outbox although no PUBACK arrived", s.Shipped)
			}
			b.proxy.DropPubacks(0)
		}
		return &spyConn{c, func(string, []byte) {
			if n := published.Add(1); n%150 == 0 && n < 500 {
				panics.Add(1)
				panic("a bug in the session")
			}
		}}
	}, shortAckTimeout)
	b.check()
	if panics.Load() == 0 {
		t.Error("no session panicked")
	}
}

// The relay's process is killed twice: before it has stored any acknowledgement, and while it is storing them.
func survivesSIGKILLMidBatch(t *testing.T, b *backlog) {
	b.proxy.DropPubacks(-1)
	kill := startRelayProcess(t, b.store.Path(), b.proxy.Addr())
	b.proxy.Await("records in flight", func(c mqtttest.Counts) bool { return c.DroppedPubacks > 50 })
	b.noneAcknowledged()
	kill()
	b.proxy.DropPubacks(0)
	kill = startRelayProcess(t, b.store.Path(), b.proxy.Addr())
	testkit.Eventually(t, "something is shipped", func() bool { return b.count("SELECT count(*) FROM ship_log") > 0 })
	kill() // possibly between a PUBACK and its commit
	b.startRelay(b.proxy.Addr(), nil, shortAckTimeout)
	b.check()
}

// The connection is cut with PUBACKs outstanding, including in the middle of a record or a PUBACK.
func survivesCutWithAcksOutstanding(t *testing.T, b *backlog) {
	b.proxy.DropPubacks(-1)
	b.startRelay(b.proxy.Addr(), nil, shortAckTimeout)
	b.proxy.Await("records in flight", func(c mqtttest.Counts) bool { return c.DroppedPubacks > 50 })
	b.noneAcknowledged()
	b.proxy.DropPubacks(0)
	seen := map[byte]int{}
	b.proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action { // calls are serialized
		if seen[p.Type]++; (p.Type == mqtttest.Publish || p.Type == mqtttest.Puback) && (seen[p.Type] == 50 || seen[p.Type] == 200) {
			return mqtttest.CutInside
		}
		return mqtttest.Pass
	})
	b.proxy.Cut()
	b.proxy.CutAfterPublishes(100)
	b.check()
	if c := b.proxy.Counts(); c.Connects < 5 {
		t.Errorf("got %d connections, want at least 5: the first, and one for each of the four kinds of cut", c.Connects)
	}
}

// No dial and no call of the MQTT client has an executor frame on its stack, including the frame that created its goroutine.
// TestImportArrows in package repotest checks that the executor and the client do not import each other, and
// TestNotifyOnlySignals checks that Notify does no I/O.
func TestClientIsNeverCalledFromTheExecutor(t *testing.T) {
	t.Parallel()
	n, broker, keys := newNode(t), mqtttest.StartBroker(t), someRuns(3, testsize.Full(2, 4))
	var calls atomic.Int64
	checkStack := func() {
		calls.Add(1)
		if stack := string(debug.Stack()); strings.Contains(stack, "postrider/executor") {
			t.Errorf("the client is called from the execution path:\n%s", stack)
		}
	}
	n.startRelay(broker.Addr(), func(c relay.Conn) relay.Conn {
		checkStack()
		return &tracedConn{c, checkStack}
	}, relay.Options{})
	n.runWorkload(keys)
	n.awaitShipped()
	if calls.Load() < n.stats().Shipped {
		t.Errorf("%d calls were seen for %d shipped records", calls.Load(), n.stats().Shipped)
	}
}

// tracedConn calls onCall before every method of a connection.
type tracedConn struct {
	relay.Conn
	onCall func()
}

func (w *tracedConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	w.onCall()
	return w.Conn.Publish(topic, retain, payload)
}
func (w *tracedConn) Lost() <-chan struct{} { w.onCall(); return w.Conn.Lost() }
func (w *tracedConn) Err() error            { w.onCall(); return w.Conn.Err() }
func (w *tracedConn) Close()                { w.onCall(); w.Conn.Close() }
func (w *tracedConn) Kill()                 { w.onCall(); w.Conn.Kill() }

// Another process commits rewinds while records have been read from the outbox but not yet published. At most one record,
// the one being passed to the client, is sent despite each rewind.
func TestRewindWithholdsRecordsAlreadyRead(t *testing.T) {
	t.Parallel()
	n, broker, keys := newNode(t), mqtttest.StartBroker(t), someRuns(3, 4)
	tp := newTap(t, broker.Addr())
	n.feed(keys, 12, "go")
	n.awaitStatus(keys, "idle")
	// The gate blocks the relay inside the Publish call of one record, with the rest of its batch already read.
	arrived, release := make(chan struct{}), make(chan struct{})
	var published atomic.Int64
	var mu sync.Mutex
	later := map[string]bool{} // topic and payload of each record published after the gate
	n.startRelay(broker.Addr(), func(c relay.Conn) relay.Conn {
		return &spyConn{c, func(topic string, payload []byte) {
			switch i := published.Add(1); {
			case i == 100:
				arrived <- struct{}{}
				<-release
			case i > 100:
				mu.Lock()
				later[topic+" "+string(payload)] = true
				mu.Unlock()
			}
		}}
	}, relay.Options{})
	testkit.Receive(t, "the relay reaches the gate", arrived)
	other := n.reopen(nil).store
	withheld := int64(0)
	for i, k := range keys {
		r, err := admin.Rewind(n.ctx, other, k.tenant, k.run, int64(2+i%3), "test")
		if err != nil {
			t.Fatal(err)
		}
		withheld += r.Withheld
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if withheld == 0 {
		t.Fatal("test setup: the rewinds came too late to withhold any record")
	}
	close(release)
	n.feed(keys, 2, "end")
	n.awaitStatus(keys, "done")
	n.awaitShipped()

	var want int
	live := map[recordKey]bool{}
	for _, k := range keys {
		for _, r := range n.lineage(k).Records {
			live[recordKey{record.BranchKey{Tenant: k.tenant, Run: k.run, Branch: r.Branch}, r.LSN}] = true
			want++
		}
	}
	testkit.Eventually(t, "the whole live lineage has arrived", func() bool {
		have := 0
		for _, r := range firstDeliveries(tp.seen()) {
			if live[recordKey{r.Key, r.LSN}] {
				have++
			}
		}
		return have == want
	})
	f, seen := newFold(t), tp.seen()
	apply(t, f, seen, 7)
	v := f.verify()
	if v.Gaps != 0 || v.Parked != 0 || v.Conflicts != 0 || v.Records != int64(len(firstDeliveries(seen))) {
		t.Errorf("fold after rewinds: %d records, %d gaps, %d parked, %d conflicts", v.Records, v.Gaps, v.Parked, v.Conflicts)
	}
	for k, got := range f.showAll(keys) {
		if want := string(n.lineage(k).AppendJSON(nil)); got != want {
			t.Errorf("run %v folded to\n%s\nthe node has\n%s", k, got, want)
		}
	}
	// 99 records were published before the rewinds, and the 100th was being published. After that, no abandoned record of
	// any kind may be published.
	abandoned := n.abandoned()
	mu.Lock()
	defer mu.Unlock()
	for _, what := range abandoned {
		if later[what] {
			t.Errorf("abandoned record published after the rewinds: %s", what)
		}
	}
	if len(abandoned) < int(withheld) || len(later) == 0 {
		t.Errorf("test setup: %d abandoned, %d withheld, %d published later; want abandoned >= withheld and later > 0", len(abandoned), withheld, len(later))
	}
}

// abandoned returns the topic and payload of every record that is not on its run's live lineage.
func (n *node) abandoned() (list []string) {
	n.t.Helper()
	rows, err := n.store.Reader().QueryContext(n.ctx, `SELECT r.tenant, r.name, b.ulid, b.gen, b.epoch, o.lsn, o.step, o.kind, o.prevlsn, o.type,
		COALESCE(o.topic, ''), COALESCE(o.correlation, ''), COALESCE(o.causation, ''), o.occurred_us, o.recorded_us, o.data
		FROM outbox o JOIN branch b ON b.id = o.branch JOIN run r ON r.id = b.run WHERE o.lsn > b.exportable`)
	if err != nil {
		n.t.Fatal(err)
	}
	defer rows.Close()
	topics := record.Topics{Root: root}
	for rows.Next() {
		r := record.Record{Node: nodeName}
		if err := rows.Scan(&r.Key.Tenant, &r.Key.Run, &r.Key.Branch, &r.Gen, &r.Epoch, &r.LSN, &r.Step, &r.Kind, &r.PrevLSN, &r.Type,
			&r.Topic, &r.Correlation, &r.Causation, &r.Occurred, &r.Recorded, &r.Data); err != nil {
			n.t.Fatal(err)
		}
		payload := r.Data
		if r.Kind != record.Message {
			payload = r.AppendCloudEvent(nil)
		}
		list = append(list, topics.Of(&r)+" "+string(payload))
	}
	if err := rows.Err(); err != nil {
		n.t.Fatal(err)
	}
	return list
}

// Notify does no I/O, does not allocate and never blocks, even without a session and with a closed store.
func TestNotifyOnlySignals(t *testing.T) {
	closed := newDatabase(t).store
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	r := relay.New(outbox.New(closed, nodeName), record.Topics{Root: root}, func(context.Context) (relay.Conn, error) {
		t.Error("Notify dialed the broker")
		return nil, errors.New("no")
	}, relay.Options{})
	if allocs := testing.AllocsPerRun(10_000, r.Notify); allocs != 0 {
		t.Errorf("Notify allocates %v times", allocs)
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 10_000 {
				r.Notify()
			}
		})
	}
	wg.Wait()
}
