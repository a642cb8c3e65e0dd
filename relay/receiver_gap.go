package relay

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/internal/setup"
)

const (
	marksPerMaxAge  = 10 // how often the time of reception is saved within the shortest maximum age
	minMarkInterval = 250 * time.Millisecond
	minPause        = time.Second // a consumer that stops for less causes no gap

	pingsPerMaxAge  = 6
	minPingInterval = time.Second
)

// reception measures the gaps in a receiver's reception. MQTT 3.1.1 gives a message no time, so the gap is the only limit
// on the age of a queued message.
//
// A gap starts when the broker was last heard, because a connection can be dead long before it ends. It applies to all
// messages up to the end of the queue, however many connections and processes that takes. A consumer that pauses on an
// open connection, because it is suspended or cannot store, causes a gap too.
//
// A fresh message counts as old as the gap, so the gap must not be much longer than the outage. The receiver that has
// the rules therefore pings an idle broker, and reconnects without a long backoff while the gap is still short.
type reception struct {
	sessions      setup.Sessions
	role, session string
	// paused signals that the end of the queue must be found again.
	paused retry.Wake

	guard
	// maxAge is the node's shortest maximum age. If it is 0, pauses are ignored, and nothing is saved.
	maxAge time.Duration
	// Every message from before heard has been taken.
	heard setup.Instant
	// turned is when the consumer was last ready for messages. The connection had read bytesRead by then.
	turned setup.Instant
	// saved is when heard was last saved.
	saved setup.Instant
	// pingedFor is the value of heard at the last ping.
	pingedFor setup.Instant
	bytesRead int64

	// gap is 0 while messages are live.
	gap      time.Duration
	gapStart setup.Instant
	// pauses counts the consumer's pauses on this connection.
	pauses int
}

func newReception(stored *storedSession, role, clientID string, maxAge time.Duration) *reception {
	id := sha256.Sum256(fmt.Append(nil, clientID, slices.Sorted(slices.Values(stored.hosts))))
	return &reception{
		sessions: stored.sessions, role: role, session: fmt.Sprintf("%x", id[:8]), paused: retry.NewWake(), maxAge: maxAge,
	}
}

// load continues from the last holder of the relay lock.
func (r *reception) load() { r.update(func() { r.heard = r.sessions.Heard(r.role, r.session) }) }

// connected starts a connection. A new session has no queue.
func (r *reception) connected(sessionPresent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.turned = r.sessions.Now()
	r.saved = setup.Instant{}
	r.bytesRead = 0
	r.pauses = 0
	if sessionPresent {
		r.gapStart = r.heard
		r.gap = max(r.sessions.Since(r.heard), 1)
	} else {
		r.heard = r.turned
		r.gap = 0
	}
}

// checkPause starts or extends a gap if the consumer has not been ready for too long. r.mu must be held.
func (r *reception) checkPause() {
	if r.maxAge == 0 || r.sessions.Since(r.turned) <= max(r.maxAge, minPause) {
		return
	}

	if r.gap == 0 {
		r.gapStart = r.turned
	}
	r.gap = r.sessions.Since(r.gapStart)
	r.pauses++
	r.paused.Signal()
}

// turn notes that the consumer has stored what it has taken.
func (r *reception) turn(bytesRead int64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.checkPause()
	if r.gap == 0 && bytesRead > r.bytesRead {
		r.heard = r.turned // the bytes came after that
	}
	r.turned = r.sessions.Now()
	r.bytesRead = bytesRead
}

// current returns the gap for the messages that are stored now, and the number of pauses.
func (r *reception) current() (gap time.Duration, pauses int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.checkPause()
	return r.gap, r.pauses
}

// awaitLive calls awaitQueue until no pause has disturbed it, and then ends the gap.
func (r *reception) awaitLive(ctx context.Context, awaitQueue func(context.Context) error) error {
	for gap, pauses := r.current(); gap > 0; gap, pauses = r.current() {
		if err := awaitQueue(ctx); err != nil {
			return err
		}

		r.update(func() {
			r.checkPause()
			if r.pauses == pauses {
				now := r.sessions.Now()
				r.gap = 0
				r.heard = now
				r.turned = now
			}
		})
	}
	return nil
}

// interval returns how often an idle consumer must call turn, and whether the node has a maximum age.
func (r *reception) interval() (d time.Duration, tracked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.maxAge == 0 {
		return idleBeatInterval, false
	}
	return min(max(r.maxAge/marksPerMaxAge, minMarkInterval), idleBeatInterval), true
}

// needsPing reports whether the broker has been silent for too long. It does so once for each silence, because further
// pings would delay the timeout of the first.
func (r *reception) needsPing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.maxAge == 0 || r.gap > 0 {
		return false
	}
	pinged := r.pingedFor == r.heard
	if pinged || r.sessions.Since(r.heard) < max(r.maxAge/pingsPerMaxAge, minPingInterval) {
		return false
	}
	r.pingedFor = r.heard
	return true
}

// limitDelay shortens the delay before a new connection while messages that are queued would still count as fresh.
func (r *reception) limitDelay(delay time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.sessions.Since(r.heard) >= r.maxAge {
		return delay
	}
	return min(delay, max(r.maxAge/marksPerMaxAge, minMarkInterval))
}

func (v *Receiver) needsPing() bool { return !v.rulesMoved && v.reception.needsPing() }

// limitDelay is reception.limitDelay for a session of this receiver, or of the publisher that it waits for. v may be nil.
func (v *Receiver) limitDelay(end sessionResult, delay time.Duration) time.Duration {
	if v == nil || v.rulesMoved {
		return delay
	}
	if v.conn.Load() != nil || end.age > 0 { // flapping connections keep their backoff
		return delay
	}
	return v.reception.limitDelay(delay)
}

// save stores the start of the next process's gap, if that is due or the connection has ended. An open connection on the
// loopback interface has no link that could fail silently, so it counts as heard.
func (r *reception) save(local, ended bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.maxAge == 0 {
		return nil
	}
	due := ended || r.gap <= 0 && r.sessions.Since(r.saved) >= r.maxAge/marksPerMaxAge
	if !due {
		return nil
	}

	at := r.heard
	if local && !ended {
		at = r.turned
	}
	r.saved = r.sessions.Now()
	return r.sessions.SaveHeard(r.role, r.session, at)
}

// saveReception saves the time of reception, for the maximum ages that the node has now.
func (v *Receiver) saveReception(ctx context.Context, conn *mqtt.Subscriber, ended bool) {
	if v.o.ReadMaxAge {
		age, err := v.stored.sessions.ShortestMaxAgeOf(ctx, v.ingress.RuleFilters())
		if err == nil { // otherwise the last value stays
			v.reception.update(func() { v.reception.maxAge = age })
		}
	}

	if err := v.reception.save(conn.Local(), ended); err != nil && v.throttle.Allow("reception") {
		v.log.Warn("the time of reception cannot be saved; after a restart, queued messages may count as too old", "err", err)
	}
}
