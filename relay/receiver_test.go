package relay_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/relay"
)

const (
	nodeTopic  = "postrider/v1/acme/nodes/n1/inbox"
	agentTopic = "postrider/v1/acme/agents/counter/inbox"
)

// door is a Receive that notes what it took in.
type door struct {
	mu     sync.Mutex
	calls  int
	taken  []string                               // data, in order
	answer func(n int, in []record.Inbound) error // of the nth call; nil: all is taken
}

func (d *door) receive(_ context.Context, in []record.Inbound) ([]record.Outcome, error) {
	d.mu.Lock()
	d.calls++
	n := d.calls
	d.mu.Unlock()
	if d.answer != nil {
		if err := d.answer(n, in); err != nil {
			return nil, err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make([]record.Outcome, len(in))
	for i := range in {
		d.taken = append(d.taken, string(in[i].Data))
		out[i] = record.Stored
	}
	return out, nil
}

func (d *door) all() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.taken)
}

func (d *door) called() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls
}

func (d *door) await(t *testing.T, want ...string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("inputs %.200q", want), func() bool { return len(d.all()) >= len(want) })
	if got := d.all(); !slices.Equal(got, want) {
		t.Errorf("got %.300q\nwant %.300q", got, want)
	}
}

func inlets(t *testing.T, rules ...string) *record.Inlets {
	t.Helper()
	in := &record.Inlets{Node: nodeName, Public: []string{"counter"}}
	for _, s := range rules {
		r, err := record.ParseRule(s)
		if err != nil {
			t.Fatal(err)
		}
		in.Rules = append(in.Rules, r)
	}
	if err := in.Check(); err != nil {
		t.Fatal(err)
	}
	return in
}

func (n *node) receiver(broker string, in *record.Inlets, receive relay.Receive, o relay.ReceiverOptions) *relay.Receiver {
	o.BackoffMax, o.Grace = cmp.Or(o.BackoffMax, 50*time.Millisecond), cmp.Or(o.Grace, testkit.Timeout)
	return relay.NewReceiver(n.box, in, relay.MQTTOptions(broker, "inputs-of-"+n.box.Node()), receive, o)
}

// startReceiver runs a relay with the receiver until stop is called or the test ends.
func (n *node) startReceiver(broker string, v *relay.Receiver) (stop func()) {
	return n.startRelay(broker, nil, relay.Options{Receiver: v})
}

// stopAfterAcks stops the subscriber behind proxy once it has sent that many PUBACKs, and waits until the broker has
// closed the connection. The broker then redelivers none of those messages.
func stopAfterAcks(proxy *mqtttest.Proxy, acks int, stop func()) {
	proxy.Await("all PUBACKs", func(c mqtttest.Counts) bool { return c.ClientPubacks >= acks })
	stop()
	awaitClosed(proxy)
}

func awaitClosed(proxy *mqtttest.Proxy) {
	proxy.Await("all connections are closed", func(c mqtttest.Counts) bool { return c.Open == 0 })
}

// awaitControlTopics waits until the first receiver behind proxy gets sync requests and receipts. Health does not wait
// for that QoS 0 subscription, and Counts.Subscribes does not include it.
func awaitControlTopics(proxy *mqtttest.Proxy) {
	proxy.Await("the control topics are subscribed", func(c mqtttest.Counts) bool { return c.Subacks > c.Subscribes })
}

func awaitUp(t *testing.T, v interface{ Health() (string, error) }) {
	t.Helper()
	testkit.Eventually(t, "Health reports no trouble", func() bool { trouble, err := v.Health(); return trouble == "" && err == nil })
}

func awaitTrouble(t *testing.T, v *relay.Receiver, want string) {
	t.Helper()
	testkit.Eventually(t, "trouble: "+want, func() bool { trouble, err := v.Health(); return strings.Contains(trouble, want) && err == nil })
}

