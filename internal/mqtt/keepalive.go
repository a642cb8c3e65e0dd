package mqtt

import (
	"fmt"
	"time"
)

const (
	roundTrips      = 4               // no timeout of an open connection is shorter than this many round trips
	minReplyTimeout = 3 * time.Second // for a PUBACK or an expected message
)

// ReplyTimeout returns how long to wait for the broker to acknowledge or deliver a small message. It allows for the round
// trip that was measured while connecting.
func (s *session) ReplyTimeout() time.Duration { return s.conn.replyTimeout() }

// RoundTrip returns how long the broker took to answer the CONNECT.
func (s *session) RoundTrip() time.Duration { return s.conn.roundTrip }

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
	tick := time.NewTicker(max(min(c.o.KeepAlive, c.o.PingTimeout)/4, time.Millisecond))
	defer tick.Stop()
	var pingSent, confirmed time.Time // when the unanswered ping was sent; when the peer last acknowledged bytes in TCP
	queue := -1
	var discards discardWatch
	if c.o.Throttle != nil {
		defer c.finishDiscards(&discards)
	}
	for {
		select {
		case <-c.done:
			return
		case <-tick.C:
		}
		if c.o.Throttle != nil {
			c.checkDiscards(&discards)
		}
		now, received := time.Now(), c.lastReadTime()
		if received.After(pingSent) {
			pingSent = time.Time{} // any received data shows that the broker is alive
		}
		c.mu.Lock()
		sent, lastProgress, queued, inFlight := c.lastSend, c.lastFlush, c.queued, c.inFlight.bytes
		c.mu.Unlock()
		q := c.tcp.sendQueue()
		if q >= 0 && q < queue {
			confirmed = now
		}
		queue = q
		// If paho is not reading, the consumer is slow. The ping response may be waiting unread, and the broker still
		// expects pings, so keep sending them.
		reading := c.readingSince.Load()
		if idle := now.Sub(sent) >= c.o.KeepAlive; idle && reading == 0 || pingSent.IsZero() && (idle || now.Sub(received) >= c.o.KeepAlive) {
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

func latest(first time.Time, more ...time.Time) time.Time {
	for _, t := range more {
		if t.After(first) {
			first = t
		}
	}
	return first
}
