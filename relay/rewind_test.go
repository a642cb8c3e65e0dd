package relay_test

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/bench"
	"postrider/internal/benchtest"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// A hundred rewinds at random moments of a run whose steps take their time, while a relay ships and a fold takes it in: after
// each there is one live branch, no LSN is missing or there twice, and the fold comes to what the node has.
func TestHundredRewindsWhileTheRunIsBusy(t *testing.T) {
	n, broker, f := newNode(t), startBroker(t), newFold(t)
	sub, err := fold.NewSubscriber(f.Fold, fold.SubscriberOptions{Broker: mqtt.Options{Broker: broker.Addr()}, Topics: record.Topics{Root: root}})
	if err != nil {
		t.Fatal(err)
	}
	if err := sub.Announce(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.start(sub.Run)
	n.startRelay(broker.Addr(), nil, relay.Options{Poll: 20 * time.Millisecond})
	k := runKey{"tenant", "run"}
	keys := []runKey{k}
	busy, undone := 0, int64(0)
	for i := range 100 {
		n.feed(keys, 1+rand.IntN(6), "slow")
		n.exec.Wake()
		<-time.After(rand.N(8 * time.Millisecond)) // the moment; nothing hangs on it
		before := n.show(k)
		out := n.rewind(k, rand.Int64N(before.Step+1))
		if before.Status == "running" || before.Status == "ready" {
			busy++
		}
		undone += out.Shipped
		n.exec.Wake()
		n.await(keys, "idle")

		d := n.show(k)
		for _, b := range d.Branches {
			if live := b.Branch == out.Branch; b.Live != live || live && (b.Gen != int64(i+2) || b.Parent != out.Parent || b.ForkLSN != out.ForkLSN) {
				t.Fatalf("after rewind %d, %+v: branch %+v", i+1, out, b)
			}
		}
		if wrong := n.count(`SELECT count(*) FROM branch b LEFT JOIN (SELECT branch, count(*) AS n, count(DISTINCT lsn) AS different, min(lsn) AS lo, max(lsn) AS hi
			FROM outbox GROUP BY branch) o ON o.branch = b.id WHERE (o.n, o.different, o.lo, o.hi) IS NOT (head_lsn - fork_lsn, head_lsn - fork_lsn, fork_lsn + 1, head_lsn)`); wrong > 0 {
			t.Fatalf("after rewind %d the LSNs of %d branches are not dense", i+1, wrong)
		}
		want := string(n.lineage(k).AppendJSON(nil))
		var got string
		testkit.Eventually(t, "the fold comes to what the node has", func() bool {
			shown, err := f.Show(t.Context(), k.tenant, k.run, "")
			if err != nil {
				return false // nothing has come yet
			}
			got = string(shown.AppendJSON(nil))
			return got == want
		})
	}
	if busy < 10 || undone == 0 {
		t.Errorf("the run was busy at %d rewinds, and they undid %d shipped records: that proves little", busy, undone)
	}
	v, err := f.Verify(t.Context())
	if err != nil || v.Gaps+v.Parked+v.Conflicts != 0 || v.Abandoned == 0 {
		t.Errorf("%+v, %v", v, err)
	}
}

// Records were on their way when the relay was killed: nobody knows whether they arrived, and a rewind says so.
func TestRewindAfterAKilledRelay(t *testing.T) {
	n, keys := newNode(t), someRuns(1, 1)
	n.feed(keys, 10, "go")
	n.await(keys, "idle")
	possibly := func() int64 {
		t.Helper()
		out, err := executor.Rewinding{Tenant: keys[0].tenant, Run: keys[0].run, To: 0, DryRun: true}.Do(n.ctx, n.store)
		if err != nil {
			t.Fatal(err)
		}
		return out.Possibly
	}
	if got := possibly(); got != 0 {
		t.Errorf("%d records were possibly sent, and there was no relay", got)
	}
	proxy := mqtttest.NewProxy(t, startBroker(t).Addr())
	proxy.DropPubacks(-1)
	kill := startRelayProcess(t, n.store.Path(), proxy.Addr())
	proxy.Await("a record without PUBACK", func(c mqtttest.Counts) bool { return c.DroppedPubacks > 0 })
	kill()
	if got := possibly(); got == 0 {
		t.Error("no record was possibly sent, and some were")
	}
}

// While acknowledgements wait for the disk the window goes on, so more than one window is beyond the shipped mark. A rewind counts
// all of it as possibly sent.
func TestRewindCountsWhatWaitsForItsAcknowledgement(t *testing.T) {
	var n *bench.Node
	var stuckAt atomic.Int64
	n = benchtest.Backlog(t, 1, 3*outbox.Window+100, sqlite.Options{BeforeStatement: func(q string) error {
		if strings.HasPrefix(q, "UPDATE branch SET shipped =") {
			if shipped, _ := n.Shipped(t.Context()); shipped > outbox.Window { // the window in bytes has grown
				stuckAt.Store(shipped)
				return sqlite.ErrFull
			}
		}
		return nil
	}})
	broker := mqtttest.NewFake(t)
	benchtest.Must(t, bench.Beside(t.Context(), benchRelay(n, broker.URL()).Run, func(ctx context.Context) error {
		var sent int64
		testkit.Eventually(t, "more than a window is sent", func() bool {
			at := stuckAt.Load()
			sent = int64(len(broker.Published())) - at
			return at > 0 && sent > outbox.Window
		})
		out, err := executor.Rewinding{Tenant: "default", Run: "run-0", To: 0, DryRun: true}.Do(ctx, n.Store)
		if err == nil && out.Possibly < sent {
			t.Errorf("%d records were possibly sent, and %d were", out.Possibly, sent)
		}
		return err
	}))
}
