package relay_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

const (
	nodeTopic  = "postrider/v1/acme/nodes/n1/inbox/shop"
	agentTopic = "postrider/v1/acme/agents/counter/inbox"
)

// fakeInbox implements relay.Receive and records the inputs it stores.
type fakeInbox struct {
	mu     sync.Mutex
	calls  int
	stored []string                                // data, in order
	result func(n int, in []ingress.Inbound) error // result of the nth call; nil accepts all inputs
}

func (d *fakeInbox) receive(_ context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
	d.mu.Lock()
	d.calls++
	n := d.calls
	d.mu.Unlock()
	if d.result != nil {
		if err := d.result(n, in); err != nil {
			return nil, err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make([]record.Outcome, len(in))
	for i := range in {
		d.stored = append(d.stored, string(in[i].Data))
		out[i] = record.Stored
	}
	return out, nil
}

func (d *fakeInbox) all() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.stored)
}

func (d *fakeInbox) callCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls
}

func (d *fakeInbox) await(t *testing.T, want ...string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("inputs %.200q", want), func() bool { return len(d.all()) >= len(want) })
	if got := d.all(); !slices.Equal(got, want) {
		t.Errorf("got %.300q\nwant %.300q", got, want)
	}
}

func newIngress(t *testing.T, rules ...string) *ingress.Ingress {
	t.Helper()
	in := &ingress.Ingress{Node: nodeName, Public: []string{"counter"}}
	for _, s := range rules {
		r, err := ingress.ParseRule(s)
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

func (n *node) receiver(broker string, in *ingress.Ingress, receive relay.Receive, o relay.ReceiverOptions) *relay.Receiver {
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

// awaitControlTopics waits until the first receiver behind proxy gets sync requests and receipts. Counts.Subscribes does
// not include those QoS 0 subscriptions.
func awaitControlTopics(proxy *mqtttest.Proxy) {
	const packets = 4 // one for the receipts, and three for the sync topics and the node's state
	proxy.Await("the control topics are subscribed", func(c mqtttest.Counts) bool { return c.Subacks >= c.Subscribes+packets })
}

func awaitHealthy(t *testing.T, v interface{ Health() (string, error) }) {
	t.Helper()
	testkit.Eventually(t, "Health reports no trouble", func() bool { trouble, err := v.Health(); return trouble == "" && err == nil })
}

func awaitTrouble(t *testing.T, v *relay.Receiver, want string) {
	t.Helper()
	testkit.Eventually(t, "trouble: "+want, func() bool { trouble, err := v.Health(); return strings.Contains(trouble, want) && err == nil })
}

// newPublisher publishes payloads and waits for their PUBACKs.
func newPublisher(t *testing.T, broker string) func(topic string, payloads ...string) {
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

func orderEvent(id int) string {
	return fmt.Sprintf(`{"specversion":"1.0","id":"%d","source":"/shop","type":"order","toagent":"counter","torun":"r","data":%d}`, id, id)
}

func orderEvents(from, to int) (payloads, data []string) {
	for i := from; i < to; i++ {
		payloads, data = append(payloads, orderEvent(i)), append(data, fmt.Sprint(i))
	}
	return payloads, data
}

// inputFilters selects the rows of table subscription that are not control filters.
const inputFilters = "filter NOT LIKE '%/sync/%' AND filter NOT LIKE '%/state'"

func (n *node) inputsGranted() bool {
	return n.count("SELECT coalesce(min(granted), 0) FROM subscription WHERE "+inputFilters) == 1
}
