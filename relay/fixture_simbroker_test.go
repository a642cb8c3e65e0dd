package relay_test

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

const (
	fastLink  = 1 << 30 // bytes per second
	roundTrip = 50 * time.Millisecond
)

// ackAndClose makes a simBroker close the connection right after its PUBACK, and ignore the messages in between.
const ackAndClose mqtttest.Response = -1

// simBroker is the counterpart of mqtttest.Fake for synctest bubbles: a scripted broker behind a link with limited
// bandwidth and a round trip time.
type simBroker struct {
	mu        sync.Mutex
	rate      int           // bytes per second; default fastLink
	roundTrip time.Duration // default roundTrip
	dialDelay time.Duration // how long it takes to connect
	decide    func(mqtttest.FakePublish) mqtttest.Response
	published []mqtttest.FakePublish
	conns     []*simConn
}

func (b *simBroker) locked(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

func (b *simBroker) dial(ctx context.Context) (relay.Conn, error) {
	var delay time.Duration
	b.locked(func() { delay = b.dialDelay })
	if delay > 0 && !retry.Sleep(ctx, delay) {
		return nil, context.Cause(ctx)
	}
	c := &simConn{broker: b}
	c.ctx, c.end = context.WithCancelCause(context.Background())
	b.locked(func() { b.conns = append(b.conns, c); c.number = len(b.conns) })
	return c, nil
}

// OnPublish sets the script, which is called for one message at a time. nil acknowledges everything.
func (b *simBroker) OnPublish(decide func(mqtttest.FakePublish) mqtttest.Response) {
	b.locked(func() { b.decide = decide })
}

// Published returns the messages that have reached the broker.
func (b *simBroker) Published() (list []mqtttest.FakePublish) {
	b.locked(func() { list = slices.Clip(b.published) })
	return list
}

// Cut closes all connections.
func (b *simBroker) Cut() {
	b.locked(func() {
		for _, c := range b.conns {
			c.end(mqtt.ErrPeerClosed)
		}
	})
}

func (b *simBroker) connections() (n int) {
	b.locked(func() { n = len(b.conns) })
	return n
}

func (b *simBroker) receive(p mqtttest.FakePublish) mqtttest.Response {
	b.mu.Lock()
	defer b.mu.Unlock()
	conn := b.conns[p.Conn-1]
	if conn.closing {
		return mqtttest.Ignore
	}

	b.published = append(b.published, p)
	if b.decide == nil {
		return mqtttest.Ack
	}
	response := b.decide(p)
	conn.closing = response == ackAndClose
	return response
}

// simConn transmits one message at a time. PUBACKs that are in flight when it ends are lost.
type simConn struct {
	broker    *simBroker
	number    int
	ctx       context.Context
	end       context.CancelCauseFunc
	busyUntil time.Time // guarded by broker.mu
	closing   bool      // likewise
}

func (c *simConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	delay := max(time.Until(c.busyUntil), 0) + time.Duration(len(payload))*time.Second/time.Duration(cmp.Or(c.broker.rate, fastLink))
	c.busyUntil = time.Now().Add(delay)
	ackDelay := cmp.Or(c.broker.roundTrip, roundTrip)
	d := &fakeDelivery{done: make(chan struct{})}
	go func() {
		defer func() { d.err = c.Err(); close(d.done) }()
		if !retry.Sleep(c.ctx, delay) {
			return
		}
		switch c.broker.receive(mqtttest.FakePublish{Conn: c.number, Topic: topic, Payload: string(payload), Retain: retain}) {
		case mqtttest.Close:
			c.end(mqtt.ErrPeerClosed)
		case mqtttest.Ignore:
			<-c.Lost()
		case ackAndClose:
			retry.Sleep(c.ctx, ackDelay)
			time.AfterFunc(time.Millisecond, func() { c.end(mqtt.ErrPeerClosed) })
		default:
			retry.Sleep(c.ctx, ackDelay)
		}
	}()
	return d
}

func (c *simConn) Err() error            { return context.Cause(c.ctx) }
func (c *simConn) Lost() <-chan struct{} { return c.ctx.Done() }
func (c *simConn) Close()                { c.end(mqtt.ErrClosed) }
func (c *simConn) Kill()                 { c.end(mqtt.ErrClosed) }
