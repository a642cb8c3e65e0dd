package mqtt

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// throttleDuration is how long a lowered limit lasts. It expires because a broker that was merely overloaded looks the
	// same as one that has a quota.
	throttleDuration = 10 * time.Minute
	// minThrottle is the lowest limit. A connection that never got this many PUBACKs in a second did not exceed a quota.
	minThrottle = 10
	// firstThrottle is the lowest limit after a single incident.
	firstThrottle = 50
)

// Throttle lowers the limits of successive connections to a broker that silently discards the messages over its quota, as
// AWS IoT Core does. It takes messages for discarded if the broker answers later packets but does not acknowledge them. An
// outage therefore lowers nothing. The zero value is ready to use.
//
// It also lowers the rate of a Subscriber's requests after one has failed at the full rate; see requestQuota.
type Throttle struct {
	// OnLower, if not nil, is called with the new limit, which applies both to the messages in flight and to the messages
	// per second. It must not block.
	OnLower func(limit int)

	current       atomic.Pointer[throttleLimit]
	requestFailed atomic.Pointer[time.Time]
}

type throttleLimit struct {
	messages int
	since    time.Time
}

// limit returns the current limit, or 0 if there is none.
func (t *Throttle) limit() int {
	if t == nil {
		return 0
	}
	if l := t.current.Load(); l != nil && time.Since(l.since) < throttleDuration {
		return l.messages
	}
	return 0
}

// resumeAt returns when a new connection may start to publish. The broker may count its messages together with those of the
// connection that exceeded the quota.
func (t *Throttle) resumeAt() time.Time {
	if t.limit() == 0 {
		return time.Time{}
	}
	return t.current.Load().since.Add(time.Second)
}

func (t *Throttle) apply(l Limits) Limits {
	if n := t.limit(); n > 0 {
		l.InFlight, l.Rate = min(cmp.Or(l.InFlight, n), n), min(cmp.Or(l.Rate, n), n)
	}
	return l
}

// lower sets the limit below accepted, the most messages that the broker acknowledged in a second.
func (t *Throttle) lower(accepted int) {
	n := max(accepted*7/10, firstThrottle)
	if old := t.limit(); old > 0 {
		n = max(min(accepted, old)*7/10, old/2, minThrottle)
	}
	t.current.Store(&throttleLimit{n, time.Now()})
	if t.OnLower != nil {
		t.OnLower(n)
	}
}

// paceRequests keeps the SUBSCRIBE and UNSUBSCRIBE requests of new connections at the rate of a cloud broker.
func (t *Throttle) paceRequests() { t.requestFailed.Store(new(time.Now())) }

func (t *Throttle) pacesRequests() bool {
	failed := t.requestFailed.Load()
	return failed != nil && time.Since(*failed) < throttleDuration
}

// discardWatch detects discarded messages on one connection. It belongs to the keepAlive goroutine.
type discardWatch struct {
	upTo    uint64    // the broker had answered up to this packet when the watch began
	skipped int       // how many packets up to upTo are unacknowledged
	since   time.Time // when skipped last changed
}

// suspicious reports whether the broker has been ignoring messages for d. A single one is more likely a poison record.
func (w *discardWatch) suspicious(d time.Duration) bool {
	return w.skipped > 1 && time.Since(w.since) >= d
}

// checkDiscards updates w. It ends the connection once messages are known to be discarded, so that the caller resends them.
func (c *conn) checkDiscards(w *discardWatch) {
	c.mu.Lock()
	f := &c.inFlight
	if f.peakAcks >= minThrottle {
		if w.skipped <= 1 {
			w.upTo = f.answered
		}
		if n := f.skipped(w.upTo); n != w.skipped {
			w.skipped, w.since = n, time.Now()
		}
	}
	unanswered := f.peakAcks >= minThrottle && f.answered < f.last && f.pings == 0
	c.mu.Unlock()
	switch {
	case w.suspicious(c.replyTimeout()):
		c.end(fmt.Errorf("%w: no PUBACK for %d messages, although the broker answered later packets", ErrTimeout, w.skipped), true)
	case unanswered && time.Since(c.lastReadTime()) >= c.o.PingTimeout/4+c.roundTrip:
		_, _ = c.Write([]byte{packetPingreq << 4, 0}) // the response distinguishes discarded messages from an outage
	}
}

// finishDiscards lowers the throttle if the connection ended while the broker was ignoring messages. The caller's own PUBACK
// timeout often ends the connection before checkDiscards does.
func (c *conn) finishDiscards(w *discardWatch) {
	c.mu.Lock()
	unchanged, accepted := c.inFlight.skipped(w.upTo) == w.skipped, c.inFlight.peakAcks
	c.mu.Unlock()
	if unchanged && w.suspicious(c.o.PingTimeout/4) {
		c.o.Throttle.lower(accepted)
	}
}
