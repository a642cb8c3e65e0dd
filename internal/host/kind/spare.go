package kind

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"postrider/agent"
)

// A workflow's step without an input may execute a function of ctx.run, such as a model request that takes minutes. A free
// slot is not enough for the app's other agents then, because a program that imports an agent framework needs seconds to
// start. So a workflow with such steps leaves them a process that has already started: the spare one.

const (
	maxSpareWait = time.Second            // for another step that has the spare process
	slowStart    = 500 * time.Millisecond // of a process, with its first step
)

// spare has the state of that rule. Its zero value turns it off.
type spare struct {
	needed    func() bool    // the app has several agents
	limit     int            // of the steps without input of one agent
	slots     sync.Map       // by agent, a channel with one token per such step
	turn      chan struct{}  // holds a token while a step uses the spare process
	functions map[string]int // the steps without input that are in flight, by agent; guarded by Exec.mu
	used      bool           // there has been such a step; likewise
	startTime time.Duration  // the shortest of a process, with its first step; likewise
	version   int            // of the code that startTime describes
}

func (e *Exec) keepSpare(needed func() bool) {
	slots := cap(e.slots)
	if e.reserved == nil {
		slots--
	}
	if slots > 0 {
		e.spare = spare{
			needed: needed, limit: slots, turn: make(chan struct{}, 1), functions: map[string]int{},
		}
	}
}

// awaitSpareRule admits a step, and reports whether it must leave the spare process alone. The caller must call done after
// the step, and notices if ctx has ended.
func (e *Exec) awaitSpareRule(ctx context.Context, s *agent.Step) (slow bool, done func()) {
	if e.spare.needed == nil {
		return false, func() {}
	}

	if s.Input == nil && s.Replay == "" && e.spare.needed() {
		e.countFunction(s.Agent, 1)
		slots, _ := e.spare.slots.LoadOrStore(s.Agent, make(chan struct{}, e.spare.limit))
		release := e.awaitToken(ctx, slots.(chan struct{}), nil)
		e.awaitRelease(ctx, startLimit, func() bool { // the last started process has no replacement yet
			return e.atLimit() && e.hasProcess(func(p *process) bool { return p.usage.busy && !p.usage.started && !p.usage.slow })
		})
		return true, func() {
			release()
			e.countFunction(s.Agent, -1)
		}
	}

	e.mu.Lock()
	slow = e.spare.functions[s.Agent] > 0
	costly := e.spare.startTime > slowStart
	contended := len(e.spare.functions) > 0 && len(e.idle) <= 1
	e.mu.Unlock()

	if done = func() {}; !slow && costly && e.spare.needed() {
		if contended {
			done = e.awaitToken(ctx, e.spare.turn, time.After(maxSpareWait))
		}
		e.awaitRelease(ctx, maxSpareWait, func() bool { return len(e.idle) == 0 && e.releasesSoon(s.Agent) })
	}
	return slow, done
}

// awaitRelease waits for at most limit while a condition holds. It calls that with e.mu held.
func (e *Exec) awaitRelease(ctx context.Context, limit time.Duration, while func() bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	e.mu.Lock()
	defer e.mu.Unlock()
	for ctx.Err() == nil && while() {
		released := e.nextRelease()
		e.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
		}
		e.mu.Lock()
	}
}

// releasesSoon reports whether a started process has just begun a step with an input, other than for one agent. The caller
// holds e.mu.
func (e *Exec) releasesSoon(except string) bool {
	return e.hasProcess(func(p *process) bool {
		u, c := &p.usage, p.inFlight()
		return p != e.resident && u.busy && u.started && time.Since(u.since) < maxSpareWait &&
			(c == nil || c.step.Input != nil && c.step.Agent != except)
	})
}

func (e *Exec) hasProcess(matches func(*process) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(e.live)), matches)
}

// noteStarted records how long a process has taken for its start and its first step. The caller holds e.mu.
func (e *Exec) noteStarted(p *process) {
	if p.version > e.spare.version {
		e.spare.version, e.spare.startTime = p.version, 0
	}

	u := &p.usage
	if u.busy && !u.started {
		took := time.Since(u.since)
		e.spare.startTime = min(cmp.Or(e.spare.startTime, took), took)
	}
	u.started = true
}

func (e *Exec) atLimit() bool { return e.reserved == nil && e.serving(nil) >= cap(e.slots) }

func (e *Exec) awaitToken(ctx context.Context, tokens chan struct{}, timeout <-chan time.Time) (release func()) {
	select {
	case tokens <- struct{}{}:
		return func() { <-tokens }
	case <-timeout:
	case <-e.closing:
	case <-ctx.Done():
	}
	return func() {}
}

func (e *Exec) countFunction(name string, delta int) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.spare.used = true
	if e.spare.functions[name] += delta; e.spare.functions[name] == 0 {
		delete(e.spare.functions, name)
	}
}

// hasIdle reports whether a step may have an idle process. A slow one gets the last only at the pool's limit.
// The caller holds e.mu.
func (e *Exec) hasIdle(slow bool) bool {
	return len(e.idle) > 1 || len(e.idle) == 1 && (!slow || e.atLimit())
}

// isSurplus reports whether the first idle process may be stopped, in addition to so many others. The caller holds e.mu.
func (e *Exec) isSurplus(stopping int) bool {
	keep, idle := e.baseProcs, 0
	if e.spare.used || e.resident != nil {
		keep, idle = max(keep, 2), 1
	}
	return len(e.idle) > idle && len(e.live) > keep && e.serving(nil)-stopping > keep
}
