package mqtttest

import (
	"bufio"
	"encoding/binary"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// cloudEnd is the client's or the broker's end of a connection through a Cloud.
type cloudEnd struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

// throughCloud connects a client to a broker, both played by the test. The Cloud's clock moves only when tick is called.
func throughCloud(t *testing.T) (cloud *Cloud, client, broker cloudEnd, tick func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	cloud = NewCloud(t, l.Addr().String())
	now := time.Now()
	cloud.set(func() { cloud.now = func() time.Time { return now } })
	end := func(c net.Conn, err error) cloudEnd {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		_ = c.SetDeadline(time.Now().Add(testkit.Timeout))
		return cloudEnd{t, c, bufio.NewReader(c)}
	}
	return cloud, end(net.Dial("tcp", cloud.Addr())), end(l.Accept()), func() { cloud.set(func() { now = now.Add(time.Second) }) }
}

func (e cloudEnd) send(first byte, body ...byte) {
	_, _ = e.Write(append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...))
}

func (e cloudEnd) subscribe(filters ...string) {
	body := []byte{0, 1}
	for _, f := range filters {
		body = append(appendString(body, f), 1)
	}
	e.send(Subscribe<<4|2, body...)
}

const atQoS1, retain = 2, 1 // flags of a PUBLISH

func (e cloudEnd) publish(flags byte, topic string, payloadBytes int) {
	body := appendString(nil, topic)
	if flags&atQoS1 != 0 {
		body = append(body, 0, 1)
	}
	e.send(Publish<<4|flags, append(body, make([]byte, payloadBytes)...)...)
}

func appendString(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

func (e cloudEnd) expect(kind byte, topic string) {
	e.t.Helper()
	if p, err := ReadPacket(e.r); err != nil || p.Type != kind || p.Topic() != topic {
		e.t.Fatalf("got packet type %d, topic %q (%v), want type %d, topic %q", p.Type, p.Topic(), err, kind, topic)
	}
}

func TestCloudClosesTheConnectionBeyondALimit(t *testing.T) {
	t.Parallel()
	// Each function goes up to the limit if extra is 0, and just beyond it if extra is 1.
	for name, c := range map[string]struct {
		limit Limit
		send  func(client cloudEnd, tick func(), extra int)
	}{
		"filters": {FiltersPerSubscribe, func(c cloudEnd, _ func(), extra int) { c.subscribe(slices.Repeat([]string{"t"}, 8+extra)...) }},
		"payload": {PayloadSize, func(c cloudEnd, _ func(), extra int) { c.publish(0, "t", 128<<10+extra) }},
		"length":  {TopicSize, func(c cloudEnd, _ func(), extra int) { c.publish(0, strings.Repeat("t", 256+extra), 0) }},
		"levels":  {TopicSize, func(c cloudEnd, _ func(), extra int) { c.subscribe(strings.Repeat("t/", 7+extra) + "#") }},
		"rate": {SubscribeRate, func(c cloudEnd, _ func(), extra int) {
			for range 5 + extra {
				c.subscribe("t")
			}
		}},
		"subscriptions": {Subscriptions, func(c cloudEnd, tick func(), extra int) {
			for i := range 49 {
				c.subscribe(strconv.Itoa(i))
				c.expect(Suback, "")
				tick()
			}
			c.subscribe([]string{"a", "b"}[:1+extra]...)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for extra, want := range []map[Limit]int{{}, {c.limit: 1}} {
				cloud, client, broker, tick := throughCloud(t)
				c.send(client, tick, extra)
				client.send(Pingreq << 4)
				p, err := ReadPacket(broker.r)
				for err == nil && p.Type != Pingreq {
					p, err = ReadPacket(broker.r)
				}
				if got := cloud.Exceeded(); (err != nil) != (extra == 1) || !maps.Equal(got, want) {
					t.Errorf("%d beyond the limit: read error %v, exceeded %v, want %v", extra, err, got, want)
				}
			}
		})
	}
}

func TestCloudDiscardsExcessPublishes(t *testing.T) {
	t.Parallel()
	cloud, client, broker, tick := throughCloud(t)
	passes := func(want, sent int, flags byte, topic string) {
		t.Helper()
		for range sent {
			client.publish(flags, topic, 0)
		}
		client.send(Pingreq << 4)
		for range want {
			broker.expect(Publish, topic)
		}
		broker.expect(Pingreq, "")
	}
	passes(100, 101, 0, "t")
	tick()
	passes(1, 3, retain, "t")
	passes(1, 1, retain, "other")
	tick()
	passes(100, 100, atQoS1, "t")
	tick()
	broker.send(Puback<<4, 0, 1)
	client.expect(Puback, "")
	passes(1, 4, atQoS1, "t")
	if got, want := cloud.Exceeded(), (map[Limit]int{PublishRate: 1, RetainedRate: 2, InFlight: 3}); !maps.Equal(got, want) {
		t.Errorf("exceeded %v, want %v", got, want)
	}
}

func TestCloudDelaysSubscriptionsAndRetainedMessages(t *testing.T) {
	t.Parallel()
	_, client, broker, _ := throughCloud(t)
	start := time.Now()
	client.subscribe("exact", "wild/+")
	client.expect(Suback, "")
	broker.expect(Subscribe, "")
	broker.send(Suback<<4, 0, 1, 1, 1)
	broker.publish(atQoS1|retain, "wild/card", 0)
	broker.expect(Puback, "")
	broker.publish(retain, "exact", 0)
	client.expect(Publish, "exact")
	if took := time.Since(start); took < 2*cloudDelay {
		t.Errorf("the retained message arrived after %s, want at least %s", took, 2*cloudDelay)
	}
	broker.publish(0, "wild/card", 0)
	client.expect(Publish, "wild/card")
}
