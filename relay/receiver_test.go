package relay_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

func TestInputsAreAcknowledgedAfterTheirCommit(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	committing, commit := make(chan struct{}, 2), make(chan struct{})
	defer close(commit) // lets the receiver stop after a failure
	d := &fakeInbox{result: func(int, []ingress.Inbound) error { committing <- struct{}{}; <-commit; return nil }}
	v := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	send := newPublisher(t, b.URL())
	send(nodeTopic, orderEvent(1))
	testkit.Receive(t, "a commit starts", committing)
	// A second message is delivered while the first is being committed.
	proxy.Await("the first message", func(c mqtttest.Counts) bool { return c.Delivered == 1 })
	send(nodeTopic, orderEvent(2))
	proxy.Await("the second message", func(c mqtttest.Counts) bool { return c.Delivered == 2 })
	if n := proxy.Counts().ClientPubacks; n != 0 {
		t.Fatalf("%d PUBACKs before the commit", n)
	}
	commit <- struct{}{}
	proxy.Await("the first PUBACK", func(c mqtttest.Counts) bool { return c.ClientPubacks == 1 })
	testkit.Receive(t, "a commit starts", committing)
	commit <- struct{}{}
	proxy.Await("the second PUBACK", func(c mqtttest.Counts) bool { return c.ClientPubacks == 2 })
	d.await(t, "1", "2")
}

// A message that was committed but not acknowledged is redelivered and passed to Receive again.
func TestCutBetweenCommitAndAcknowledgement(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	d := &fakeInbox{result: func(n int, _ []ingress.Inbound) error {
		if n == 1 {
			proxy.Cut()
		}
		return nil
	}}
	v := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	newPublisher(t, b.URL())(nodeTopic, orderEvent(1))
	proxy.Await("a PUBACK after the redelivery", func(c mqtttest.Counts) bool { return c.ClientPubacks > 0 && c.Redelivered > 0 && c.Connects == 2 })
	d.await(t, "1", "1")
}

// While the database rejects writes, the receiver keeps the messages and retries, first on the same connection and then on
// new connections.
func TestFailedCommitIsRetried(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]error{"locked": sqlite.ErrBusy, "full": sqlite.ErrFull} {
		t.Run(name, func(t *testing.T) {
			b, db := mqtttest.StartBroker(t), newDatabase(t)
			proxy := mqtttest.NewProxy(t, b.Addr())
			var mu sync.Mutex
			failing := 3
			fail := func(n int) { mu.Lock(); defer mu.Unlock(); failing = n }
			d := &fakeInbox{result: func(int, []ingress.Inbound) error {
				mu.Lock()
				defer mu.Unlock()
				if failing == 0 {
					return nil
				}
				failing--
				return fmt.Errorf("store inputs: %w", cause)
			}}
			v := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
			stop := db.startReceiver(b.URL(), v)
			awaitHealthy(t, v)
			send := newPublisher(t, b.URL())
			send(nodeTopic, orderEvent(0))
			d.await(t, "0")
			if c := proxy.Counts(); c.Connects != 1 || d.callCount() != 4 {
				t.Errorf("got %d connections and %d calls, want 1 and 4", c.Connects, d.callCount())
			}
			awaitHealthy(t, v)
			stopAfterAcks(proxy, 1, stop)

			fail(1 << 30)
			payloads, want := orderEvents(1, 50)
			send(nodeTopic, payloads...)
			v = db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{KeepFor: 50 * time.Millisecond})
			db.startReceiver(b.URL(), v)
			awaitTrouble(t, v, cause.Error())
			proxy.Await("the receiver reconnects", func(c mqtttest.Counts) bool { return c.Connects >= 4 && c.Redelivered >= 2*49 })
			if n := proxy.Counts().ClientPubacks; n != 1 {
				t.Errorf("got %d PUBACKs, want 1 for the stored message", n)
			}
			awaitTrouble(t, v, cause.Error())
			fail(0)
			d.await(t, append([]string{"0"}, want...)...)
			awaitHealthy(t, v)
			proxy.Await("all PUBACKs", func(c mqtttest.Counts) bool { return c.ClientPubacks >= 50 })
		})
	}
}

