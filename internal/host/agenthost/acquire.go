package agenthost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// need describes the request for which a process is acquired. A check has no agent and no run.
type need struct {
	agent string
	run   runKey

	// A slow step gets the last idle process only at the pool's limit; see hasIdle.
	slow bool

	// function means that the step has no input, and so may execute a function of ctx.run.
	function bool

	resident bool // the process becomes the resident one

	// patience is the time after which the step leaves the queue and starts its own process. 0 means the timeout of a
	// start.
	patience time.Duration

	// place is set by acquire. It is nil while the step is not in the queue.
	place *waiter
}

// acquire returns a process for one request. mayForce is that of takeAdmitted.
func (e *Exec) acquire(ctx context.Context, mayForce bool, n need) (*process, error) {
	if e.ofApp {
		n.place = e.joinQueue(n)
		defer e.leaveQueue(n.place)
	}

	for {
		p, err := e.tryAcquire(ctx, mayForce, n)
		var wake <-chan struct{}
		poll := queuePoll
		if full, ok := errors.AsType[noProcessError](err); ok {
			wake, poll = full.released, admitPoll
		} else if errors.Is(err, errQueued) {
			wake = n.place.wake
		} else {
			return p, err
		}

		select {
		case <-wake:
		case <-time.After(poll):
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a free process: %w", context.Cause(ctx))
		}

		// Otherwise imports that hang would time out one after another, and use up the deadlines of the last steps.
		if n.place != nil && time.Since(n.place.since) >= cmp.Or(n.patience, e.startTimeout) {
			e.leaveQueue(n.place)
			n.place = nil
		}
	}
}

// noProcessError means that all processes are busy, and that the pool may not start another.
type noProcessError struct{ released <-chan struct{} }

func (noProcessError) Error() string { return "no process is free" }

func (e *Exec) tryAcquire(ctx context.Context, mayForce bool, n need) (*process, error) {
	switch {
	case e.o.Reload:
		return e.acquireCurrent(ctx, n)
	case e.gate != nil:
		return e.takeAdmitted(mayForce, n)
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isClosing() {
		return nil, errClosed
	}

	version := 0
	if !e.hasIdle(n) { // only a new process needs one
		version = e.watcher.current()
	}
	return e.idleOrNew(version, n)
}

// acquireCurrent returns a process that runs the current code. It first stops the idle processes that run outdated code,
// because they count toward the limit and may hold a port or a device that their successor needs.
func (e *Exec) acquireCurrent(ctx context.Context, n need) (*process, error) {
	e.watcher.mu.Lock()
	defer e.watcher.mu.Unlock()

	version := e.watcher.check()
	for {
		p, outdated, err := e.take(version, n)
		if len(outdated) == 0 {
			return p, err
		}
		e.stop(ctx, outdated)
	}
}

// take returns an idle or new process. If idle processes have another version, it removes and returns those instead.
func (e *Exec) take(version int, n need) (p *process, outdated []*process, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isClosing() {
		return nil, nil, errClosed
	}
	e.idle = slices.DeleteFunc(e.idle, func(p *process) bool {
		if p.version != version {
			outdated = append(outdated, p)
		}
		return p.version != version
	})
	if e.resident != nil && e.resident.version != version && e.takeResident() != nil {
		outdated = append(outdated, e.resident)
	}
	if len(outdated) > 0 {
		return nil, outdated, nil
	}
	if e.mustWait(n) {
		return nil, nil, errQueued
	}

	p, err = e.idleOrNew(version, n)
	return p, nil, err
}

// idleOrNew returns an idle process, or else starts one. The caller holds e.mu.
func (e *Exec) idleOrNew(version int, n need) (p *process, err error) {
	switch {
	case e.hasIdle(n):
		p = e.takeIdle(n.run)
		p.served = p.served || p.child.HasExited() // while it was idle, so no step is to blame
	case (e.resident != nil || n.resident) && e.atLimit(): // the resident process has no slot
		return e.lendResident(n)
	default:
		if p, err = e.start(version); err != nil {
			return nil, err
		}
		if e.queue.waited = 0; n.place != nil && e.canStartInBackground() {
			e.loadInBackground(p)
			return nil, errQueued
		}
	}

	if n.resident {
		e.resident = p
		p.resident.Store(true)
	}
	p.usage.beginStep(time.Now())
	p.usage.slow, p.usage.agent = n.slow, n.agent
	return p, nil
}

// start starts a process. The caller holds e.mu, so that Close cannot miss a process that is still starting.
func (e *Exec) start(version int) (*process, error) {
	p, err := e.startProcess()
	if err != nil {
		return nil, fmt.Errorf("start process: %w", err) // the command may contain a secret
	}

	p.version, p.startedAt = version, time.Now()
	e.live[p] = struct{}{}
	return p, nil
}
