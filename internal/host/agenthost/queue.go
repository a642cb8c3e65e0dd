package agenthost

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"postrider/internal/retry"
)

// Each agent of an app has slots of its own, and after a start or a reconnection they all have steps at once. A process
// costs tens of megabytes and may import for seconds, while most steps take a millisecond. So the requests for an app's
// pool queue for its processes, and the pool grows only if they wait behind processes that are ready:
//
//	there is only one           a second starts at once, so that it is ready when a step is slow
//	all have slow steps         as many start as there are such steps
//	the queue is seldom empty   one more starts, up to one per core and one for each process that waits
//
// A raw agent has no queue, because its slots already limit it to one process per core.
const (
	slowStep = 100 * time.Millisecond

	// longQueue is the total time with waiting requests after which the pool may grow. A pause of slowStep resets that
	// time.
	longQueue = 500 * time.Millisecond

	queuePoll = slowStep / 4

	// maxOvertaken is how long a request lets later ones go first.
	maxOvertaken = 10 * time.Second
)

// queue has the requests that wait for a process. Exec.mu guards it.
type queue struct {
	waiting []*waiter     // oldest first
	waited  time.Duration // for how long the queue has had requests since the last start or pause
	updated time.Time     // when waited was last updated

	wasSlow  map[string]bool // whether each agent's last step was slow
	loadTime time.Duration   // the load time of the last process that has answered a probe; 0: unknown

	// startFailed means that a start in the background has failed. The next start then belongs to a step, which reports
	// its error.
	startFailed bool
}

// waiter is a request's place in the queue.
type waiter struct {
	need
	since time.Time
	wake  retry.Wake
}

// errQueued means that a request must wait for its turn.
var errQueued = errors.New("the request waits for a process")

func (e *Exec) joinQueue(n need) *waiter {
	e.mu.Lock()
	defer e.mu.Unlock()

	w := &waiter{need: n, since: time.Now(), wake: retry.NewWake()}
	w.place = w
	e.queue.update(w.since)
	e.queue.waiting = append(e.queue.waiting, w)
	return w
}

func (e *Exec) leaveQueue(w *waiter) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.queue.update(time.Now())
	e.queue.waiting = slices.DeleteFunc(e.queue.waiting, func(other *waiter) bool { return other == w })
	e.wakeQueue()
}

func (q *queue) update(now time.Time) {
	if elapsed := now.Sub(q.updated); len(q.waiting) > 0 {
		q.waited += elapsed
	} else if elapsed >= slowStep {
		q.waited = 0
	}
	q.updated = now
}

func (q *queue) noteRelease(u *usage) {
	if u.busy && u.started && u.agent != "" {
		q.wasSlow[u.agent] = time.Since(u.since) >= slowStep
	}
}

// wakeQueue wakes the request that gets an idle process, or else the oldest, which may start one. The caller holds e.mu.
func (e *Exec) wakeQueue() {
	if next := e.nextInQueue(); next != nil {
		next.wake.Signal()
	} else if len(e.queue.waiting) > 0 {
		e.queue.waiting[0].wake.Signal()
	}
}

// nextInQueue returns the request that gets an idle process, or nil. The caller holds e.mu.
func (e *Exec) nextInQueue() *waiter {
	if len(e.idle) == 0 {
		return nil
	}
	return e.choose(e.hasIdle, !e.idle[len(e.idle)-1].served)
}

// choose returns the eligible request whose turn it is, or nil. An agent goes first if it has no step in flight and its
// last one was quick, so that a lamp does not wait for another agent's backlog.
//
// A new process takes the newest such request. If many agents have just become slow, a lamp would otherwise wait until
// each of them has got a process. The caller holds e.mu.
func (e *Exec) choose(eligible func(need) bool, forNewProcess bool) *waiter {
	var oldest, preferred *waiter
	for _, w := range e.queue.waiting {
		if !eligible(w.need) {
			continue
		}
		if oldest == nil && time.Since(w.since) >= maxOvertaken {
			return w
		}
		oldest = cmp.Or(oldest, w)

		inFlight := func(p *process) bool { return p.usage.busy && p.usage.agent == w.agent }
		if e.queue.wasSlow[w.agent] || e.hasProcess(inFlight) {
			continue
		}
		if preferred = w; !forNewProcess {
			break
		}
	}
	return cmp.Or(preferred, oldest)
}

