package relay

import (
	"context"
	"fmt"
	"os"
	"time"

	"postrider/internal/retry"
	"postrider/outbox"
)

// goodSession is how long a connection lasts that shows that all is well, also when there was nothing to do: what ends it is
// a first failure.
const goodSession = 5 * time.Second

// lockedMost is the longest pause between two looks at a lock that another relay holds.
const lockedMost = 2 * time.Second

// Run ships until ctx ends, and returns nil. Sessions end and start again inside it. The lock is kept between them, so
// that another relay of this database is refused and names this one; as long as it is, the receiver runs.
func (r *Relay) Run(ctx context.Context) error {
	var lock *outbox.Lock
	stopReceiver := func() {}
	letGo := func() {
		stopReceiver()
		if lock != nil {
			if err := lock.Release(); err != nil {
				r.log.Warn("lock could not be released", "err", err)
			}
		}
		lock, stopReceiver = nil, func() {}
	}
	defer letGo()
	for failures := 0; ctx.Err() == nil; failures++ {
		r.c.turned.set()
		var end ended
		if lock != nil && !lock.Stands() { // somebody removed its file, and another relay may have begun
			letGo()
		}
		if lock == nil {
			if lock, end.err = r.box.Exclude(holder()); lock != nil && r.o.Receiver != nil {
				stopReceiver = r.startReceiver(ctx)
			}
		}
		began := time.Now()
		if lock != nil {
			if err := guard(func() error { end = r.runSession(ctx); return nil })(); err != nil {
				end.err = err
			}
		}
		if ctx.Err() != nil {
			break
		}
		if end.progress || end.connected && time.Since(began) > goodSession {
			failures = 0
		}
		reason, most := reasonOf(end.err), r.o.BackoffMax
		if reason == "locked" { // to look costs nothing, and records wait when its holder has died
			most = min(most, lockedMost)
		}
		pause := retry.Backoff{Min: r.o.BackoffMin, Max: most}.Delay(failures)
		r.c.ended(end, reason == "other" || reason == "panic", pause)
		switch {
		case end.progress:
			r.patience = r.o.AckTimeout
		case reason == "timeout":
			// Perhaps no silent broker but a link on which one large record takes this long.
			r.patience = min(2*r.patience, 2*time.Minute)
		}
		r.m.restarts.WithLabelValues(reason).Inc()
		log := r.log.With("reason", reason, "err", end.err, "next_in", pause.Round(time.Millisecond))
		switch {
		case !r.throttle.Allow(reason):
		case reason == "locked":
			r.log.Info("another relay ships the records of this database; this one waits", "err", end.err)
		case reason == "copy":
			log.Error("nothing is shipped; steps go on")
		case end.connected:
			log.Warn("session ended; records wait in the outbox", "first_in_flight", end.first.String())
		default:
			log.Warn("no session with the broker; records wait in the outbox")
		}
		if r.c.countCut(end, r.probation.trial != nil) && r.throttle.Allow("cuts") {
			r.log.Warn(cutOff)
		}
		if end.fence != 0 {
			err := r.box.Failed(ctx, end.fence, end.inFlight, cut(end.err.Error()), time.Now().Add(pause))
			if err == nil && end.connected {
				err = r.judge(ctx, end)
			}
			if err != nil && ctx.Err() == nil && r.throttle.Allow("record failure") {
				r.log.Warn("failure could not be recorded", "err", err)
			}
		}
		retry.Sleep(ctx, pause)
	}
	return nil
}

// startReceiver runs the receiver until the end of ctx, or until stop is called, which waits for its end.
func (r *Relay) startReceiver(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.o.Receiver.run(ctx)
	}()
	return func() { cancel(); <-done }
}

func holder() string {
	host, err := os.Hostname()
	if err != nil {
		host = "?"
	}
	return fmt.Sprintf("%d@%s", os.Getpid(), host)
}
