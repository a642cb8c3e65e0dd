package mqtt

import (
	"bytes"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"postrider/internal/mqtt/devbroker"
	"postrider/internal/test/mqtttest"
)

// Without MQTT 5, a message counts as accepted only if it comes back.
func TestAccessTesterWithoutMQTT5(t *testing.T) {
	t.Parallel()
	broker, err := devbroker.Start(mqtttest.Port(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	proxy := mqtttest.NewProxy(t, broker.Addr())
	proxy.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		switch {
		case !up:
		case p.Type == mqtttest.Connect && bytes.Contains(p.Raw, []byte("MQTT\x05")), p.Type == mqtttest.Publish && p.Topic() == "cut":
			return mqtttest.CutBefore
		case p.Type == mqtttest.Publish && p.Topic() == "dropped":
			return mqtttest.Drop
		}
		return mqtttest.Pass
	})
	tester := NewAccessTester(WithTestTimeouts(Options{Broker: proxy.URL(), ClientID: "tester"}))
	defer tester.Close()
	for topic, want := range map[string]Access{"cut": PublishDenied, "open": AccessAllowed, "dropped": AccessUnknown} {
		if got, err := tester.Publish(t.Context(), topic, []byte("probe")); got != want || err != nil {
			t.Errorf("%s: got %d, %v; want %d", topic, got, err, want)
		}
	}
}

// A cloud broker limits the rate of SUBSCRIBE requests, and a subscription takes effect only some time after its SUBACK.
func TestAccessTesterOnACloudBroker(t *testing.T) {
	t.Parallel()
	broker, err := devbroker.Start(mqtttest.Port(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	cloud := mqtttest.NewCloud(t, broker.Addr())
	tester := NewAccessTester(WithTestTimeouts(Options{Broker: cloud.URL(), ClientID: "tester"}))
	defer tester.Close()
	for i := range 8 { // as for several tenants
		topic := "t/" + strconv.Itoa(i)
		if got, err := tester.Receive(t.Context(), "t/+", topic, []byte("probe")); got != AccessAllowed || err != nil {
			t.Fatalf("%s: got %d, %v; want %d", topic, got, err, AccessAllowed)
		}
	}
	if exceeded := cloud.Exceeded(); len(exceeded) > 0 {
		t.Errorf("exceeded limits: %v", exceeded)
	}
}

// No reply from the broker may cause a panic or a hang.
func FuzzAccessTester(f *testing.F) {
	const connack, suback = "\x20\x03\x00\x00\x00", "\x90\x04\x00\x01\x00\x00"
	f.Add([]byte(connack + suback + "\x30\x05\x00\x01t\x00p" + "\x50\x03\x00\x02\x87"))
	f.Add([]byte(connack + suback + "\x30\x01\x00" + "\x30\xff\xff\xff\x7f"))
	f.Add([]byte("\x20\x02\x00\x00" + "\x90\x00"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		synctest.Test(t, func(t *testing.T) {
			var broker sync.WaitGroup
			defer broker.Wait()
			tester := NewAccessTester(Options{Broker: "127.0.0.1", ClientID: "tester", hooks: &testHooks{dial: func() socket {
				client, server := net.Pipe()
				broker.Go(func() { _, _ = server.Write(stream) })
				broker.Go(func() { _, _ = io.Copy(io.Discard, server) })
				return (&FakeNetwork{}).newSocket(client)
			}}})
			defer tester.Close()
			_, _ = tester.Receive(t.Context(), "t", "t", []byte("p"))
			_, _ = tester.Publish(t.Context(), "t", []byte("p"))
		})
	})
}

func FuzzConnackProperties(f *testing.F) {
	f.Add([]byte{0x22, 0, 10, 0x26, 0, 1, 'k', 0, 1, 'v', 0x12, 0, 1, 'x', 0x24, 1, 0x21, 0, 5})
	f.Fuzz(func(_ *testing.T, b []byte) {
		(&accessConn{}).readLimits(b)
		cutProperties(b)
	})
}

func TestConnackLimitsAreFoundAmongOtherProperties(t *testing.T) {
	t.Parallel()
	c := accessConn{maxQoS: 2}
	c.readLimits([]byte{0x22, 0, 10, 0x26, 0, 1, 'k', 0, 1, 'v', 0x12, 0, 1, 'x', 0x27, 0, 0, 1, 0, 0x24, 1, 0x21, 0, 5})
	if c.maxQoS != 1 || c.quota != 5 {
		t.Errorf("got QoS %d and quota %d, want 1 and 5", c.maxQoS, c.quota)
	}
}