// mustWait reports whether a request may neither take an idle process nor start one. The caller holds e.mu.
func (e *Exec) mustWait(n need) bool {
	switch {
	case n.place == nil:
		return false
	case e.hasIdle(n):
		return e.nextInQueue() != n.place
	case !e.shouldGrow(n.slow):
		return true
	case n.slow || e.probe() != "" || e.atLimit():
		return false
	}

	// Without a probe, a process takes the step that has started it, so the choice is made now.
	return e.choose(func(other need) bool { return !other.slow }, true) != n.place
}

// shouldGrow applies the table above to a request for which no process is idle. The caller holds e.mu.
func (e *Exec) shouldGrow(forFunction bool) bool {
	now, q := time.Now(), &e.queue
	c := e.countBusy(now, forFunction)
	if q.update(now); c.loading > 0 {
		q.waited = 0
	}

	switch {
	case c.loading > 0:
		return c.slow == c.ready && c.loading < min(c.slow, len(q.waiting)) && !e.atLimit()
	case c.slow == c.ready: // or there is nothing to wait for
		return true
	case e.atLimit():
		return e.resident != nil // see lendResident
	case e.serving(e.resident) == 1 && e.canStartInBackground():
		return true
	}
	return q.waited >= longQueue && c.ready < e.baseProcs+c.asleep
}

// busyCounts describes the processes that a request waits for.
type busyCounts struct {
	loading, ready int

	// slow and asleep count subsets of the ready processes; see slowStep and usage.waits.
	slow, asleep int
}

// countBusy leaves out the processes that have a function of ctx.run, unless the request is for one too.
func (e *Exec) countBusy(now time.Time, forFunction bool) (c busyCounts) {
	for p := range e.live {
		u := &p.usage
		if !u.busy || u.slow && !forFunction || p == e.resident || p.outdated {
			continue
		}
		if e.isLoading(p) {
			if !e.isOverdue(p) || e.atLimit() {
				c.loading++
			}
			u.since = now // its step has not begun
			continue
		}

		c.ready++
		if now.Sub(u.since) >= slowStep {
			c.slow++
		}
		if u.waits() {
			c.asleep++
		}
	}
	return c
}

// isLoading reports whether a process has yet to answer its probe or, if it gets none, to read its first request.
func (e *Exec) isLoading(p *process) bool {
	return !p.usage.started && (e.probe() != "" || !p.wroteRequest.Load() || p.child.HasInput())
}

// isOverdue reports whether a process seems to hang in its imports, which another has completed.
func (e *Exec) isOverdue(p *process) bool {
	limit := cmp.Or(3*e.queue.loadTime, startLimit) + time.Second
	return p.usage.busy && time.Since(p.startedAt) > limit && e.isLoading(p) && e.hasProcess(isReady)
}

func isReady(p *process) bool { return p.usage.started && !p.outdated && !p.child.HasExited() }

// canStartInBackground reports whether a new process can load its code without a step. The step that has caused the
// start then takes whichever process is free first. It must not cause one failing start after another. The caller
// holds e.mu.
func (e *Exec) canStartInBackground() bool {
	return e.probe() != "" && !e.queue.startFailed && e.hasProcess(isReady) && !e.hasProcess(e.isOverdue)
}

// loadInBackground makes a new process idle once it has loaded its code. The caller holds e.mu.
func (e *Exec) loadInBackground(p *process) {
	p.usage.beginStep(time.Now())
	e.stopping.Go(func() {
		fault := e.confirm(context.Background(), p, false).fault // it has a timeout, and Close ends the process
		if fault != nil && !errors.Is(fault, errRetired) && !e.isClosing() {
			e.log.Warn("an additional agent process cannot start", "err", fault)
			e.mu.Lock()
			e.queue.startFailed = true
			e.mu.Unlock()
		}
		e.release(p, fault == nil)
	})
}
