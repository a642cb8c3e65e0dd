package relay

import (
	"context"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
)

// ackRoundTrips is the shortest PUBACK timeout, in round trips of the link.
const ackRoundTrips = 4

// dialFunc connects to the broker.
type dialFunc = func(context.Context) (Conn, error)

// adaptDial wraps dial so that the PUBACK timeout allows for the round trip of each new connection, and so that a
// blocked Publish cannot delay shutdown.
func (r *Relay) adaptDial(dial dialFunc) dialFunc {
	return func(ctx context.Context) (Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}

		r.minAckTimeout = r.o.AckTimeout
		if c, ok := conn.(interface{ RoundTrip() time.Duration }); ok {
			r.minAckTimeout = max(r.minAckTimeout, ackRoundTrips*c.RoundTrip())
		}
		r.server, _ = conn.(clusterConn)
		r.ackTimeout = max(r.ackTimeout, r.minAckTimeout)

		closed, stop := context.WithCancel(context.WithoutCancel(ctx))
		c := &interruptibleConn{Conn: conn, stop: stop, stopped: make(chan struct{})}
		go func() {
			defer close(c.stopped)
			c.interrupt(ctx.Done(), closed.Done(), r.o.Grace)
		}()
		return c, nil
	}
}

// clusterConn is a connection that can make the next one use another server of a cluster.
type clusterConn interface{ AvoidServer(error) error }

// interruptibleConn kills its connection if a Publish is still blocked after the grace period of a shutdown. Publish
// blocks while the link is stalled or the connection's limits are reached.
type interruptibleConn struct {
	Conn
	publishing atomic.Int32 // calls in progress
	stop       func()
	stopped    chan struct{}
}

func (c *interruptibleConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	c.publishing.Add(1)
	defer c.publishing.Add(-1)
	return c.Conn.Publish(topic, retain, payload)
}

func (c *interruptibleConn) Close() {
	c.Conn.Close()
	c.stop()
	<-c.stopped
}

func (c *interruptibleConn) Kill() {
	c.Conn.Kill()
	c.stop()
	<-c.stopped
}

func (c *interruptibleConn) interrupt(shutdown, closed <-chan struct{}, grace time.Duration) {
	var check <-chan time.Time
	for {
		select {
		case <-closed:
			return
		case <-shutdown:
			shutdown = nil
			check = time.Tick(grace)
		case <-check:
			if c.publishing.Load() > 0 {
				c.Conn.Kill()
			}
		}
	}
}
