package fold

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"postrider/internal/retry"
)

// heartbeatInterval is the time between the heartbeats of an idle session. It also records one before each batch.
const heartbeatInterval = 20 * time.Second

// healthState is the state of a Subscriber that Health reports.
type healthState struct {
	loop retry.Heartbeat

	mu      sync.Mutex
	up      bool         // subscribed
	refused func() error // reports the subscriptions that the broker refused on this connection
	lastErr error        // why the last session ended
	since   time.Time
	next    time.Time // when the next session starts
}

func (c *healthState) connected(refused func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up, c.refused = true, refused
}

// disconnected records why a session ended. A session that subscribed or made progress starts a new outage.
func (c *healthState) disconnected(err error, progress bool, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if c.lastErr == nil || progress || c.up {
		c.since = now
	}

	c.up, c.lastErr, c.next = false, err, now.Add(delay)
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
		if err := s.health.refused(); err != nil {
			return "missing events may go unnoticed: " + err.Error(), nil
		}
		behind, lacking := s.lag.check(), s.monitor.health()
		if behind != "" && lacking != "" {
			return behind + "; " + lacking, nil
		}
		return behind + lacking, nil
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
