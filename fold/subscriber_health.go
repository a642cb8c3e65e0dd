package fold

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

// heartbeatInterval is the time between the heartbeats of an idle session. It also records one before each batch.
const heartbeatInterval = 20 * time.Second

// healthState is the state of a Subscriber that Health reports.
type healthState struct {
	loop retry.Heartbeat

	mu             sync.Mutex
	up             bool          // the subscriber is connected to the broker
	missingFilters func() string // explains which subscriptions this connection lacks; empty if none
	lastErr        error         // why the last session ended
	since          time.Time
	next           time.Time // when the next session starts
}

func (c *healthState) connected(missingFilters func() string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up = true
	c.missingFilters = missingFilters
}

// missingFilters explains which subscriptions a connection lacks. It returns "" once the broker has granted all.
func missingFilters(conn *mqtt.Subscriber) string {
	if !conn.Answered() {
		return "not subscribed to all topics yet"
	}
	if err := conn.Refused(); err != nil {
		return "missing events may go unnoticed: " + err.Error()
	}
	return ""
}

// disconnected records why a session ended. A session that subscribed or made progress starts a new outage.
func (c *healthState) disconnected(err error, progress bool, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if c.lastErr == nil || progress || c.up {
		c.since = now
	}

	c.up = false
	c.lastErr = err
	c.next = now.Add(delay)
}

// Health reports the state of the subscriber. trouble is a one-line reason why no events can arrive, why the fold may
// lack some or that it keeps falling behind, and is otherwise empty. err is non-nil if Run has not been called or has
// stalled. An unreachable broker is reported as trouble, not as an error.
func (s *Subscriber) Health() (trouble string, err error) {
	if err := s.health.loop.Check("the fold"); err != nil {
		return "", err
	}

	s.health.mu.Lock()
	defer s.health.mu.Unlock()

	switch {
	case s.health.up:
		reasons := []string{s.health.missingFilters(), s.lag.check(), s.monitor.health()}
		return strings.Join(slices.DeleteFunc(reasons, func(r string) bool { return r == "" }), "; "), nil
	case s.health.lastErr == nil:
		return "not subscribed yet", nil
	}

	reason, _, _ := strings.Cut(s.health.lastErr.Error(), "\n") // omit the stack trace of a panic
	return fmt.Sprintf("not subscribed since %s: %s; next retry at %s",
		s.health.since.UTC().Format(time.RFC3339), reason, s.health.next.UTC().Format(time.RFC3339)), nil
}

// CheckProgress returns an error if Run has not been called, or if it or a commit has stalled for a minute. It ignores
// failures that the subscriber retries, such as a full disk.
func (s *Subscriber) CheckProgress() error {
	return cmp.Or(s.health.loop.Check("the fold"), s.fold.store.CheckProgress())
}
