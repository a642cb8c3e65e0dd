package relay_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// shortAckTimeout makes a session time out soon after its PUBACKs stop. A spurious timeout only costs another session.
var shortAckTimeout = relay.Options{AckTimeout: 100 * time.Millisecond}

// newRelay returns a relay with a real MQTT client, which wrap may intercept. PUBACKs time out only if o sets AckTimeout.
func newRelay(box *outbox.Outbox, broker string, wrap func(relay.Conn) relay.Conn, o relay.Options) *relay.Relay {
	o.BackoffMin, o.BackoffMax = cmp.Or(o.BackoffMin, 20*time.Millisecond), cmp.Or(o.BackoffMax, 300*time.Millisecond)
	o.AckTimeout = cmp.Or(o.AckTimeout, testkit.Timeout)
	if o.Birth != nil {
		o.Grace = cmp.Or(o.Grace, testkit.Timeout) // for the offline announcement
	}
	return relay.New(box, record.Topics{Root: root}, func(ctx context.Context) (relay.Conn, error) {
		options := relay.MQTTOptions(broker, "relay-of-"+box.Node())
		if o.Birth != nil {
			options.Will = o.Birth.Will()
		}
		c, err := mqtt.Dial(ctx, options)
		if err != nil {
			return nil, err
		}
		if wrap != nil {
			return wrap(c), nil
		}
		return c, nil
	}, o)
}

var checkClients atomic.Int64

// newBirth returns a Birth with a unique client ID, so that concurrent checks do not disconnect each other.
func newBirth(box *outbox.Outbox, broker string, identity relay.Copy) *relay.Birth {
	o := relay.MQTTOptions(broker, fmt.Sprint("check-", checkClients.Add(1)))
	return relay.NewBirth(box, record.Topics{Root: root}, o, identity, nil, slog.New(slog.DiscardHandler))
}

// runRelay starts r and connects it to the executor's notifications.
func (n *node) runRelay(r *relay.Relay) (stop func()) {
	n.relay.Store(r)
	return start(n.t, r.Run)
}

// startRelay ships the node's records to a broker. See newRelay.
func (n *node) startRelay(broker string, wrap func(relay.Conn) relay.Conn, o relay.Options) (stop func()) {
	return n.runRelay(newRelay(n.box, broker, wrap, o))
}

// newFakeRelay returns a relay that uses the test's own connections.
func newFakeRelay(n *node, dial func(context.Context) (relay.Conn, error), o relay.Options) *relay.Relay {
	if o.BackoffMax == 0 {
		o.BackoffMax = 50 * time.Millisecond
	}
	return relay.New(n.box, record.Topics{Root: root}, dial, o)
}

func dialTo(c relay.Conn) func(context.Context) (relay.Conn, error) {
	return func(context.Context) (relay.Conn, error) { return c, nil }
}

// spyConn calls before ahead of every Publish.
type spyConn struct {
	relay.Conn
	before func(topic string, payload []byte)
}

func (s *spyConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	s.before(topic, payload)
	return s.Conn.Publish(topic, retain, payload)
}

// fakeConn is a connection whose PUBACKs the test controls.
type fakeConn struct {
	answer func(n int, topic string, payload []byte) error // result for the nth record; errWithheld delays the PUBACK
	mu     sync.Mutex
	sent   []*fakeDelivery
	lost   chan struct{}
	once   sync.Once
}

func (c *fakeConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := &fakeDelivery{topic: topic, payload: string(payload), retain: retain, done: make(chan struct{})}
	c.sent = append(c.sent, d)
	if err := c.answer(len(c.sent), topic, payload); !errors.Is(err, errWithheld) {
		d.err = err
		close(d.done)
	}
	return d
}

func (c *fakeConn) Lost() <-chan struct{} { return c.lost }

func (c *fakeConn) Err() error { return mqtt.ErrPeerClosed }

func (c *fakeConn) Close() {}

func (c *fakeConn) Kill() { c.once.Do(func() { close(c.lost) }) }

func (c *fakeConn) published() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.sent)
}

// release delivers all withheld PUBACKs and returns the number of records published so far.
func (c *fakeConn) release() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range c.sent {
		select {
		case <-d.done:
		default:
			close(d.done)
		}
	}
	return len(c.sent)
}

func (c *fakeConn) topics() (list []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range c.sent {
		list = append(list, d.topic)
	}
	return list
}

func newFakeConn(answer func(n int, topic string, payload []byte) error) *fakeConn {
	return &fakeConn{answer: answer, lost: make(chan struct{})}
}

var errWithheld = errors.New("withheld")

func ack(int, string, []byte) error { return nil }

func withhold(int, string, []byte) error { return errWithheld }

type fakeDelivery struct {
	topic   string
	payload string
	retain  bool
	done    chan struct{}
	err     error
}

func (d *fakeDelivery) Done() <-chan struct{} { return d.done }

func (d *fakeDelivery) Error() error { <-d.done; return d.err }

func metricValue(t *testing.T, reg *prometheus.Registry, name, label string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name && (label == "" || len(m.GetLabel()) > 0 && m.GetLabel()[0].GetValue() == label) {
				return m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	t.Fatalf("no metric %s %s", name, label)
	return 0
}
