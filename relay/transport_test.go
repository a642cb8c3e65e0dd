package relay_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// The record is unlucky four times, which includes two trials. After that, the broker discards it only if it is the
// third message within a second.
func TestRateLimitCausesNoDeadLetter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		broker := &simBroker{}
		n := newTrialNode(t, broker)
		var arrivals []time.Time
		attempts := 0
		broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
			arrivals = append(arrivals, time.Now())
			if !hasType(p, "unlucky") {
				return mqtttest.Ack
			}
			if attempts++; attempts <= 4 || time.Since(arrivals[len(arrivals)-3]) < time.Second {
				return mqtttest.Ignore
			}
			return mqtttest.Ack
		})
		n.steps("a", "first", "unlucky")
		n.ship(relay.Options{})
		n.awaitShipped()
		if dead := n.count("SELECT count(*) FROM dead"); dead > 0 {
			t.Errorf("%d dead letters", dead)
		}
	})
}

func TestOversizedInputBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	b, n := mqtttest.StartBroker(t), newDatabase(t)
	faults := make(chan string, 4)
	inbox := &fakeInbox{result: func(_ int, in []ingress.Inbound) error {
		for _, i := range in {
			faults <- i.Fault
		}
		return nil
	}}
	v := n.receiver(b.URL(), newIngress(t, "devices/+=counter"), inbox.receive, relay.ReceiverOptions{})
	n.startReceiver(b.URL(), v)
	awaitHealthy(t, v)
	publish, padded := newPublisher(t, b.URL()), orderEvent(1)+strings.Repeat(" ", mqtt.MaxPayload) // its prefix is a valid event
	want := fmt.Sprintf("payload has %d bytes; at most 8388608 are allowed (the first 65536 of %[1]d bytes are kept)", len(padded))
	for _, topic := range []string{nodeTopic, agentTopic, "devices/1"} {
		publish(topic, padded)
		if got := testkit.Receive(t, "a dead letter", faults); got != want {
			t.Errorf("%s: %q, want %q", topic, got, want)
		}
	}
}

// scriptedReceiver starts a receiver that connects to url.
func scriptedReceiver(t *testing.T, url string, log *slog.Logger, inbox *fakeInbox, rules ...string) *relay.Receiver {
	n := newDatabase(t)
	v := n.receiver(url, newIngress(t, rules...), inbox.receive, relay.ReceiverOptions{Logger: log})
	n.startReceiver(mqtttest.StartBroker(t).URL(), v) // the publisher uses another broker, so the receiver has connection 1
	return v
}

func TestRefusedControlSubscriptionDegradesHealth(t *testing.T) {
	t.Parallel()
	broker := mqtttest.NewFake(t)
	proxy, filter := mqtttest.NewProxy(t, broker.Addr()), record.Topics{}.SyncFilter("")
	proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type == mqtttest.Subscribe && bytes.Contains(p.Raw, []byte("/sync/")) {
			return mqtttest.DenyFilters
		}
		return mqtttest.Pass
	})
	var log testkit.Log
	v := scriptedReceiver(t, proxy.URL(), log.Logger(), &fakeInbox{})
	awaitTrouble(t, v, filter)
	testkit.Eventually(t, "a warning names the filter", func() bool { return log.Count(filter) > 0 })
}

func TestOnlyUnexpectedMessagesCauseAWarning(t *testing.T) {
	t.Parallel()
	broker, inbox := mqtttest.NewFake(t), &fakeInbox{}
	var log testkit.Log
	awaitHealthy(t, scriptedReceiver(t, broker.URL(), log.Logger(), inbox, "a/+/c=counter", "a/b/+=counter", "fw/1.2/v=counter"))
	for _, topic := range []string{"a/x/y", "fw/1/2/v", "a/b/x"} {
		broker.Send(1, append([]byte{mqtttest.Publish << 4, byte(2 + len(topic)), 0, byte(len(topic))}, topic...)...)
	}
	inbox.await(t, `{"topic":"a/b/x","text":"","retained":false}`)
	if log.Count("a/x/y") > 0 || log.Count("dots in its topic into slashes") != 1 {
		t.Errorf("log:\n%s", &log)
	}
}
