package relay

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/outbox"
)

// relayHealth is the state that Relay.Health reports.
type relayHealth struct {
	// Run updates the supervisor's heartbeat, and so does ackLoop during a session. publishLoop updates the publisher's.
	supervisor retry.Heartbeat
	publisher  retry.Heartbeat
	// waitingForAcks is true while publishLoop waits for PUBACKs, which is not a stall.
	waitingForAcks atomic.Bool

	mu sync.Mutex
	// session is nil while the relay is disconnected.
	session *session
	// lastErr is why the last session ended, or nil if none has. localFault is true if the broker did not cause that.
	lastErr    error
	localFault bool
	// since is when the outage began, and retryAt when the next session starts.
	since   time.Time
	retryAt time.Time
	// shortSessions counts the consecutive connections that the broker accepted and soon closed.
	shortSessions int
}

// MQTT 3.1.1 does not notify a client that another client has connected with its ID. The only symptom is a series of
// short sessions.
const (
	flappingThreshold = 3
	flappingMessage   = "the broker keeps closing new connections: " +
		"another client uses the same client ID, the broker denies a topic, or it keeps restarting"
)

// countShortSession counts an ended session and reports whether the connection is flapping. A session does not count if
// a poison record or a dropped batch may have ended it.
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
	c.publisher.Beat()
	c.waitingForAcks.Store(false)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session = s
}

// ended records the end of a session. Progress resets the start of the outage, and so does a session with nothing to
// ship.
func (c *relayHealth) ended(end sessionResult, localFault bool, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	worked := end.progress || end.connected && len(end.unackedBranches) == 0
	if c.lastErr == nil || worked {
		c.since = now
	}

	c.session = nil
	c.lastErr = end.err
	c.localFault = localFault
	c.retryAt = now.Add(delay)
}

// checkProgress requires c.mu.
func (c *relayHealth) checkProgress() error {
	if err := c.supervisor.Check("the relay"); err != nil {
		return err
	}
	if c.session == nil || c.waitingForAcks.Load() {
		return nil
	}
	return c.publisher.Check("the relay")
}

// CheckProgress returns an error if Run has not started, or if the relay or its receiver has stalled for a minute.
// Unlike Health, it ignores failures that the relay retries, such as a full disk.
func (r *Relay) CheckProgress() error {
	r.health.mu.Lock()
	err := r.health.checkProgress()
	r.health.mu.Unlock()
	if err != nil {
		return err
	}
	if r.o.Receiver == nil || r.o.BrokerOff {
		return nil
	}

	_, err = r.o.Receiver.Health()
	return err
}

// Health reports the state of the relay. trouble is one line that explains why records are not being shipped, or empty
// if nothing prevents shipping. An unreachable broker is reported as trouble, not as an error.
//
// err is non-nil if Run has not started or has stalled, or if the last session ended because of a local fault, such as
// a lock file that cannot be opened, a full disk or a panic.
//
// Reconnecting alone does not clear trouble: while records are in flight, trouble remains until one is acknowledged.
func (r *Relay) Health() (trouble string, err error) {
	r.health.mu.Lock()
	defer r.health.mu.Unlock()

	s, failed := r.health.session, r.health.lastErr
	if err := r.health.checkProgress(); err != nil {
		return "", err
	}

	if r.o.Birth.sharesClientID() {
		return sharedIDMessage, nil
	}
	stable := s != nil && time.Since(s.connectedAt) > stableSessionAge
	if r.health.shortSessions >= flappingThreshold && !stable {
		return flappingMessage, nil
	}

	if s != nil {
		awaitsFirstAck := !s.acked.Load() && s.inFlightBytes.Load() != 0
		if failed == nil || !awaitsFirstAck {
			return "", nil
		}
	}
	if failed == nil && r.o.BrokerOff {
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
