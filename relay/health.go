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
type heartbeat struct{ last atomic.Int64 } // nanoseconds since processStart; 0: never

var processStart = time.Now()

func (s *heartbeat) beat() { s.last.Store(int64(time.Since(processStart))) }

// age returns the time since the last beat, or a negative value if there was none.
func (s *heartbeat) age() time.Duration {
	at := s.last.Load()
	if at == 0 {
		return -1
	}
	return time.Since(processStart) - time.Duration(at)
}

// relayHealth is the state that Relay.Health reports.
type relayHealth struct {
	supervisor     heartbeat   // of Run, or of ackLoop during a session
	publisher      heartbeat   // of publishLoop
	waitingForAcks atomic.Bool // publishLoop is waiting for PUBACKs, which is not a stall

	mu            sync.Mutex
	session       *session // nil: none is connected
	lastErr       error    // why the last session ended; nil if none has
	localFault    bool     // lastErr was not caused by the broker
	since         time.Time
	retryAt       time.Time
	shortSessions int // consecutive connections that the broker accepted and soon closed
}

// MQTT 3.1.1 does not tell a client that another one took its ID. The only symptom is a series of short sessions.
const (
	flappingThreshold = 3
	flappingMessage   = "the broker closes each connection soon after taking it: it has another client with this client id, or keeps restarting"
)

// countShortSession counts an ended session and reports whether the connection is flapping. Sessions that a record may
// have ended do not count.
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

// Health says in one line what keeps records from being shipped, "" if nothing does, and fails when Run itself does not
// go on, or when a session ended for a reason of its own: a lock file that may not be opened, a full disk, a panic. A
// broker that is away is trouble and no failure. It counts what sessions achieve: a connection on which no PUBACK
// comes for what is in flight does not end the trouble that was before it.
func (r *Relay) Health() (trouble string, err error) {
	r.health.mu.Lock()
	defer r.health.mu.Unlock()
	s, failed := r.health.session, r.health.lastErr
	idle := r.health.supervisor.age()
	if idle < 0 {
		return "", errors.New("the relay did not start yet")
	}
	if s != nil && !r.health.waitingForAcks.Load() {
		idle = max(idle, r.health.publisher.age())
	}
	if idle > stallTimeout {
		return "", fmt.Errorf("the relay did nothing for %s", idle.Round(time.Second))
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
	cause, _, _ := strings.Cut(failed.Error(), "\n") // a panic has its stack behind it
	trouble = fmt.Sprintf("nothing is shipped since %s: %s", r.health.since.UTC().Format(time.RFC3339), truncate(cause))
	if s != nil {
		return trouble + "; connected again, no PUBACK came yet", nil
	}
	if r.health.localFault {
		return "", errors.New(trouble)
	}
	return trouble + "; next try " + r.health.retryAt.UTC().Format(time.RFC3339), nil
}
