package relay

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

// receiverHealth is the state that Receiver.Health reports.
type receiverHealth struct {
	loop retry.Heartbeat

	guard
	running    bool
	subscribed bool
	// missingFilters explains which subscriptions this connection lacks, or returns "".
	missingFilters func() string
	// commitErr is why the current commit is failing, or nil.
	commitErr error
	// lastErr is why the last session ended.
	lastErr error
	// refusal is why the receiver is not allowed to connect, or nil.
	refusal error
	since   time.Time
	retryAt time.Time
}

func (c *receiverHealth) setRunning(on bool) { c.update(func() { c.running = on }) }

func (c *receiverHealth) connected(missingFilters func() string) {
	c.update(func() {
		c.subscribed = true
		c.missingFilters = missingFilters
	})
}

// waiting records why the receiver is not allowed to connect.
func (c *receiverHealth) waiting(refusal error) {
	c.update(func() {
		if c.refusal == nil && c.lastErr == nil {
			c.since = time.Now()
		}
		c.refusal = refusal
	})
}

// committed records the result of a commit.
func (c *receiverHealth) committed(err error) {
	c.update(func() {
		switch {
		case err == nil:
			c.lastErr = nil
		case c.commitErr == nil && !errors.Is(c.lastErr, errStore):
			c.since = time.Now()
		}
		c.commitErr = err
	})
}

// ended records the end of a session. Progress resets the start of the outage.
func (c *receiverHealth) ended(err error, progress bool, delay time.Duration) {
	c.update(func() {
		now := time.Now()
		firstFailure := c.lastErr == nil && c.commitErr == nil
		wasWorking := progress || c.subscribed && !errors.Is(err, errStore)
		if firstFailure || wasWorking {
			c.since = now
		}

		c.subscribed = false
		c.commitErr = nil
		c.lastErr = err
		c.retryAt = now.Add(delay)
	})
}

// starting makes Health report a running receiver, even before run has been called.
func (v *Receiver) starting() {
	v.health.loop.Beat()
	v.health.setRunning(true)
}

// stopped makes Health forget the connection of a receiver whose run has returned.
func (v *Receiver) stopped(cause error) { v.health.ended(cause, false, 0) }

// missingFilters explains which subscriptions a connection lacks. It returns "" once the broker has granted all.
func (v *Receiver) missingFilters(conn *mqtt.Subscriber) string {
	if !v.subscribed.Load() || v.control.pending.Load() {
		return "not subscribed to all topics yet"
	}

	refusal := cmp.Or(v.control.refusal.Load(), new(error))
	if err := cmp.Or(conn.Refused(), *refusal); err != nil {
		return "lost events or commands may not be sent again: " + err.Error()
	}
	return ""
}

// Health reports the state of the receiver. trouble is one line that explains why inputs are not being received, or
// empty if they are. err is non-nil only if the receiver has stalled. An unreachable broker or a database that rejects
// writes is reported as trouble, not as an error, because the inputs wait at the broker.
func (v *Receiver) Health() (trouble string, err error) {
	v.health.mu.Lock()
	defer v.health.mu.Unlock()

	line := func(what string, since time.Time, err error) string {
		cause, _, _ := strings.Cut(err.Error(), "\n") // omit the stack trace of a panic
		return fmt.Sprintf("%s since %s: %s", what, since.UTC().Format(time.RFC3339), truncate(cause))
	}

	switch stalled := v.health.loop.Check("the receiver"); {
	case !v.health.running:
		return "not subscribed: this process does not hold the relay lock", nil
	case stalled != nil:
		return "", stalled
	case v.health.commitErr != nil:
		return line("inputs cannot be stored", v.health.since, v.health.commitErr), nil
	case v.health.subscribed && errors.Is(v.health.lastErr, errStore):
		return line("no input stored", v.health.since, v.health.lastErr), nil
	case v.health.subscribed:
		return v.health.missingFilters(), nil
	case v.health.refusal != nil:
		return line("not subscribed", v.health.since, v.health.refusal), nil
	case v.health.lastErr == nil:
		return "not subscribed yet", nil
	}

	return line("not subscribed", v.health.since, v.health.lastErr) +
		"; next retry at " + v.health.retryAt.UTC().Format(time.RFC3339), nil
}

// reportDown tells the monitor why the receiver is not subscribed.
func (v *Receiver) reportDown(err error) {
	filter := ""
	if refusal, ok := errors.AsType[*mqtt.SubscribeError](err); ok {
		filter = refusal.Filter
	}
	v.monitor.Down(v.connection, err, filter)
}
