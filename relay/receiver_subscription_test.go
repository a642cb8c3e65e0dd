package relay_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

func TestSessionIsKept(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	d := &fakeInbox{}
	v := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	stop := db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	send := newPublisher(t, b.URL())
	payloads, want := orderEvents(0, 300)

	proxy.Refuse(true)
	proxy.Cut()
	awaitClosed(proxy)
	awaitTrouble(t, v, "refused")      // an outage that includes failed connection attempts
	send(nodeTopic, payloads[:100]...) // while the receiver is disconnected
	proxy.Refuse(false)
	d.await(t, want[:100]...)
	awaitHealthy(t, v)
	if n := proxy.Counts().Subscribes; n < 2 {
		t.Errorf("got %d SUBSCRIBEs after a reconnect, want one for each connection", n)
	}

	stopAfterAcks(proxy, 100, stop)
	if trouble, _ := v.Health(); trouble == "" {
		t.Error("Health reports no trouble after the receiver stopped")
	}
	send(nodeTopic, payloads[100:200]...) // while no process runs
	v = db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	db.startReceiver(b.URL(), v)
	d.await(t, want[:200]...)
	awaitHealthy(t, v)
	subscribes := proxy.Counts().Subscribes

	// Switch to a broker that does not have the session.
	other := mqtttest.StartBroker(t)
	proxy.SetTarget(other.Addr())
	proxy.Cut()
	proxy.Await("the receiver subscribes again", func(c mqtttest.Counts) bool { return c.Subscribes > subscribes })
	awaitHealthy(t, v)
	newPublisher(t, other.URL())(nodeTopic, payloads[200:]...)
	d.await(t, want...)
}

// A broker that has lost its sessions creates an empty one on CONNECT, and reports it as present on the next connection. If
// the connection or the process ends in between, the node must still subscribe again, or it would receive nothing.
func TestEmptySessionIsResubscribed(t *testing.T) {
	t.Parallel()
	for name, gone := range map[string]func(packet mqtttest.Packet, up bool) bool{
		"before the SUBSCRIBE": func(packet mqtttest.Packet, up bool) bool { return up && packet.Type == mqtttest.Subscribe },
		"before the CONNACK":   func(packet mqtttest.Packet, up bool) bool { return !up && packet.Type == mqtttest.Connack },
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %v", name, restart), func(t *testing.T) {
				before, after, db := mqtttest.StartBroker(t), mqtttest.StartBroker(t), newDatabase(t)
				proxy := mqtttest.NewProxy(t, before.Addr())
				d := &fakeInbox{}
				v := db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
				stop := db.startReceiver(after.URL(), v)
				awaitHealthy(t, v)
				awaitControlTopics(proxy)

				var mu sync.Mutex
				cuts, cutting := 0, true
				proxy.OnPacket(func(packet mqtttest.Packet, up bool) mqtttest.Action {
					mu.Lock()
					defer mu.Unlock()
					if !gone(packet, up) || !cutting {
						return mqtttest.Pass
					}
					cuts++
					cutting = restart // without a restart, the next connection is not cut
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
					v = db.receiver(proxy.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
					db.startReceiver(after.URL(), v)
				}
				awaitHealthy(t, v)
				newPublisher(t, after.URL())(nodeTopic, orderEvent(1))
				d.await(t, "1")
			})
		}
	}
}

// No process may rely on the session's filters before the SUBACK, which arrives after all the messages queued in the session.
func TestSubscriptionIsRecordedAfterItsSuback(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	v := db.receiver(b.URL(), newIngress(t), (&fakeInbox{}).receive, relay.ReceiverOptions{})
	stop := db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	testkit.Eventually(t, "the SUBACK is recorded", func() bool { return db.inputsGranted() })
	stop()
	db.write("UPDATE subscription SET granted = 0")
	payloads, _ := orderEvents(0, 2000)
	newPublisher(t, b.URL())(nodeTopic, payloads...)
	called, end := make(chan struct{}, 1), make(chan struct{})
	d := &fakeInbox{result: func(n int, _ []ingress.Inbound) error {
		if n == 1 {
			close(called)
		}
		<-end
		return nil
	}}
	v = db.receiver(b.URL(), newIngress(t), d.receive, relay.ReceiverOptions{})
	stop = db.startReceiver(b.URL(), v)
	testkit.Receive(t, "a commit starts", called)
	if db.count("SELECT max(granted) FROM subscription") != 0 {
		t.Error("the filters were recorded as granted before their SUBACK")
	}
	close(end)
	stop()
}