func TestPanicEndsTheSessionOnly(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	d := &fakeInbox{result: func(n int, _ []ingress.Inbound) error {
		if n == 1 {
			panic("broken")
		}
		return nil
	}}
	v := db.receiver(b.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	newPublisher(t, b.URL())(nodeTopic, orderEvent(1))
	d.await(t, "1")
}

func TestAcknowledgementsAreInOrder(t *testing.T) {
	t.Parallel()
	f, db := mqtttest.NewFake(t), newDatabase(t)
	d := &fakeInbox{}
	v := db.receiver(f.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	b := mqtttest.StartBroker(t)
	db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	ids := []uint16{7, 3, 500, 1, 2, 65535, 4}
	var raw []byte
	for i, id := range ids {
		payload := orderEvent(i)
		raw = append(raw, mqtttest.Publish<<4|2)
		for n := 4 + len(nodeTopic) + len(payload); ; n >>= 7 {
			if n < 128 {
				raw = append(raw, byte(n))
				break
			}
			raw = append(raw, byte(n)|128)
		}
		raw = append(append(raw, 0, byte(len(nodeTopic))), nodeTopic...)
		raw = append(append(raw, byte(id>>8), byte(id)), payload...)
	}
	f.Send(1, raw...)
	testkit.Eventually(t, "all PUBACKs", func() bool { return len(f.Acked()) == len(ids) })
	if got := f.Acked(); !slices.Equal(got, ids) {
		t.Errorf("acknowledged %v, want the order of arrival %v", got, ids)
	}
	_, want := orderEvents(0, len(ids))
	d.await(t, want...)
}

// Invalid messages never block valid ones, and all outcomes are counted. This test uses the real executor.
func TestMalformedNeverBlocks(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	reg := prometheus.NewRegistry()
	db.startExecutor(map[string]agent.Agent{"counter": agent.Func(discardStep)})
	receive := func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
		return executor.Receive(ctx, db.store, in)
	}
	v := db.receiver(proxy.URL(), newIngress(t, "plant/+/temp=counter/{1}", "plant/#=counter/log"), receive, relay.ReceiverOptions{Metrics: reg})
	db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	send := newPublisher(t, b.URL())
	send(nodeTopic, orderEvent(1), "garbage", orderEvent(1), strings.Replace(orderEvent(1), `"data":1`, `"data":2`, 1), strings.Replace(orderEvent(9), "counter", "nobody", 1), orderEvent(2))
	send(agentTopic, "\xff\x00", strings.Repeat("x", 10<<20), orderEvent(3))
	send("plant/a b/temp", "1") // the first rule derives a run name
	send("plant/a/temp", "2")
	proxy.Await("all PUBACKs", func(c mqtttest.Counts) bool { return c.ClientPubacks == 11 })
	got := map[string]float64{}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "postrider_inbound_messages_total" {
				got[m.Label[0].GetValue()] = m.Counter.GetValue()
			}
		}
	}
	// stored: events 1 and 2, the binary payload, event 3, and two inputs from each plant message
	want := map[string]float64{"stored": 8, "duplicate": 1, "conflict": 1, "dead": 3, "unmatched": 0}
	for outcome, n := range want {
		if got[outcome] != n {
			t.Errorf("%s: %g, want %g; %v", outcome, got[outcome], n, got)
		}
	}
	var dead int
	if err := db.store.Get(t.Context(), "SELECT count(*) FROM inbox WHERE outcome = 'dead' AND reason <> ''", nil, &dead); err != nil || dead != 4 {
		t.Errorf("%d dead letters with reasons, %v", dead, err)
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
}

