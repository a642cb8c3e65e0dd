package relay_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
	"postrider/relay"
)

// A run with slow steps is rewound 100 times at random moments, while a relay ships to a fold. After each rewind there is one
// live branch, no LSN is missing or duplicated, and the fold converges to the node's lineage.
func TestHundredRewindsWhileTheRunIsBusy(t *testing.T) {
	t.Parallel()
	var hold atomic.Bool // makes the next step wait for release
	held, release := make(chan struct{}, 1), make(chan struct{}, 1)
	defer close(release)
	n := newNodeWith(t, func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if hold.Swap(false) {
			held <- struct{}{}
			<-release
		}
		return workerStep(ctx, s)
	})
	broker, f, random := mqtttest.StartBroker(t), newFold(t), newRand()
	f.consume(broker.Addr(), syncNever)
	n.startRelay(broker.Addr(), nil, relay.Options{})
	k := runKey{"tenant", "run"}
	keys := []runKey{k}
	busy, undone := 0, int64(0)
	for i := range testsize.Full(40, 100) {
		midStep := i%4 == 0 // these rewinds always happen during a step; the others race with the executor
		hold.Store(midStep)
		n.feed(keys, 1+random.IntN(6), "go")
		if midStep {
			testkit.Receive(t, "a step starts", held)
		} else {
			<-time.After(time.Duration(random.Int64N(int64(4 * time.Millisecond))))
		}
		before := n.show(k)
		out := n.rewind(k, random.Int64N(before.Step+1))
		if midStep {
			release <- struct{}{}
		}
		if before.Status == "running" || before.Status == "ready" {
			busy++
		}
		undone += out.Shipped
		n.relay.Load().Notify()
		n.awaitStatus(keys, "idle")

		d := n.show(k)
		for _, b := range d.Branches {
			if live := b.Branch == out.Branch; b.Live != live || live && (b.Gen != int64(i+2) || b.Parent != out.Parent || b.ForkLSN != out.ForkLSN) {
				t.Fatalf("after rewind %d, %+v: branch %+v", i+1, out, b)
			}
		}
		if wrong := n.count(`SELECT count(*) FROM branch b LEFT JOIN (SELECT branch, count(*) AS n, count(DISTINCT lsn) AS different, min(lsn) AS lo, max(lsn) AS hi
			FROM outbox GROUP BY branch) o ON o.branch = b.id WHERE (o.n, o.different, o.lo, o.hi) IS NOT (head_lsn - fork_lsn, head_lsn - fork_lsn, fork_lsn + 1, head_lsn)`); wrong > 0 {
			t.Fatalf("after rewind %d, %d branches have missing or duplicate LSNs", i+1, wrong)
		}
		want := string(n.lineage(k).AppendJSON(nil))
		n.awaitShipped()
		testkit.Eventually(t, "the fold converges to the node's lineage", func() bool {
			shown, err := f.Show(t.Context(), k.tenant, k.run, "")
			if err != nil {
				return false // nothing has arrived yet
			}
			return string(shown.AppendJSON(nil)) == want
		})
	}
	if busy < 10 || undone == 0 {
		t.Errorf("test setup: the run was busy at %d rewinds, which undid %d shipped records; want at least 10 and 1", busy, undone)
	}
	v, err := f.Verify(t.Context())
	if err != nil || v.Gaps+v.Parked+v.Conflicts != 0 || v.Abandoned == 0 {
		t.Errorf("%+v, %v", v, err)
	}
}

// Records that were in flight when the relay was killed may or may not have arrived. A rewind reports them as possibly sent.
func TestRewindAfterAKilledRelay(t *testing.T) {
	n, keys := newNode(t), someRuns(1, 1)
	n.feed(keys, 10, "go")
	n.awaitStatus(keys, "idle")
	possibly := func() int64 {
		t.Helper()
		out, err := admin.Rewinding{Tenant: keys[0].tenant, Run: keys[0].run, To: 0, DryRun: true}.Do(n.ctx, n.store)
		if err != nil {
			t.Fatal(err)
		}
		return out.Possibly
	}
	if got := possibly(); got != 0 {
		t.Errorf("got %d possibly sent records before any relay ran, want 0", got)
	}
	proxy := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	proxy.DropPubacks(-1)
	kill := startRelayProcess(t, n.store.Path(), proxy.Addr())
	proxy.Await("a record without PUBACK", func(c mqtttest.Counts) bool { return c.DroppedPubacks > 0 })
	kill()
	if got := possibly(); got == 0 {
		t.Error("got no possibly sent records although some were sent")
	}
}

// The window advances while acknowledgements wait to be committed, so more than one window of records can be beyond the
// shipped mark. A rewind counts all of them as possibly sent.
func TestRewindCountsRecordsWithUncommittedAcks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, keys := newNodeWith(t, bulkStep), someRuns(1, 1)
		n.feed(keys, 4*outbox.Window/200+1, "go")
		n.awaitStatus(keys, "idle")
		shipped := func() int64 { return n.count("SELECT max(shipped) FROM branch") }
		faulty := n.reopen(func(query string) error {
			if strings.HasPrefix(query, "UPDATE branch SET shipped =") && shipped() > outbox.Window { // the byte window has grown
				return sqlite.ErrFull
			}
			return nil
		})
		conn := newFakeConn(ack)
		n.runRelay(newFakeRelay(faulty, dialTo(conn), relay.Options{}))
		<-time.After(5 * time.Second)
		sent := int64(conn.published()) - shipped()
		if sent <= outbox.Window {
			t.Fatalf("%d records are beyond the shipped mark, want more than a window", sent)
		}
		out, err := admin.Rewinding{Tenant: keys[0].tenant, Run: keys[0].run, To: 0, DryRun: true}.Do(n.ctx, n.store)
		if err != nil || out.Possibly < sent {
			t.Errorf("got %d possibly sent records, want at least %d (error: %v)", out.Possibly, sent, err)
		}
	})
}
