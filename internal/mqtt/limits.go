package mqtt

import (
	"fmt"
	"time"

	"postrider/internal/retry"
)

// Limits restrict what a connection publishes. A zero field means no limit.
type Limits struct {
	InFlight int // messages that await their PUBACK
	// InFlightBytes limits the total size of the messages that await their PUBACK. A larger message is sent alone.
	InFlightBytes int
	Rate          int // messages in any one second
}

// rateSlack is how far a publisher that has fallen behind its rate may catch up. Timers are too coarse to space every
// message exactly.
const rateSlack = 50 * time.Millisecond

// window is the state that enforces Limits.
type window struct {
	// turn is a lock that the one publisher who waits for capacity takes, so that publishers go in order.
	turn  chan struct{}
	next  time.Time  // when the rate allows the next message; guarded by turn
	freed retry.Wake // signalled by release

	messages, bytes int // reserved and not acknowledged; guarded by conn.mu
}

func (w *window) release(size int) {
	w.messages--
	w.bytes -= size
	w.freed.Signal()
}

// limits returns the limits now in effect: those of the options, lowered by Options.Throttle.
func (c *conn) limits() Limits { return c.o.Throttle.apply(c.o.Limits) }

// reserve waits until the limits allow another message, or the connection has ended. size is the size of the packet, or 0
// for a message at QoS 0, to which only the rate applies.
func (c *conn) reserve(size int) error {
	if l := c.limits(); l != (Limits{}) {
		c.window.turn <- struct{}{} // the holder gives way when the connection ends
		defer func() { <-c.window.turn }()
		if err := c.awaitWindow(l, size); err != nil {
			return err
		}
		c.awaitRate(l.Rate)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if size > 0 {
		c.window.messages++
		c.window.bytes += size
	}
	return c.err
}

// awaitWindow ends the connection if the window stays full, because the caller cannot time out while it is blocked here.
func (c *conn) awaitWindow(l Limits, size int) error {
	for {
		c.mu.Lock()
		messages, bytes := c.window.messages, c.window.bytes
		c.mu.Unlock()
		full := l.InFlight > 0 && messages >= l.InFlight || l.InFlightBytes > 0 && bytes+size > l.InFlightBytes
		if size == 0 || messages <= 0 || !full {
			return nil
		}
		limit := max(c.o.ConnectTimeout, c.replyTimeout()) + time.Duration(bytes)*time.Second/minLinkRate
		select {
		case <-c.window.freed:
		case <-c.done:
			return nil
		case <-time.After(limit):
			return c.end(fmt.Errorf("%w: no PUBACK for %s", ErrTimeout, limit.Round(time.Millisecond)), true)
		}
	}
}

// awaitRate spaces messages so that no second has more than rate of them, even one that starts by catching up.
func (c *conn) awaitRate(rate int) {
	if rate == 0 {
		return
	}
	if wait := time.Until(c.window.next); wait > 0 {
		select {
		case <-time.After(wait):
		case <-c.done:
		}
	}
	interval := (time.Second+rateSlack)/time.Duration(rate) + 1 // rounded up
	c.window.next = latest(c.window.next, time.Now().Add(-rateSlack)).Add(interval)
}
