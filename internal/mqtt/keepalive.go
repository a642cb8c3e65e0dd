package mqtt

import (
	"fmt"
	"time"
)

// startKeepAlive is called once, after the CONNACK.
func (c *conn) startKeepAlive() {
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
	for {
		select {
		case <-c.done:
			return
		case <-tick.C:
		}
		now, received := time.Now(), c.started.Add(time.Duration(c.lastRead.Load()))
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
		if limit := c.o.PingTimeout + time.Duration(inFlight)*time.Second/minLinkRate; silence >= limit {
			c.end(fmt.Errorf("%w: no ping response for %s", ErrTimeout, limit), true)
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

// inFlightPackets sums the sizes of the PUBLISH packets that await a PUBACK. Brokers acknowledge in order; if one does
// not, only the ping timeout is affected.
type inFlightPackets struct {
	sizes []int
	bytes int
}

func (f *inFlightPackets) sent(n int) {
	f.sizes = append(f.sizes, n)
	f.bytes += n
}

func (f *inFlightPackets) acked(n int) {
	for _, size := range f.sizes[:min(n, len(f.sizes))] {
		f.bytes -= size
	}
	f.sizes = f.sizes[min(n, len(f.sizes)):]
}
