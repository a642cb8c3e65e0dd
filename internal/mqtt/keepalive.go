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

// keepAlive sends pings and ends a connection on which nothing moves. It returns at the end of the connection.
func (c *conn) keepAlive() {
	defer c.tasks.Done()
	tick := time.NewTicker(max(min(c.o.KeepAlive, c.o.PingTimeout)/4, time.Millisecond))
	defer tick.Stop()
	var asked, confirmed time.Time // when a ping went out that nothing has answered; when TCP last confirmed bytes
	queue := -1
	for {
		select {
		case <-c.done:
			return
		case <-tick.C:
		}
		now, received := time.Now(), c.began.Add(time.Duration(c.received.Load()))
		if received.After(asked) {
			asked = time.Time{} // whatever came, the broker lives
		}
		c.mu.Lock()
		sent, moved, queued, inFlight := c.sent, c.moved, c.queued, c.flight.bytes
		c.mu.Unlock()
		q := c.tcp.sendQueue()
		if q >= 0 && q < queue {
			confirmed = now
		}
		queue = q
		// While paho does not read, the consumer is slow: the answer may lie unread, and the broker still wants pings.
		reading := c.reading.Load()
		if idle := now.Sub(sent) >= c.o.KeepAlive; idle && reading == 0 || asked.IsZero() && (idle || now.Sub(received) >= c.o.KeepAlive) {
			if asked.IsZero() {
				asked = now
			}
			if _, err := c.Write([]byte{packetPingreq << 4, 0}); err != nil {
				return
			}
			continue
		}
		if asked.IsZero() || reading == 0 || queued > 0 {
			continue // nothing to judge, or the flusher's to judge
		}
		quiet := now.Sub(latest(asked, moved, confirmed, c.began.Add(time.Duration(reading))))
		if limit := c.o.PingTimeout + time.Duration(inFlight)*time.Second/slowestLink; quiet >= limit {
			c.end(fmt.Errorf("%w: no answer to a ping for %s", ErrTimeout, limit), true)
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

// flight adds up the bytes of the PUBLISH packets that wait for a PUBACK. Brokers answer in order;
// one that does not spoils only the time that a ping is given.
type flight struct {
	sizes []int
	bytes int
}

func (f *flight) sent(n int) {
	f.sizes = append(f.sizes, n)
	f.bytes += n
}

func (f *flight) acked(n int) {
	for _, size := range f.sizes[:min(n, len(f.sizes))] {
		f.bytes -= size
	}
	f.sizes = f.sizes[min(n, len(f.sizes)):]
}
