package executor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/retry"
)

const (
	maxOutageDelay = 5 * time.Minute // limit of OutageError.RetryAfter

	// probeTimeout is how long a probe must go without an outage error to end the outage. Otherwise one slow step would
	// block all other runs after the service is back. It exceeds the time that an HTTP agent may take to connect.
	probeTimeout = 12 * time.Second

	// outageExpiry is how long an outage is remembered if no run is left to probe it.
	outageExpiry = time.Minute
)

var outageBackoff = retry.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}

// outage blocks the runs of an agent that has returned an *agent.OutageError. They stay in the queue, untouched, while
// one worker at a time probes the agent with a real step. A failed probe moves its run to the end of the queue, so that
// one input cannot keep the outage going.
type outage struct {
	mu       sync.Mutex
	reason   string    // the latest error; empty if there is no outage
	since    time.Time // start of the outage
	failures int       // failed probes
	retryAt  time.Time // no probe starts before this time
	probe    *worker   // nil: no probe is in flight
	probeAt  time.Time // when the probe started
	// logged means that the outage is in the log, so its end must be logged too.
	logged bool
}

// current returns the reason of the outage, or "" if there is none.
func (o *outage) current() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire()
	return o.reason
}

// expire ends an outage that no recent probe has confirmed. The caller holds o.mu.
func (o *outage) expire() {
	if o.reason == "" {
		return
	}

	probeSurvived := o.probe != nil && time.Since(o.probeAt) > probeTimeout
	unprobed := o.probe == nil && time.Since(o.retryAt) > outageExpiry
	if probeSurvived || unprobed {
		o.reason = ""
		o.probe = nil
	}
}

// admit reports whether a worker may start. During an outage, an admitted worker is the probe.
func (o *outage) admit(w *worker) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.expire()
	if o.reason == "" {
		return true
	}
	if o.probe != nil || time.Now().Before(o.retryAt) {
		return false
	}

	o.probe = w
	o.probeAt = time.Now()
	return true
}

// leave records that a worker has finished, which it may do without invoking the agent.
func (o *outage) leave(w *worker) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.probe == w {
		o.probe = nil
	}
}

// fail records an outage error and returns the delay until the next probe. Steps that were already in flight when the
// outage started do not lengthen the backoff. mayLog decides whether the failure is logged.
func (o *outage) fail(w *worker, err *agent.OutageError, mayLog bool) time.Duration {
	reason := record.Truncate(err.Error(), 1024)

	o.mu.Lock()
	defer o.mu.Unlock()

	now := time.Now()
	delay := min(err.RetryAfter, maxOutageDelay)
	switch {
	case o.reason == "":
		o.since = now
		o.failures = 0
		delay = max(delay, outageBackoff.Limit(0))
	case o.probe == w:
		o.probe = nil
		o.failures++
		delay = max(delay, outageBackoff.Limit(o.failures))
	}

	delay = max(delay, o.retryAt.Sub(now), 0)
	o.reason = reason
	o.retryAt = now.Add(delay)
	o.logged = o.logged || mayLog
	return delay
}

// pass records that a step had another result than an outage error. If it was the probe, the outage ends. pass reports
// whether to log that end, and how long the outage lasted.
func (o *outage) pass(w *worker) (log bool, took time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.probe == w {
		o.reason = ""
		o.probe = nil
	}

	if o.reason != "" || !o.logged {
		return false, 0
	}
	o.logged = false
	return true, time.Since(o.since)
}

// observeOutage updates the agent's outage with the result of an invocation. For an outage error it returns the delay
// until the run's next attempt.
func (e *Executor) observeOutage(
	ctx context.Context, c *claim, w *worker, stepErr error,
) (delay time.Duration, isOutage bool) {
	if ctx.Err() != nil {
		return 0, false // a cancelled step says nothing about the agent
	}

	err, isOutage := errors.AsType[*agent.OutageError](stepErr)
	if !isOutage || err == nil {
		if log, took := w.pool.outage.pass(w); log {
			e.log.Info("agent is available again", "agent", c.agent, "took", took)
		}
		return 0, false
	}

	log := e.throttle.Allow("outage of " + c.agent)
	if log {
		e.log.Warn("agent is unavailable; its runs wait without using attempts", "agent", c.agent, "err", stepErr)
	}
	return w.pool.outage.fail(w, err, log), true
}

// Outages describes the agents whose runs are held by an [agent.OutageError]. It returns "" if there are none.
func (e *Executor) Outages() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(e.pools)) {
		if reason := e.pools[name].outage.current(); reason != "" {
			all = append(all, "agent "+name+": "+reason)
		}
	}
	return strings.Join(all, "; ")
}

// Outage returns the error that holds the runs of a hosted agent, or "" if there is none.
func (e *Executor) Outage(name string) string {
	if p := e.pools[name]; p != nil {
		return p.outage.current()
	}
	return ""
}
