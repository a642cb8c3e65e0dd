package relay

import (
	"context"
	"fmt"
	"os"
	"time"

	"postrider/internal/retry"
	"postrider/outbox"
)

// maxLockRetryDelay is the longest delay between attempts to take a lock that another relay holds.
const maxLockRetryDelay = 2 * time.Second

// Run ships records until ctx is done, and then returns nil. It restarts failed sessions with backoff.
//
// Run first acquires the relay lock, and waits if another relay holds it. It keeps the lock between sessions, so that a
// second relay of this database stays locked out and can report which process holds the lock. The receiver and the
// Device work for as long as the lock is held.
func (r *Relay) Run(ctx context.Context) error {
	locked := relayLock{r: r}
	defer locked.release()

	if r.o.Batch > 0 {
		r.log.Info("events wait for their batches, and count as pending until then", "max_wait", r.o.Batch)
	}
	r.supervise(ctx, func() error { return locked.acquire(ctx) })
	if r.o.Batch > 0 && locked.lock != nil {
		r.warnOfPending(ctx)
	}
	return nil
}

// relayLock is the relay lock, with the parts that work only while it is held.
type relayLock struct {
	r     *Relay
	lock  *outbox.Lock
	stops []func() // empty until the parts have started
}

// acquire takes the lock and starts the parts, unless that is already done.
func (l *relayLock) acquire(ctx context.Context) (err error) {
	r := l.r
	if l.lock != nil && !l.lock.Stands() { // the lock file was removed, so another relay may have started
		l.release()
	}
	if l.lock == nil {
		l.lock, err = r.box.Exclude(processID())
		if err != nil {
			return err
		}
	}
	if len(l.stops) > 0 {
		return nil
	}

	r.cursor = outbox.Cursor{} // another process may have moved messages while the lock was free
	if err := r.routeMessages(ctx); err != nil {
		return err
	}
	if err := r.o.Birth.start(ctx, r.o.BrokerOff); err != nil {
		return err
	}

	stopMonitor := r.o.Monitor.Start(ctx)
	l.stops = append(l.stops, r.o.Birth.stopStandby, r.device.start(ctx))
	if r.o.Receiver != nil && !r.o.BrokerOff {
		l.stops = append(l.stops, startLoop(ctx, r.o.Receiver.run))
	}
	if r.status != nil {
		l.stops = append(l.stops, startLoop(ctx, r.status.run))
	}
	l.stops = append(l.stops, stopMonitor)
	return nil
}

func (l *relayLock) release() {
	for _, stop := range l.stops {
		stop()
	}
	if l.lock != nil {
		if err := l.lock.Release(); err != nil {
			l.r.log.Warn("lock could not be released", "err", err)
		}
	}
	l.lock = nil
	l.stops = nil
}

// supervise runs one session after another until ctx is done. An error of prepare takes the place of a session.
func (r *Relay) supervise(ctx context.Context, prepare func() error) {
	r.cursor = outbox.Cursor{}
	session := func(ctx context.Context, end *sessionResult) error {
		if err := prepare(); err != nil {
			return err
		}
		if r.o.BrokerOff {
			*end = r.settle(ctx)
		} else {
			*end = r.runSession(ctx)
		}
		return end.err
	}

	reconnect(ctx, &r.health.supervisor, session, func(end sessionResult, failures int) time.Duration {
		if end.connected { // the receiver probably shares the failed link
			r.o.Receiver.ping()
		}

		delay := r.prepareRestart(ctx, end, failures)
		err := r.storeFailure(ctx, end, delay)
		if err != nil && ctx.Err() == nil && r.throttle.Allow("record failure") {
			r.log.Warn("session failure could not be recorded", "err", err)
		}
		return delay
	})
}

// prepareRestart reports the end of a session, adapts the PUBACK timeout, and returns the delay until the next session.
func (r *Relay) prepareRestart(ctx context.Context, end sessionResult, failures int) time.Duration {
	reason := restartReason(end.err)
	limit := r.o.BackoffMax
	switch reason {
	case "locked": // polling the lock is cheap, and records are waiting if its holder has died
		limit = min(limit, maxLockRetryDelay)
	case "name_in_use": // the other database may go offline at any time
		limit = min(limit, nameInUseInterval)
	}
	delay := r.o.Receiver.limitDelay(end, retry.Backoff{Min: r.o.BackoffMin, Max: limit}.Delay(failures))

	switch {
	case end.progress:
		r.ackTimeout = r.o.AckTimeout
	case reason == "timeout":
		// On a slow link, a single large record may take longer than the current timeout.
		r.ackTimeout = min(2*r.ackTimeout, 2*time.Minute)
	}

	r.reportRestart(ctx, end, reason, delay)
	return delay
}

// reportRestart records the end of a session in the health state, the metrics and the log.
func (r *Relay) reportRestart(ctx context.Context, end sessionResult, reason string, delay time.Duration) {
	localFault := reason == "other" || reason == "panic"
	r.health.ended(end, localFault, delay)
	r.o.Monitor.Down(r.connection, end.err, "")
	r.metrics.restarts.WithLabelValues(reason).Inc()

	log := r.log.With("reason", reason, "err", end.err, "next_in", delay.Round(time.Millisecond))
	switch {
	case !r.throttle.Allow(reason):
	case reason == "locked":
		r.log.Info("another relay holds the lock on this database; waiting", "err", end.err)
	case reason == "copy", reason == "name_in_use":
		log.Error("shipping is blocked; steps continue")
	case r.o.BrokerOff:
		log.Log(ctx, end.logLevel(), "cannot mark records as shipped; will retry")
	case end.connected:
		log.Log(ctx, end.logLevel(), "session ended; records wait in the outbox",
			"first_in_flight", end.firstUnacked.String())
	default:
		log.Log(ctx, end.logLevel(), "cannot start a session with the broker; records wait in the outbox")
	}

	onTrial := r.probation.trial != nil || end.firstUnacked != nil && end.firstUnacked.unproven
	if r.health.countShortSession(end, onTrial) && r.throttle.Allow("flapping") {
		r.log.Warn(flappingMessage)
	}
}

// storeFailure writes a session's error and the time of the retry to the outbox, if the session had a lease.
func (r *Relay) storeFailure(ctx context.Context, end sessionResult, delay time.Duration) error {
	if end.fence == 0 {
		return nil
	}

	err := r.box.Failed(ctx, end.fence, end.unackedBranches, truncate(end.err.Error()), time.Now().Add(delay))
	if err != nil {
		return err
	}
	if !end.connected {
		return nil
	}
	return r.classifyFailure(ctx, end)
}

// processID returns "pid@host", which identifies this process as the holder of the lock and the lease.
func processID() string {
	host, err := os.Hostname()
	if err != nil {
		host = "?"
	}
	return fmt.Sprintf("%d@%s", os.Getpid(), host)
}

// routeMessages assigns the pending messages to the relay that will send them. The caller has just taken the lock.
func (r *Relay) routeMessages(ctx context.Context) error {
	r.health.supervisor.Suspend() // the time grows with the backlog
	defer r.health.supervisor.Beat()

	d := r.device
	changed, err := r.box.Route(ctx, outbox.Routing{DeviceBroker: d != nil, SameBroker: d != nil && d.sameBroker})
	if err != nil {
		return err
	}
	if !changed {
		return nil
	}

	r.log.Info("pending messages now follow the configured brokers", "device_broker", d != nil)
	if r.o.Receiver != nil {
		return r.o.Receiver.warnOfAbandonedSessions(ctx)
	}
	return nil
}