// sender publishes payloads and waits for their PUBACKs.
func sender(t *testing.T, broker string) func(topic string, payloads ...string) {
	t.Helper()
	c, err := mqtt.Dial(t.Context(), relay.MQTTOptions(broker, "sender"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return func(topic string, payloads ...string) {
		t.Helper()
		var list []mqtt.Delivery
		for _, payload := range payloads {
			list = append(list, c.Publish(topic, false, []byte(payload)))
		}
		// A broker may acknowledge a message before routing it. One more PUBACK shows that all are routed.
		for _, d := range append(list, c.Publish("barrier", false, nil)) {
			testkit.Receive(t, "a PUBACK", d.Done())
			if err := d.Error(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func order(id int) string {
	return fmt.Sprintf(`{"specversion":"1.0","id":"%d","source":"/shop","type":"order","toagent":"counter","torun":"r","data":%d}`, id, id)
}

func numbers(from, to int) (payloads, data []string) {
	for i := from; i < to; i++ {
		payloads, data = append(payloads, order(i)), append(data, fmt.Sprint(i))
	}
	return payloads, data
}

func TestInputsAreAcknowledgedAfterTheirCommit(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	committing, commit := make(chan struct{}), make(chan struct{})
	d := &door{answer: func(int, []record.Inbound) error { committing <- struct{}{}; <-commit; return nil }}
	v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	send := sender(t, b.URL())
	send(nodeTopic, order(1))
	testkit.Receive(t, "a commit starts", committing)
	// A second message goes all the way while the first is being committed.
	proxy.Await("the first message", func(c mqtttest.Counts) bool { return c.Delivered == 1 })
	send(nodeTopic, order(2))
	proxy.Await("the second message", func(c mqtttest.Counts) bool { return c.Delivered == 2 })
	if n := proxy.Counts().ClientPubacks; n != 0 {
		t.Fatalf("%d PUBACKs before the commit", n)
	}
	commit <- struct{}{}
	proxy.Await("its PUBACK", func(c mqtttest.Counts) bool { return c.ClientPubacks == 1 })
	testkit.Receive(t, "a commit starts", committing)
	commit <- struct{}{}
	proxy.Await("the other PUBACK", func(c mqtttest.Counts) bool { return c.ClientPubacks == 2 })
	d.await(t, "1", "2")
}

// What was committed and not acknowledged comes again, and is offered again.
func TestCutBetweenCommitAndAcknowledgement(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	d := &door{answer: func(n int, _ []record.Inbound) error {
		if n == 1 {
			proxy.Cut()
		}
		return nil
	}}
	v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	sender(t, b.URL())(nodeTopic, order(1))
	proxy.Await("its PUBACK", func(c mqtttest.Counts) bool { return c.ClientPubacks > 0 && c.Redelivered > 0 && c.Connects == 2 })
	d.await(t, "1", "1")
}

func TestSessionIsKept(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	d := &door{}
	v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	send := sender(t, b.URL())
	payloads, want := numbers(0, 300)

	proxy.Refuse(true)
	proxy.Cut()
	awaitClosed(proxy)
	awaitTrouble(t, v, "refused")      // an outage with attempts to connect in it
	send(nodeTopic, payloads[:100]...) // while the connection is away
	proxy.Refuse(false)
	d.await(t, want[:100]...)
	awaitUp(t, v)
	if n := proxy.Counts().Subscribes; n != 1 {
		t.Errorf("%d SUBSCRIBEs of one process whose session was kept", n)
	}

	stopAfterAcks(proxy, 100, stop)
	if trouble, _ := v.Health(); trouble == "" {
		t.Error("no trouble after the end")
	}
	send(nodeTopic, payloads[100:200]...) // while no process runs
	v = p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	d.await(t, want[:200]...)
	awaitUp(t, v)
	if n := proxy.Counts().Subscribes; n != 1 {
		t.Errorf("%d SUBSCRIBEs of two processes whose session was kept", n)
	}

	// A broker without the session.
	other := startBroker(t)
	proxy.SetTarget(other.Addr())
	proxy.Cut()
	proxy.Await("it is told again", func(c mqtttest.Counts) bool { return c.Subscribes == 2 })
	awaitUp(t, v)
	sender(t, other.URL())(nodeTopic, payloads[200:]...)
	d.await(t, want...)
}

// The broker has lost its sessions. It makes an empty one of the CONNECT, and says on the next connection that it has kept
// it: a connection or a process that ends in between must not leave a node that hears nothing.
func TestEmptySessionIsNotTakenForSubscribed(t *testing.T) {
	t.Parallel()
	for name, gone := range map[string]func(packet mqtttest.Packet, up bool) bool{
		"before the SUBSCRIBE": func(packet mqtttest.Packet, up bool) bool { return up && packet.Type == mqtttest.Subscribe },
		"before the CONNACK":   func(packet mqtttest.Packet, up bool) bool { return !up && packet.Type == mqtttest.Connack },
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %v", name, restart), func(t *testing.T) {
				before, after, p := startBroker(t), startBroker(t), newDatabase(t)
				proxy := mqtttest.NewProxy(t, before.Addr())
				d := &door{}
				v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
				stop := p.startReceiver(after.URL(), v)
				awaitUp(t, v)
				awaitControlTopics(proxy)

				var mu sync.Mutex
				cuts, cutting := 0, true
				proxy.OnPacket(func(packet mqtttest.Packet, up bool) mqtttest.Verdict {
					mu.Lock()
					defer mu.Unlock()
					if !gone(packet, up) || !cutting {
						return mqtttest.Pass
					}
					cuts++
					cutting = restart // without one, the next connection stays
					return mqtttest.CutBefore
				})
				proxy.SetTarget(after.Addr())
				proxy.Cut()
				testkit.Eventually(t, "the connection ends", func() bool { mu.Lock(); defer mu.Unlock(); return cuts > 0 })
				if restart {
					stop()
					mu.Lock()
					cutting = false
					mu.Unlock()
					v = p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
					p.startReceiver(after.URL(), v)
				}
				// Connected is not enough: the SUBACK is on record.
				testkit.Eventually(t, "the filters are granted again", func() bool { return p.count("SELECT min(granted) FROM subscription") == 1 })
				awaitUp(t, v)
				sender(t, after.URL())(nodeTopic, order(1))
				d.await(t, "1")
			})
		}
	}
}

// A broker that refuses a connection has looked at no session: nothing is subscribed again, now or by the next process.
func TestRefusedConnectionLeavesTheSession(t *testing.T) {
	t.Parallel()
	f, b, p := mqtttest.NewFake(t), startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	v := p.receiver(proxy.URL(), inlets(t), (&door{}).receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	stop()
	f.OnConnect(func(int) int { return 3 })
	proxy.SetTarget(f.Addr())
	// This one tries once. Stopped in the middle of a later CONNECT, it could not know what became of the session.
	const never = 1 << 62
	v = p.receiver(proxy.URL(), inlets(t), (&door{}).receive, relay.ReceiverOptions{BackoffMin: never, BackoffMax: never})
	stop = p.startReceiver(b.URL(), v)
	awaitTrouble(t, v, "server unavailable")
	stop()
	v = p.receiver(proxy.URL(), inlets(t), (&door{}).receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	awaitTrouble(t, v, "server unavailable")
	proxy.SetTarget(b.Addr())
	awaitUp(t, v)
	if n := proxy.Counts().Subscribes; n != 1 {
		t.Errorf("%d SUBSCRIBEs for a session that was kept", n)
	}
}

// Until the SUBACK, which comes behind all that the session had kept, no process may count on the session.
func TestSubscriptionIsOnRecordAfterItsSuback(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	v := p.receiver(b.URL(), inlets(t), (&door{}).receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	testkit.Eventually(t, "the SUBACK is on record", func() bool { return p.count("SELECT min(granted) FROM subscription") == 1 })
	stop()
	p.write("UPDATE subscription SET granted = 0")
	payloads, _ := numbers(0, 2000)
	sender(t, b.URL())(nodeTopic, payloads...)
	called, end := make(chan struct{}, 1), make(chan struct{})
	d := &door{answer: func(n int, _ []record.Inbound) error {
		if n == 1 {
			close(called)
		}
		<-end
		return nil
	}}
	v = p.receiver(b.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	stop = p.startReceiver(b.URL(), v)
	testkit.Receive(t, "a commit starts", called)
	if p.count("SELECT max(granted) FROM subscription") != 0 {
		t.Error("the filters are on record before their SUBACK")
	}
	close(end)
	stop()
}

// A connection that ends before the SUBACK, which comes behind all that the session had kept, leaves the next one to
// subscribe again.
func TestUnconfirmedSubscriptionIsRepeated(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	v := p.receiver(proxy.URL(), inlets(t), (&door{}).receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	stop()
	p.write("UPDATE subscription SET granted = 0") // as if it had ended before
	payloads, want := numbers(0, 2000)
	sender(t, b.URL())(nodeTopic, payloads...)

	proxy.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Verdict {
		if packet.Type == mqtttest.Suback { // else it may be read from the kernel's buffer after the cut
			return mqtttest.Drop
		}
		return mqtttest.Pass
	})
	d := &door{answer: func(n int, _ []record.Inbound) error {
		if n == 1 {
			proxy.Await("a second SUBSCRIBE", func(c mqtttest.Counts) bool { return c.Subscribes >= 2 })
			proxy.Cut()
			proxy.OnPacket(nil)
			return errors.New("it is lost meanwhile")
		}
		return nil
	}}
	v = p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	proxy.Await("a third SUBSCRIBE", func(c mqtttest.Counts) bool { return c.Subscribes == 3 })
	testkit.Eventually(t, "all inputs", func() bool { // some of them twice
		got := map[string]bool{}
		for _, data := range d.all() {
			got[data] = true
		}
		return len(got) == len(want)
	})
}

// A database that takes nothing: what came is kept and tried again on the same connection, then on others.
func TestFailingCommitIsTriedAgain(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]error{"locked": sqlite.ErrBusy, "full": sqlite.ErrFull} {
		t.Run(name, func(t *testing.T) {
			b, p := startBroker(t), newDatabase(t)
			proxy := mqtttest.NewProxy(t, b.Addr())
			var mu sync.Mutex
			failing := 3
			fail := func(n int) { mu.Lock(); defer mu.Unlock(); failing = n }
			d := &door{answer: func(int, []record.Inbound) error {
				mu.Lock()
				defer mu.Unlock()
				if failing == 0 {
					return nil
				}
				failing--
				return fmt.Errorf("store inputs: %w", cause)
			}}
			v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
			stop := p.startReceiver(b.URL(), v)
			awaitUp(t, v)
			send := sender(t, b.URL())
			send(nodeTopic, order(0))
			d.await(t, "0")
			if c := proxy.Counts(); c.Connects != 1 || d.called() != 4 {
				t.Errorf("%d connections, %d calls", c.Connects, d.called())
			}
			awaitUp(t, v)
			stopAfterAcks(proxy, 1, stop)

			fail(1 << 30)
			payloads, want := numbers(1, 50)
			send(nodeTopic, payloads...)
			v = p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{KeepFor: 50 * time.Millisecond})
			p.startReceiver(b.URL(), v)
			awaitTrouble(t, v, cause.Error())
			proxy.Await("the connection is renewed", func(c mqtttest.Counts) bool { return c.Connects >= 4 && c.Redelivered >= 2*49 })
			if n := proxy.Counts().ClientPubacks; n != 1 {
				t.Errorf("%d PUBACKs, one message was stored", n)
			}
			awaitTrouble(t, v, cause.Error())
			fail(0)
			d.await(t, append([]string{"0"}, want...)...)
			awaitUp(t, v)
			proxy.Await("all PUBACKs", func(c mqtttest.Counts) bool { return c.ClientPubacks >= 50 })
		})
	}
}

func TestPanicEndsTheSessionOnly(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	d := &door{answer: func(n int, _ []record.Inbound) error {
		if n == 1 {
			panic("broken")
		}
		return nil
	}}
	v := p.receiver(b.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	sender(t, b.URL())(nodeTopic, order(1))
	d.await(t, "1")
}

func TestAcknowledgementsAreInOrder(t *testing.T) {
	t.Parallel()
	f, p := mqtttest.NewFake(t), newDatabase(t)
	d := &door{}
	v := p.receiver(f.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	b := startBroker(t)
	p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	ids := []uint16{7, 3, 500, 1, 2, 65535, 4}
	var raw []byte
	for i, id := range ids {
		payload := order(i)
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
		t.Errorf("acknowledged %v, came %v", got, ids)
	}
	_, want := numbers(0, len(ids))
	d.await(t, want...)
}

// What is wrong never holds up what is right, and all of it is counted. With the executor behind it.
func TestMalformedNeverBlocks(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	reg := prometheus.NewRegistry()
	p.startExecutor(map[string]agent.Agent{"counter": agent.Func(discardStep)})
	receive := func(ctx context.Context, in []record.Inbound) ([]record.Outcome, error) {
		return executor.Receive(ctx, p.store, in)
	}
	v := p.receiver(proxy.URL(), inlets(t, "plant/+/temp=counter/{1}", "plant/#=counter/log"), receive, relay.ReceiverOptions{Metrics: reg})
	p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	send := sender(t, b.URL())
	send(nodeTopic, order(1), "garbage", order(1), strings.Replace(order(1), `"data":1`, `"data":2`, 1), strings.Replace(order(9), "counter", "nobody", 1), order(2))
	send(agentTopic, "\xff\x00", strings.Repeat("x", 10<<20), order(3))
	send("plant/a b/temp", "1") // no run of that name, and a good one for the other rule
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
	// stored: 1, 2, the bytes, 3, one of the first plant message, two of the second
	want := map[string]float64{"stored": 7, "duplicate": 1, "conflict": 1, "dead": 4, "unmatched": 0}
	for outcome, n := range want {
		if got[outcome] != n {
			t.Errorf("%s: %g, want %g; %v", outcome, got[outcome], n, got)
		}
	}
	var dead int
	if err := p.store.Get(t.Context(), "SELECT count(*) FROM inbox WHERE outcome = 'dead' AND reason <> ''", nil, &dead); err != nil || dead != 5 {
		t.Errorf("%d dead letters with reasons, %v", dead, err)
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
}

func TestDroppedFiltersAreUnsubscribed(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	d := &door{}
	v := p.receiver(proxy.URL(), inlets(t, "a/+=counter/a", "b/#=counter/b"), d.receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	send := sender(t, b.URL())
	send("b/1", "1")
	raw := func(topic, json string) string {
		return fmt.Sprintf(`{"topic":%q,"json":%s,"retained":false}`, topic, json)
	}
	d.await(t, raw("b/1", "1"))
	stopAfterAcks(proxy, 1, stop)
	send("b/1", "2", "3")
	send("a/1", "4")

	reg := prometheus.NewRegistry()
	v = p.receiver(proxy.URL(), inlets(t, "a/+=counter/a"), d.receive, relay.ReceiverOptions{Metrics: reg})
	p.startReceiver(b.URL(), v)
	d.await(t, raw("b/1", "1"), raw("a/1", "4"))
	filters := func() (list []string) {
		rows, err := p.store.Reader().QueryContext(t.Context(), "SELECT filter FROM subscription ORDER BY filter")
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		for rows.Next() {
			var f string
			if err := rows.Scan(&f); err != nil {
				t.Fatal(err)
			}
			list = append(list, f)
		}
		if err := rows.Err(); err != nil {
			t.Fatal(err)
		}
		return list
	}
	testkit.Eventually(t, "the filter is forgotten", func() bool { return !slices.Contains(filters(), "b/#") })
	if got := filters(); !slices.Equal(got, []string{"a/+", "postrider/v1/+/agents/counter/inbox", "postrider/v1/+/nodes/n1/inbox"}) {
		t.Errorf("subscriptions on record: %v", got)
	}
	delivered := proxy.Counts().Delivered
	send("b/1", "5")
	send("a/1", "6")
	d.await(t, raw("b/1", "1"), raw("a/1", "4"), raw("a/1", "6"))
	if n := proxy.Counts().Delivered; n != delivered+1 {
		t.Errorf("%d messages came, one was subscribed", n-delivered)
	}
	if n := proxy.Counts().Unsubscribes; n != 1 {
		t.Errorf("%d UNSUBSCRIBEs", n)
	}
	if err := testutil.GatherAndCompare(reg, strings.NewReader(`# HELP postrider_inbound_messages_total Inputs made of messages, once for each agent that gets one, by what became of them; unmatched: of none, the message was dropped.
# TYPE postrider_inbound_messages_total counter
postrider_inbound_messages_total{outcome="conflict"} 0
postrider_inbound_messages_total{outcome="dead"} 0
postrider_inbound_messages_total{outcome="duplicate"} 0
postrider_inbound_messages_total{outcome="stored"} 2
postrider_inbound_messages_total{outcome="unmatched"} 2
`), "postrider_inbound_messages_total"); err != nil {
		t.Error(err)
	}
}

// One of the two connections failing does not stop the other.
func TestReceivingAndShippingAreIndependent(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	t.Run("inputs' broker hangs", func(t *testing.T) {
		n := newNode(t)
		v := n.receiver(mqtttest.Silent(t), inlets(t), (&door{}).receive, relay.ReceiverOptions{})
		n.startRelay(b.URL(), nil, relay.Options{Receiver: v})
		keys := someRuns(1, 1)
		n.feed(keys, 5, "go")
		n.await(keys, "idle")
		n.awaitShipped()
		awaitTrouble(t, v, "not subscribed")
	})
	t.Run("shipping's broker hangs", func(t *testing.T) {
		p, d := newDatabase(t), &door{}
		v := p.receiver(b.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
		p.startReceiver(mqtttest.Silent(t), v)
		awaitUp(t, v)
		sender(t, b.URL())(nodeTopic, order(1))
		d.await(t, "1")
	})
}

// Only the process that ships receives.
func TestReceiverRunsWhereTheLockIs(t *testing.T) {
	t.Parallel()
	b, p, d := startBroker(t), newDatabase(t), &door{}
	first := p.receiver(b.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), first)
	awaitUp(t, first)
	proxy := mqtttest.NewProxy(t, b.Addr())
	second := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{})
	waits := newRelay(p.box, b.URL(), nil, relay.Options{Receiver: second})
	p.runRelay(waits)
	testkit.Eventually(t, "the second relay waits", func() bool { trouble, _ := waits.Health(); return strings.HasPrefix(trouble, "another relay") })
	awaitTrouble(t, second, "does not hold the lock")
	sender(t, b.URL())(nodeTopic, order(1))
	d.await(t, "1")
	if n := proxy.Counts().Connections; n != 0 {
		t.Errorf("the second receiver connected %d times", n)
	}
	stop()
	awaitUp(t, second)
	awaitTrouble(t, first, "does not hold the lock")
}

// The end waits for the commit in hand and acknowledges it, but not for ever.
func TestEndDuringACommit(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	committing, commit := make(chan struct{}), make(chan struct{})
	hang := false
	receive := func(ctx context.Context, in []record.Inbound) ([]record.Outcome, error) {
		close(committing)
		if hang {
			<-ctx.Done()
			return nil, context.Cause(ctx)
		}
		<-commit
		return nil, ctx.Err()
	}
	v := p.receiver(proxy.URL(), inlets(t), receive, relay.ReceiverOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	r := newRelay(p.box, b.URL(), nil, relay.Options{Receiver: v})
	stop := start(t, func(context.Context) error { return r.Run(ctx) })
	awaitUp(t, v)
	send := sender(t, b.URL())
	send(nodeTopic, order(1))
	testkit.Receive(t, "a commit starts", committing)
	cancel()
	close(commit)
	stop()
	awaitClosed(proxy)
	if n := proxy.Counts().ClientPubacks; n != 1 {
		t.Errorf("%d PUBACKs of the input that was committed", n)
	}

	hang, committing = true, make(chan struct{})
	v = p.receiver(proxy.URL(), inlets(t), receive, relay.ReceiverOptions{Grace: 50 * time.Millisecond})
	stop = p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	send(nodeTopic, order(2))
	testkit.Receive(t, "a commit starts", committing)
	stop() // fails the test when it does not end
	if n := proxy.Counts().ClientPubacks; n != 1 {
		t.Errorf("%d PUBACKs, one input was committed", n)
	}
}

// A retained message is an input as any other, and says so.
func TestRetainedMessages(t *testing.T) {
	t.Parallel()
	b, p, d := startBroker(t), newDatabase(t), &door{}
	c, err := mqtt.Dial(t.Context(), relay.MQTTOptions(b.URL(), "sender"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	r := c.Publish("plant/a/temp", true, []byte("21.50"))
	<-r.Done()
	if err := r.Error(); err != nil {
		t.Fatal(err)
	}
	proxy := mqtttest.NewProxy(t, b.Addr())
	v := p.receiver(proxy.URL(), inlets(t, "plant/+/temp=counter/{1}"), d.receive, relay.ReceiverOptions{})
	stop := p.startReceiver(b.URL(), v)
	d.await(t, `{"topic":"plant/a/temp","json":21.50,"retained":true}`)
	awaitUp(t, v)
	stopAfterAcks(proxy, 1, stop)

	// A restart is no reason to have it again.
	v = p.receiver(proxy.URL(), inlets(t, "plant/+/temp=counter/{1}"), d.receive, relay.ReceiverOptions{})
	p.startReceiver(b.URL(), v)
	awaitUp(t, v)
	sender(t, b.URL())("plant/b/temp", "2")
	d.await(t, `{"topic":"plant/a/temp","json":21.50,"retained":true}`, `{"topic":"plant/b/temp","json":2,"retained":false}`)
}

// best is a Forward whose inputs a test gives.
type best struct {
	mu   sync.Mutex
	due  []int64
	errs []error
	n    int // calls
	do   func(ctx context.Context, n int)
}

func (f *best) forward(ctx context.Context, send func(ctx context.Context, r *record.Record) error) (n int, err error) {
	f.mu.Lock()
	f.n++
	calls, due := f.n, slices.Clone(f.due)
	f.mu.Unlock()
	if f.do != nil {
		f.do(ctx, calls)
	}
	for _, lsn := range due {
		err := send(ctx, &record.Record{Node: nodeName, Key: record.BranchKey{Tenant: "acme", Run: record.NodeRun, Branch: "01ARZ3NDEKTSV4RRFFQ69G5FAV"}, LSN: lsn, Gen: 1,
			Kind: record.Command, Type: "t", Data: []byte("null"), ToNode: "hq", ToAgent: "billing", ToRun: "r", InputID: "x"})
		f.mu.Lock()
		f.errs = append(f.errs, err)
		if err == nil {
			f.due = f.due[1:] // retire
		}
		f.mu.Unlock()
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

func (f *best) left() (due int, errs []error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.due), slices.Clone(f.errs)
}

// send, retire: without its PUBACK on this connection nothing counts as sent, and the order stays.
func TestForwardNeedsPuback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, second := newFakeConn(nil), newFakeConn(ack)
		first.answer = func(n int, _ string, _ []byte) error {
			switch n {
			case 1:
				return nil
			case 2:
				return errWithheld
			}
			first.Kill()
			return mqtt.ErrPeerClosed
		}
		n, f := newNode(t), &best{due: []int64{1, 2, 3}}
		stop := n.runRelay(lonely(n, func(context.Context) (relay.Conn, error) {
			if first.published() == 0 {
				return first, nil
			}
			return second, nil
		}, relay.Options{Forward: f.forward}))
		testkit.Eventually(t, "all are sent", func() bool { due, _ := f.left(); return due == 0 })
		stop()
		_, errs := f.left()
		if len(errs) != 5 || errs[0] != nil || !errors.Is(errs[1], mqtt.ErrTimeout) || errs[2] == nil || errs[3] != nil || errs[4] != nil {
			t.Errorf("outcomes %v", errs)
		}
		var ids []string
		for _, d := range slices.Concat(first.sent, second.sent) {
			r, err := record.ParseCloudEvent([]byte(d.payload))
			if err != nil || d.topic != "postrider/v1/acme/nodes/hq/inbox" || d.retain {
				t.Errorf("%+v: %v", d, err)
			}
			ids = append(ids, fmt.Sprint(r.LSN))
		}
		if got := strings.Join(ids, " "); got != "1 2 2 2 3" {
			t.Errorf("sent %s", got)
		}
	})
}

// Whatever Forward does, records are shipped, and it is tried again.
func TestForwardNeverStopsShipping(t *testing.T) {
	t.Parallel()
	for name, do := range map[string]func(ctx context.Context, n int){
		"panics": func(context.Context, int) { panic("broken") },
		"hangs":  func(ctx context.Context, _ int) { <-ctx.Done() },
	} {
		t.Run(name, func(t *testing.T) {
			b, n := startBroker(t), newNode(t)
			f := &best{do: do}
			stop := n.startRelay(b.URL(), nil, relay.Options{Forward: f.forward, Poll: 20 * time.Millisecond, BackoffMin: time.Millisecond, Metrics: n.reg})
			testkit.Eventually(t, "it is called", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.n > 0 })
			keys := someRuns(1, 2)
			n.feed(keys, 20, "go")
			n.await(keys, "idle")
			n.awaitShipped()
			if name == "panics" {
				testkit.Eventually(t, "it is called again", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.n > 3 })
			}
			stop()
			if err := testutil.GatherAndCompare(n.reg, strings.NewReader("# HELP postrider_relay_sessions_total Connections that were established.\n"+
				"# TYPE postrider_relay_sessions_total counter\npostrider_relay_sessions_total 1\n"), "postrider_relay_sessions_total"); err != nil {
				t.Error(err)
			}
		})
	}
}
