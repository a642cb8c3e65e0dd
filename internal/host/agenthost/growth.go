package agenthost

import (
	"cmp"
	"context"
	"time"

	"postrider/agent"
	"postrider/internal/retry"
)

// Without an explicit limit, an Exec has one slot per core, and one more for each process whose steps wait instead of
// computing. More processes would not speed up an agent that is fast or CPU-bound, and would cost memory. The pool grows
// to at most half of the memory of the machine or cgroup.
const (
	maxGrownProcs = 16

	minWait          = 20 * time.Millisecond // shorter steps never count as waiting; also the minimum time between samples
	samplesToConfirm = 2                     // one sample may catch a fast process in a short wait

	// resampleInterval is the time between samples of a process that is known to wait.
	resampleInterval = time.Second
)

// poolSize returns the initial and the maximum number of processes, given the explicit limit or 0.
func poolSize(limit, cores int) (base, maximum int) {
	if limit > 0 {
		return limit, limit
	}
	return cores, max(cores, maxGrownProcs)
}

// usage records how an Exec uses a process. Exec.mu guards it.
type usage struct {
	busy    bool      // a step is in flight
	since   time.Time // when busy last changed; takeIdle exchanges it among idle processes
	asleep  int       // consecutive samples that found a slow step using no CPU
	sampled time.Time
	started bool // the process has loaded its code

	// slow and agent describe the process's step. They are copied from its need.
	slow  bool
	agent string

	lastAgent string // the agent of the last step that was not a check
}

func (u *usage) waits() bool { return u.asleep >= samplesToConfirm }

func (u *usage) needsSample(now time.Time) bool {
	interval := minWait
	if u.waits() {
		interval = resampleInterval
	}
	return u.busy && now.Sub(u.since) >= minWait && now.Sub(u.sampled) >= interval
}

func (u *usage) beginStep(now time.Time) { u.busy, u.since = true, now }

func (u *usage) endStep(now time.Time) {
	if now.Sub(u.since) < minWait {
		u.asleep = 0
	}
	u.busy, u.since, u.lastAgent = false, now, cmp.Or(u.agent, u.lastAgent)
}

// Slots returns the number of concurrent steps that the agent can always take.
func (e *Exec) Slots() int { return e.baseProcs }

// ExtraSlots returns the number of concurrent steps that the agent can take now in addition to Slots. It samples the
// processes, so the pool grows only while the executor calls it.
func (e *Exec) ExtraSlots() int {
	limit := cap(e.slots) - e.baseProcs
	if limit == 0 {
		return 0
	}
	e.sample(time.Now())
	e.mu.Lock()
	defer e.mu.Unlock()
	waiting := 0
	for p := range e.live {
		if p.usage.waits() {
			waiting++
		}
	}
	if e.fitting > 0 {
		limit = min(limit, max(e.fitting-e.baseProcs, 0))
	}
	return min(waiting, limit)
}

// sample checks which of the processes with a slow step in flight are asleep.
func (e *Exec) sample(now time.Time) {
	groups := map[int]*process{}
	e.mu.Lock()
	for p := range e.live {
		if p.usage.needsSample(now) && p.owesReply() {
			groups[p.child.PID] = p
		}
	}
	e.mu.Unlock()
	if len(groups) == 0 {
		return
	}
	active, size := inspectGroups(groups)

	e.mu.Lock()
	defer e.mu.Unlock()
	if size > 0 && e.memory > 0 {
		e.fitting = int(max(1, e.memory/2/size))
	}
	for group, p := range groups {
		if !p.usage.needsSample(now) || !p.owesReply() {
			continue // its step has ended meanwhile
		}
		p.usage.sampled = now
		if p.usage.asleep++; active[group] {
			p.usage.asleep = 0
		}
	}
}

// owesReply reports whether a step waits for the process. On an overloaded machine, a process often sleeps because it
// waits for the node instead, and more processes would add to the load. A check, as of a starting app, does not count.
func (p *process) owesReply() bool {
	if p.child.HasOutput() || p.decoding.Load() { // in the order in which a reply passes
		return false
	}

	c := p.inFlight()
	return c != nil && c.step.Replay != agent.ReplayCheck && retry.Closed(c.wrote)
}

// scheduleShrink arranges a call of shrink, if the pool has grown and none is pending. The caller holds e.mu.
func (e *Exec) scheduleShrink() {
	if e.shrinkTimer == nil && e.isSurplus(0) && !e.isClosing() {
		e.stopping.Add(1)
		e.shrinkTimer = time.AfterFunc(e.o.IdleTimeout-time.Since(e.idle[0].usage.since), e.shrink)
	}
}

// shrink stops the processes beyond baseProcs that have been idle for IdleTimeout.
func (e *Exec) shrink() {
	defer e.stopping.Done()
	var unused []*process
	e.mu.Lock()
	for e.isSurplus(len(unused)) && time.Since(e.idle[0].usage.since) >= e.o.IdleTimeout {
		unused, e.idle = append(unused, e.idle[0]), e.idle[1:]
	}
	e.mu.Unlock()
	e.stop(context.Background(), unused)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.shrinkTimer = nil
	e.scheduleShrink()
}
