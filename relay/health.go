package relay

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
	"postrider/outbox"
)

// stallTimeout is how long a loop may go without a heartbeat. The default backoff between sessions is at most 30 s, and
// the loops of a session run continuously.
const stallTimeout = time.Minute

// heartbeat records when a loop last ran. It does not allocate, because it is updated for every record.
type heartbeat struct{ last atomic.Int64 } // nanoseconds since processStart; 0 before the first beat

var processStart = time.Now()

func (s *heartbeat) beat() { s.last.Store(int64(time.Since(processStart))) }

// suspend stops the clock until the next beat. Connecting has its own timeouts, and may take longer than stallTimeout.
func (s *heartbeat) suspend() { s.last.Store(-1) }

// age returns the time since the last beat, or a negative value if there was none.
func (s *heartbeat) age() time.Duration {
	at := s.last.Load()
	switch at {
	case 0:
		return -1
	case -1:
		return 0
	}
	return time.Since(processStart) - time.Duration(at)
}

// relayHealth is the state that Relay.Health reports.
type relayHealth struct {
	supervisor     heartbeat   // updated by Run, and by ackLoop during a session
	publisher      heartbeat   // updated by publishLoop
	waitingForAcks atomic.Bool // publishLoop is waiting for PUBACKs, which is not a stall

	mu            sync.Mutex
	session       *session // nil while disconnected
	lastErr       error    // why the last session ended; nil if none has
	localFault    bool     // lastErr was not caused by the broker
	since         time.Time
	retryAt       time.Time
	shortSessions int // consecutive connections that the broker accepted and soon closed
}

// MQTT 3.1.1 does not notify a client that another client has connected with its ID. The only symptom is a series of short
// sessions.
const (
	flappingThreshold = 3
	flappingMessage   = "the broker keeps closing new connections: another client uses the same client ID, the broker denies a topic, or it keeps restarting"
)

// countShortSession counts an ended session and reports whether the connection is flapping. A session does not count if a
// poison record may have ended it.
func (c *relayHealth) countShortSession(end sessionResult, onTrial bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case onTrial, !end.connected, end.age > stableSessionAge, !errors.Is(end.err, mqtt.ErrPeerClosed):
		c.shortSessions = 0
	case end.progress, len(end.unackedBranches) == 0:
		c.shortSessions++
	}
	return c.shortSessions >= flappingThreshold
}

// connected records the start of a session.
func (c *relayHealth) connected(s *session) {
	c.publisher.beat()
	c.waitingForAcks.Store(false)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session = s
}

// ended records the end of a session. Progress resets the start of the outage, and so does a session with nothing to ship.
func (c *relayHealth) ended(end sessionResult, localFault bool, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.lastErr == nil || end.progress || end.connected && len(end.unackedBranches) == 0 {
		c.since = now
	}
	c.session, c.lastErr, c.localFault, c.retryAt = nil, end.err, localFault, now.Add(delay)
}

// Health reports the state of the relay. trouble is one line that explains why records are not being shipped, or empty if
// nothing prevents shipping. An unreachable broker is reported as trouble, not as an error.
//
// err is non-nil if Run has not started or has stalled, or if the last session ended because of a local fault, such as a
// lock file that cannot be opened, a full disk or a panic.
//
// Reconnecting alone does not clear trouble: while records are in flight, trouble remains until one is acknowledged.
func (r *Relay) Health() (trouble string, err error) {
	r.health.mu.Lock()
	defer r.health.mu.Unlock()
	s, failed := r.health.session, r.health.lastErr
	idle := r.health.supervisor.age()
	if idle < 0 {
		return "", errors.New("the relay has not started yet")
	}
	if s != nil && !r.health.waitingForAcks.Load() {
		idle = max(idle, r.health.publisher.age())
	}
	if idle > stallTimeout {
		return "", fmt.Errorf("the relay has been stalled for %s", idle.Round(time.Second))
	}
	if r.o.Birth != nil && r.o.Birth.sharedID.Load() {
		return sharedIDMessage, nil
	}
	if r.health.shortSessions >= flappingThreshold && (s == nil || time.Since(s.connectedAt) <= stableSessionAge) {
		return flappingMessage, nil
	}
	if s != nil && (failed == nil || s.acked.Load() || s.inFlightBytes.Load() == 0) {
		return "", nil
	}
	if failed == nil {
		return "not connected yet", nil
	}
	if errors.Is(failed, outbox.ErrLocked) {
		return "another relay ships the records of this database: " + failed.Error(), nil
	}
	cause, _, _ := strings.Cut(failed.Error(), "\n") // omit the stack trace of a panic
	trouble = fmt.Sprintf("nothing shipped since %s: %s", r.health.since.UTC().Format(time.RFC3339), truncate(cause))
	if s != nil {
		return trouble + "; reconnected, no PUBACK received yet", nil
	}
	if r.health.localFault {
		return "", errors.New(trouble)
	}
	return trouble + "; next retry at " + r.health.retryAt.UTC().Format(time.RFC3339), nil
}