func TestDroppedFiltersAreUnsubscribed(t *testing.T) {
	t.Parallel()
	b, db := mqtttest.StartBroker(t), newDatabase(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	d := &fakeInbox{}
	v := db.receiver(proxy.URL(), newIngress(t, "a/+=counter/a", "b/#=counter/b"), d.receive, relay.ReceiverOptions{})
	stop := db.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	send := newPublisher(t, b.URL())
	send("b/1", "1")
	raw := func(topic, json string) string {
		return fmt.Sprintf(`{"topic":%q,"json":%s,"retained":false}`, topic, json)
	}
	d.await(t, raw("b/1", "1"))
	stopAfterAcks(proxy, 1, stop)
	send("b/1", "2", "3")
	send("a/1", "4")

	reg := prometheus.NewRegistry()
	v = db.receiver(proxy.URL(), newIngress(t, "a/+=counter/a"), d.receive, relay.ReceiverOptions{Metrics: reg})
	db.startReceiver(b.URL(), v)
	d.await(t, raw("b/1", "1"), raw("a/1", "4"))
	filters := func() (list []string) {
		rows, err := db.store.Reader().QueryContext(t.Context(), "SELECT filter FROM subscription WHERE "+inputFilters+" ORDER BY filter")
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
	testkit.Eventually(t, "the dropped filter is deleted", func() bool { return !slices.Contains(filters(), "b/#") })
	if got := filters(); !slices.Equal(got, []string{"a/+", "postrider/v1/+/agents/counter/inbox", "postrider/v1/+/nodes/n1/inbox/+"}) {
		t.Errorf("stored subscriptions: %v", got)
	}
	delivered := proxy.Counts().Delivered
	send("b/1", "5")
	send("a/1", "6")
	d.await(t, raw("b/1", "1"), raw("a/1", "4"), raw("a/1", "6"))
	if n := proxy.Counts().Delivered; n != delivered+1 {
		t.Errorf("got %d messages, want 1 for the remaining filter", n-delivered)
	}
	if n := proxy.Counts().Unsubscribes; n != 1 {
		t.Errorf("got %d UNSUBSCRIBEs, want 1", n)
	}
	const counts = `# HELP postrider_inbound_messages_total Inputs received over MQTT, one per message and target agent, ` +
		`by outcome; unmatched and ignored count dropped messages.
# TYPE postrider_inbound_messages_total counter
postrider_inbound_messages_total{outcome="conflict"} 0
postrider_inbound_messages_total{outcome="dead"} 0
postrider_inbound_messages_total{outcome="duplicate"} 0
postrider_inbound_messages_total{outcome="ignored"} 0
postrider_inbound_messages_total{outcome="skipped"} 0
postrider_inbound_messages_total{outcome="stored"} 2
postrider_inbound_messages_total{outcome="unawaited"} 0
postrider_inbound_messages_total{outcome="unmatched"} 2
postrider_inbound_messages_total{outcome="waiting"} 0
`
	testkit.Eventually(t, "2 messages count as stored and 2 as unmatched", func() bool { // a message is counted after the inbox has it
		return testutil.GatherAndCompare(reg, strings.NewReader(counts), "postrider_inbound_messages_total") == nil
	})
}

// Each client ID has its own session at the broker, so the subscriptions of each are tracked separately.
func TestEachClientIDHasItsOwnSubscriptions(t *testing.T) {
	t.Parallel()
	b, db, d := mqtttest.StartBroker(t), newDatabase(t), &fakeInbox{}
	begin := func(id string, rules ...string) (stop func()) {
		v := relay.NewReceiver(db.box, newIngress(t, rules...), relay.MQTTOptions(b.URL(), id), d.receive, relay.ReceiverOptions{Session: id})
		stop = db.startReceiver(b.URL(), v)
		awaitHealthy(t, v)
		return stop
	}
	begin("one")()
	begin("two", "lamp/+=counter/lamp")()
	begin("one", "lamp/+=counter/lamp")
	newPublisher(t, b.URL())("lamp/1", "true")
	d.await(t, `{"topic":"lamp/1","json":true,"retained":false}`)
}