// One of the two connections failing does not stop the other.
func TestReceivingAndShippingAreIndependent(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	t.Run("inbound connection hangs", func(t *testing.T) {
		n := newNode(t)
		v := n.receiver(mqtttest.Silent(t), newIngress(t), (&fakeInbox{}).receive, relay.ReceiverOptions{})
		n.startRelay(b.URL(), nil, relay.Options{Receiver: v})
		keys := someRuns(1, 1)
		n.feed(keys, 5, "go")
		n.awaitStatus(keys, "idle")
		n.awaitShipped()
		awaitTrouble(t, v, "not subscribed")
	})
	t.Run("outbound connection hangs", func(t *testing.T) {
		db, d := newDatabase(t), &fakeInbox{}
		v := db.receiver(b.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
		db.startReceiver(mqtttest.Silent(t), v)
		awaitHealthy(t, v)
		newPublisher(t, b.URL())(nodeTopic, orderEvent(1))
		d.await(t, "1")
	})
}

// Only the process that holds the relay lock receives inputs.
func TestOnlyTheLockHolderReceives(t *testing.T) {
	t.Parallel()
	b, db, d := mqtttest.StartBroker(t), newDatabase(t), &fakeInbox{}
	first := db.receiver(b.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	stop := db.startReceiver(b.URL(), first)
	awaitHealthy(t, first)
	proxy := mqtttest.NewProxy(t, b.Addr())
	second := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	waits := newRelay(db.box, b.URL(), nil, relay.Options{Receiver: second})
	db.runRelay(waits)
	testkit.Eventually(t, "the second relay waits", func() bool { trouble, _ := waits.Health(); return strings.HasPrefix(trouble, "another relay") })
	awaitTrouble(t, second, "does not hold the relay lock")
	newPublisher(t, b.URL())(nodeTopic, orderEvent(1))
	d.await(t, "1")
	if n := proxy.Counts().Connections; n != 0 {
		t.Errorf("the second receiver connected %d times", n)
	}
	stop()
	awaitHealthy(t, second)
	awaitTrouble(t, first, "does not hold the relay lock")
}

// Shutdown waits for the commit in flight and acknowledges it, but only for the grace period.
func TestShutdownDuringACommit(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	committing, commit := make(chan struct{}), make(chan struct{})
	hang := false
	receive := func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
		close(committing)
		if hang {
			<-ctx.Done()
			return nil, context.Cause(ctx)
		}
		<-commit
		return nil, ctx.Err()
	}
	v := db.receiver(proxy.URL(), newIngress(t), receive, relay.ReceiverOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	r := newRelay(db.box, b.URL(), nil, relay.Options{Receiver: v})
	stop := start(t, func(context.Context) error { return r.Run(ctx) })
	awaitHealthy(t, v)
	send := newPublisher(t, b.URL())
	send(nodeTopic, orderEvent(1))
	testkit.Receive(t, "a commit starts", committing)
	cancel()
	close(commit)
	stop()
	awaitClosed(proxy)
	if n := proxy.Counts().ClientPubacks; n != 1 {
		t.Errorf("got %d PUBACKs, want 1 for the committed input", n)
	}

	hang, committing = true, make(chan struct{})
	v = db.receiver(proxy.URL(), newIngress(t), receive, relay.ReceiverOptions{Grace: 50 * time.Millisecond})
	stop = db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	send(nodeTopic, orderEvent(2))
	testkit.Receive(t, "a commit starts", committing)
	stop() // fails the test if the receiver does not exit
	if n := proxy.Counts().ClientPubacks; n != 1 {
		t.Errorf("got %d PUBACKs, want 1 for the committed input", n)
	}
}

// Receipts are applied while inputs cannot be stored. Otherwise they would be lost and their commands retried.
func TestControlMessagesAreAppliedWhileCommitsFail(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	var log testkit.Log
	d := &fakeInbox{result: func(int, []ingress.Inbound) error { return sqlite.ErrFull }}
	proxy := mqtttest.NewProxy(t, b.Addr())
	v := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{Logger: log.Logger()})
	db.startReceiver(b.URL(), v)
	awaitControlTopics(proxy)
	send := newPublisher(t, b.URL())
	send(nodeTopic, orderEvent(0))
	awaitTrouble(t, v, sqlite.ErrFull.Error())
	send(record.Topics{Root: root}.Receipts(nodeName, "peer"), "no receipt")
	testkit.Eventually(t, "the invalid receipt is logged", func() bool {
		return strings.Contains(log.String(), "receipt or node state could not be applied")
	})
}
