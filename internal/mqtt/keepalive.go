package mqtt

import (
	"fmt"
	"time"
)

const (
	// No timeout of an open connection is shorter than roundTrips round trips.
	roundTrips = 4
	// minReplyTimeout is the shortest wait for a PUBACK or an expected message.
	minReplyTimeout = 3 * time.Second

	// defaultKeepAlive is the shortest interval that AWS IoT Core supports, and half of the idle timeout of common HTTP load
	// balancers, which carry WebSockets.
	defaultKeepAlive = 30 * time.Second
	maxKeepAlive     = 65535 * time.Second
	activePingDelay  = 5 * time.Second // silence after which a connection that is not idle sends a ping
)

// ReplyTimeout returns how long to wait for the broker to acknowledge or deliver a small message. It allows for the round
// trip that was measured while connecting.
func (s *session) ReplyTimeout() time.Duration { return s.conn.replyTimeout() }

// RoundTrip returns how long the broker took to answer the CONNECT.
func (s *session) RoundTrip() time.Duration { return s.conn.roundTrip }

// Ping tests an idle connection without waiting for the keep-alive interval. It does not block. If the broker stays silent, the
// connection ends as it would with a message in flight.
func (s *session) Ping() { _, _ = s.conn.Write([]byte{packetPingreq << 4, 0}) }

func (c *conn) replyTimeout() time.Duration { return max(minReplyTimeout, c.pingTimeout()) }

func (c *conn) pingTimeout() time.Duration { return max(c.o.PingTimeout, roundTrips*c.roundTrip) }

// startKeepAlive is called once, with the time that the CONNACK took.
func (c *conn) startKeepAlive(roundTrip time.Duration) {
	c.roundTrip = roundTrip
	c.tcp.minTimeout.Store(int64(roundTrips * roundTrip))
	c.tasks.Add(1)
	go c.keepAlive()
}

// keepAlive sends pings and ends the connection if a ping times out. It returns when the connection ends.
func (c *conn) keepAlive() {
	defer c.tasks.Done()

	var pingSent, confirmed time.Time // when the unanswered ping was sent; when the peer last acknowledged bytes in TCP
	queue := -1
	var discards discardWatch
	if c.o.Throttle != nil {
		defer c.finishDiscards(&discards)
	}

	timer := time.NewTimer(0)
	defer timer.Stop()

	for c.awaitPingCheck(timer, !pingSent.IsZero()) {
		if c.o.Throttle != nil {
			c.checkDiscards(&discards)
		}

		now, received := time.Now(), c.lastReadTime()
		if received.After(pingSent) {
			pingSent = time.Time{} // any received data shows that the broker is alive
		}

		c.mu.Lock()
		sent, lastProgress, queued, inFlight := c.lastSend, c.lastFlush, c.queued, c.inFlight.bytes
		maxSilence := c.o.KeepAlive
		if c.active() {
			maxSilence = min(maxSilence, activePingDelay)
		}
		c.mu.Unlock()

		q := c.tcp.sendQueue()
		if q >= 0 && q < queue {
			confirmed = now
		}
		queue = q

		// If paho is not reading, the consumer is slow. The ping response may be waiting unread, and the broker still
		// expects pings, so keep sending them.
		reading := c.readingSince.Load()
		if idle := now.Sub(sent) >= c.o.KeepAlive; idle && reading == 0 || pingSent.IsZero() && (idle || now.Sub(received) >= maxSilence) {
			if pingSent.IsZero() {
				pingSent = now
			}
			if _, err := c.Write([]byte{packetPingreq << 4, 0}); err != nil {
				return
			}
			continue
		}

		if pingSent.IsZero() || reading == 0 || queued > 0 {
			continue // no ping to time out, or the write timeout applies
		}
		silence := now.Sub(latest(pingSent, lastProgress, confirmed, c.started.Add(time.Duration(reading))))
		if limit := c.pingTimeout() + time.Duration(inFlight)*time.Second/minLinkRate; silence >= limit {
			c.end(fmt.Errorf("%w: no ping response for %s", ErrTimeout, limit.Round(time.Millisecond)), true)
			return
		}
	}
}

// awaitPingCheck waits until keepAlive has something to check, and reports false if the connection ends first. An active
// connection is checked several times per ping timeout, and an idle one only when a ping is due.
func (c *conn) awaitPingCheck(timer *time.Timer, pingInFlight bool) bool {
	poll := max(min(c.o.KeepAlive, activePingDelay, c.o.PingTimeout)/4, time.Millisecond)
	delay := poll
	c.mu.Lock()
	if c.pingerIdle = !pingInFlight && !c.active(); c.pingerIdle {
		delay = max(poll, c.o.KeepAlive-max(time.Since(c.lastSend), time.Since(c.lastReadTime())))
	}
	c.mu.Unlock()
	for timer.Reset(delay); ; {
		select {
		case <-c.done:
			return false
		case <-timer.C:
			return true
		case <-c.wakePinger:
			timer.Reset(poll) // a prompt reply then makes a ping unnecessary
		}
	}
}

// active reports whether packets are in flight in either direction. That includes a last packet to which the broker does not
// reply, such as a PUBACK, because only a ping can show that it has arrived. c.mu must be held.
func (c *conn) active() bool {
	return len(c.inFlight.packets) > 0 || len(c.requests) > 0 || c.queued > 0 || c.partialRead || c.received.Load() == c.readAtSend
}

// markActive wakes the pinger of an idle connection. c.mu must be held.
func (c *conn) markActive() {
	if c.pingerIdle {
		c.pingerIdle = false
		c.wakePinger.Signal()
	}
}

func (c *conn) setPartialRead(partial bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.partialRead = partial; partial {
		c.markActive()
	}
}

func latest(first time.Time, more ...time.Time) time.Time {
	for _, t := range more {
		if t.After(first) {
			first = t
		}
	}
	return first
}
