package relay

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// inboundCondition is how a Receiver is doing, for Health.
type inboundCondition struct {
	turned stamp

	mu      sync.Mutex
	running bool
	up      bool  // subscribed
	refused error // why the commit in hand fails; nil: it does not
	failed  error // why the last session ended
	since   time.Time
	next    time.Time // when the next one begins
}

func (c *inboundCondition) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *inboundCondition) run(on bool) { c.set(func() { c.running = on }) }

func (c *inboundCondition) connected() { c.set(func() { c.up = true }) }

// stored notes that a commit failed, or succeeded.
func (c *inboundCondition) stored(err error) {
	c.set(func() {
		switch {
		case err == nil:
			c.failed = nil
		case c.refused == nil && !errors.Is(c.failed, errStore):
			c.since = time.Now()
		}
		c.refused = err
	})
}

// ended notes that a session is over, and why. Progress forgets the failures before.
func (c *inboundCondition) ended(err error, progress bool, pause time.Duration) {
	c.set(func() {
		now := time.Now()
		if c.failed == nil && c.refused == nil || progress || c.up && !errors.Is(err, errStore) {
			c.since = now
		}
		c.up, c.refused, c.failed, c.next = false, nil, err, now.Add(pause)
	})
}

// Health says in one line why inputs do not come in, "" if they do, and fails when the receiver itself does not go on. A
// broker that is away and a database that takes nothing are trouble and no failure: the inputs wait at the broker.
func (v *Receiver) Health() (trouble string, err error) {
	v.c.mu.Lock()
	defer v.c.mu.Unlock()
	line := func(what string, since time.Time, err error) string {
		why, _, _ := strings.Cut(err.Error(), "\n") // a panic has its stack behind it
		return fmt.Sprintf("%s since %s: %s", what, since.UTC().Format(time.RFC3339), cut(why))
	}
	switch still := v.c.turned.age(); {
	case !v.c.running:
		return "not subscribed: this process does not hold the lock of the relay", nil
	case still > stuckAfter:
		return "", fmt.Errorf("the receiver did nothing for %s", still.Round(time.Second))
	case v.c.refused != nil:
		return line("inputs cannot be stored", v.c.since, v.c.refused), nil
	case v.c.up && errors.Is(v.c.failed, errStore):
		return line("no input was stored", v.c.since, v.c.failed), nil
	case v.c.up:
		return "", nil
	case v.c.failed == nil:
		return "not subscribed yet", nil
	}
	return line("not subscribed", v.c.since, v.c.failed) + "; next try " + v.c.next.UTC().Format(time.RFC3339), nil
}
