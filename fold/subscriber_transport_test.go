package fold

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// A step's records hold at most 8 MiB of data, whatever --max-record is.
func TestLargestEventIsReceivedWhole(t *testing.T) {
	t.Parallel()
	b, f := mqtttest.StartBroker(t), openNew(t, Options{})
	subscribe(t, f, subscriberOptions(b.URL()))
	largest := ev("A", 1, 0)
	largest.Data, largest.Subject = []byte(`"`+strings.Repeat("<", 8<<20-2)+`"`), strings.Repeat(`"`, 1024)
	publishRecords(t, b, largest)
	awaitRecords(t, f, 1)
}

func TestOversizedMessageIsRecordedAsMalformed(t *testing.T) {
	t.Parallel()
	b, f := mqtttest.StartBroker(t), openNew(t, Options{})
	subscribe(t, f, subscriberOptions(b.URL()))
	first, second := ev("A", 1, 0), ev("B", 1, 0)
	padded := append(first.AppendCloudEvent(nil), bytes.Repeat([]byte(" "), mqtt.MaxPayload)...) // its prefix is a valid event
	publish(t, b, record.Topics{}.Of(&first), padded, second.AppendCloudEvent(nil))
	awaitRecords(t, f, 1)
	var size int
	var reason string
	if err := f.store.Get(t.Context(), "SELECT size, reason FROM malformed", nil, &size, &reason); err != nil {
		t.Fatal(err)
	}
	if size != len(padded) || !strings.Contains(reason, fmt.Sprintf("has %d bytes", size)) {
		t.Errorf("size %d, want %d; reason %q", size, len(padded), reason)
	}
}

func TestRefusedControlSubscriptionDegradesHealth(t *testing.T) {
	t.Parallel()
	broker := mqtttest.NewFake(t)
	proxy, filter := mqtttest.NewProxy(t, broker.Addr()), record.Topics{}.NodeStateFilter()
	proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type != mqtttest.Subscribe || !bytes.Contains(p.Raw, []byte(filter)) {
			return mqtttest.Pass
		}
		codes := bytes.Repeat([]byte{0x80}, bytes.Count(p.Raw, []byte(record.DefaultRoot+"/")))
		broker.Send(1, append([]byte{mqtttest.Suback << 4, byte(2 + len(codes)), 0, byte(p.ID())}, codes...)...)
		return mqtttest.Drop
	})
	var log testkit.Log
	o := subscriberOptions(proxy.URL())
	o.Logger = log.Logger()
	s, err := NewSubscriber(openNew(t, Options{}), o)
	if err != nil {
		t.Fatal(err)
	}
	runSubscriber(t, s)
	testkit.Eventually(t, "a warning names the filter", func() bool { return log.Count(filter) > 0 })
	if trouble, err := s.Health(); err != nil || !strings.Contains(trouble, filter) {
		t.Errorf("Health = %q, %v", trouble, err)
	}
}
