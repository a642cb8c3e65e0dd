package fold

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// heartbeatTimeout is how long Run may go without a heartbeat. Its reconnect delay is at most half a minute by default,
// and a session records a heartbeat once a second.
const heartbeatTimeout = time.Minute

// healthState is the state of a Subscriber that Health reports.
type healthState struct {
	lastHeartbeat atomic.Pointer[time.Time] // nil: Run was not called

	mu      sync.Mutex
	up      bool  // subscribed
	lastErr error // why the last session ended
	since   time.Time
	next    time.Time // when the next one begins
}

func (c *healthState) heartbeat() {
	now := time.Now()
	c.lastHeartbeat.Store(&now)
}

func (c *healthState) connected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up = true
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

// Health says in one line why nothing can arrive, "" if it can, and fails when Run itself does not go on. A broker that is
// away is trouble and no failure.
func (s *Subscriber) Health() (trouble string, err error) {
	at := s.health.lastHeartbeat.Load()
	if at == nil {
		return "", errors.New("the fold did not subscribe yet")
	}
	if age := time.Since(*at); age > heartbeatTimeout {
		return "", fmt.Errorf("the fold did nothing for %s", age.Round(time.Second))
	}
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	switch {
	case s.health.up:
		return "", nil
	case s.health.lastErr == nil:
		return "not subscribed yet", nil
	}
	reason, _, _ := strings.Cut(s.health.lastErr.Error(), "\n") // a panic has its stack behind it
	return fmt.Sprintf("not subscribed since %s: %s; next try %s", s.health.since.UTC().Format(time.RFC3339), reason, s.health.next.UTC().Format(time.RFC3339)), nil
}

// Check fails when the path no longer leads to the database that was opened: what is written goes nowhere then.
func (f *Fold) Check() error { return f.store.Check() }

// Health fails when the database cannot be read or its writer hangs.
func (f *Fold) Health(ctx context.Context) error { return f.store.Health(ctx) }
