package mqtt_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// publishPacket returns a PUBLISH at QoS 1 on the topic t/1.
func publishPacket(id byte, payload []byte) []byte {
	body := append([]byte{0, 3, 't', '/', '1', 0, id}, payload...)
	return append(binary.AppendUvarint([]byte{mqtttest.Publish<<4 | 2}, uint64(len(body))), body...)
}

func TestSubackWithTheWrongNumberOfCodesIsAProtocolError(t *testing.T) {
	t.Parallel()
	for _, codes := range [][]byte{{}, {1}, {1, 1, 1}} {
		f := mqtttest.NewFake(t)
		p := mqtttest.NewProxy(t, f.Addr())
		p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
			if packet.Type != mqtttest.Subscribe {
				return mqtttest.Pass
			}
			f.Send(1, append([]byte{mqtttest.Suback << 4, byte(2 + len(codes)), 0, byte(packet.ID())}, codes...)...)
			return mqtttest.Drop
		})
		_, err := trySubscribe(t, mqtt.Options{Broker: p.URL(), ClientID: "s"}, mqtt.Subscription{Filters: []string{"a", "b"}})
		wantErr(t, err, mqtt.ErrProtocol)
	}
}

// Each packet arrives while the message with packet ID 1 is in flight. paho takes several of them for its PUBACK.
var malformedPackets = map[string][]byte{
	"SUBACK for a PUBLISH":        {0x90, 3, 0, 1, 1},
	"UNSUBACK for a PUBLISH":      {0xb0, 2, 0, 1},
	"PUBCOMP":                     {0x70, 2, 0, 1},
	"PUBREC":                      {0x50, 2, 0, 1},
	"short PUBACK":                {0x40, 1, 0},
	"long PUBACK":                 {0x40, 3, 0, 1, 0},
	"huge PUBACK":                 {0x40, 0xff, 0xff, 0xff, 0x7f},
	"second CONNACK":              {0x20, 2, 0, 0},
	"SUBSCRIBE":                   {0x82, 6, 0, 1, 0, 1, 'a', 0},
	"length of five bytes":        {0x30, 0xff, 0xff, 0xff, 0xff, 1},
	"empty PUBLISH":               {0x30, 0},
	"topic longer than a PUBLISH": {0x30, 3, 0, 9, 'a'},
	"PUBLISH without packet ID":   {0x32, 3, 0, 1, 'a'},
	"PUBLISH at QoS 3":            {0x36, 5, 0, 1, 'a', 0, 1},
}

// deliveryAfter returns a client with one message in flight, to which the broker has sent stream.
func deliveryAfter(t *testing.T, network *mqtt.FakeNetwork, stream []byte) (*mqtt.Client, mqtt.Delivery) {
	network.Broker.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	c := dial(t, network.Options(mqtt.Options{}))
	d := c.Publish("t", false, nil)
	synctest.Wait()
	network.Broker.Send(1, stream...)
	return c, d
}

func TestMalformedPacketEndsOnlyTheConnection(t *testing.T) {
	t.Parallel()
	for name, packet := range malformedPackets {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				_, d := deliveryAfter(t, network, packet)
				wantErr(t, outcome(t, d), mqtt.ErrProtocol)
			})
		})
	}
}

// No input may cause a panic or a hang, and only a PUBACK may complete a delivery.
func FuzzBrokerPackets(f *testing.F) {
	for _, packet := range malformedPackets {
		f.Add(packet)
	}
	f.Add(append(publishPacket(1, []byte("x")), 0xd0, 0, 0x40, 2, 0, 1, 0x40, 2, 0, 1))
	f.Fuzz(func(t *testing.T, stream []byte) {
		inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
			c, d := deliveryAfter(t, network, stream)
			<-time.After(20 * time.Millisecond)
			c.Kill()
			if outcome(t, d) == nil && !slices.ContainsFunc(stream, func(b byte) bool { return b>>4 == mqtttest.Puback }) {
				t.Error("the delivery succeeded without a PUBACK")
			}
		})
		inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
			network.Broker.OnConnect(func(int) int { // the stream arrives while the SUBSCRIBE is in flight
				time.AfterFunc(12*time.Millisecond, func() { network.Broker.Send(1, stream...) })
				return 0
			})
			if s, err := trySubscribe(t, network.Options(mqtt.Options{ClientID: "s"}), mqtt.Subscription{Filters: []string{"a", "b"}}); err == nil {
				<-time.After(20 * time.Millisecond)
				s.Kill()
			}
		})
	})
}

func TestOversizedPayloadIsTruncatedAndAcknowledgedInOrder(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	s := subscribe(t, mqtt.Options{Broker: f.URL()}, mqtt.Subscription{})
	payload, sizes := bytes.Repeat([]byte("0123456789"), mqtt.MaxPayload/10+1), []int{1, mqtt.MaxPayload + 1, mqtt.MaxPayload, 0}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for i, size := range sizes {
			f.Send(1, publishPacket(byte(i+1), payload[:size])...)
		}
	}()
	for _, size := range sizes {
		m, kept := receive(t, s), size
		if size > mqtt.MaxPayload {
			kept = 64 << 10
		}
		if m.Size != size || !bytes.Equal(m.Payload, payload[:kept]) || m.Truncated() != (kept < size) {
			t.Errorf("payload of %d bytes: Size %d, %d bytes kept, Truncated %t", size, m.Size, len(m.Payload), m.Truncated())
		}
		m.Ack()
	}
	<-sent
	roundTrip(t, s)
	if got := f.Acked(); !slices.Equal(got, []uint16{1, 2, 3, 4}) {
		t.Errorf("PUBACKs %v", got)
	}
}

func TestUnacknowledgedBytesAreBounded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		s := subscribe(t, network.Options(mqtt.Options{KeepAlive: time.Hour}), mqtt.Subscription{})
		go func() {
			for id := range byte(6) {
				network.Broker.Send(1, publishPacket(id+1, make([]byte, 3<<20))...)
			}
		}()
		for range 3 {
			<-time.After(20 * time.Second)
			if n := len(s.C()); n != 2 {
				t.Fatalf("%d messages of 3 MiB are buffered, want 2", n)
			}
			receive(t, s).Ack()
			receive(t, s).Ack()
		}
	})
}

func TestLongTopicsCountAsUnacknowledgedBytes(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		s := subscribe(t, network.Options(mqtt.Options{KeepAlive: time.Hour}), mqtt.Subscription{})
		const topicSize = 32 << 10
		body := append(binary.BigEndian.AppendUint16(nil, topicSize), bytes.Repeat([]byte("t"), topicSize)...)
		packet := append(binary.AppendUvarint([]byte{mqtttest.Publish << 4}, uint64(len(body))), body...)
		network.Broker.Send(1, bytes.Repeat(packet, 300)...)
		<-time.After(time.Second)
		if n, want := len(s.C()), 8<<20/topicSize; n != want {
			t.Errorf("%d messages are buffered, want %d", n, want)
		}
	})
}

func TestPeerThatIsNotABrokerIsAProtocolError(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		replied := make(chan struct{})
		network.Broker.OnConnect(func(int) int {
			defer close(replied)
			network.Broker.Send(1, []byte("HTTP/1.1 400 Bad Request\r\n")...)
			return mqtttest.NoConnack
		})
		if _, err := tryDial(t, network.Options(mqtt.Options{ClientID: "c"})); !errors.Is(err, mqtt.ErrProtocol) {
			t.Error(err)
		}
		testkit.Receive(t, "the reply", replied)
	})
}
