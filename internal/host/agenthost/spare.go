package agenthost

import (
	"context"
	"sync"
	"time"

	"postrider/agent"
)

// A workflow's step without an input may execute a function of ctx.run, such as a model request that takes minutes. A free
// slot is not enough for the app's other agents then, because a program that imports an agent framework needs seconds to
// start. So a workflow with such steps leaves them a process that has already started: the spare one. Slow handlers show
// only in their duration, and leave a process as mustLeaveLast describes.

// spare has the state of that rule. Its zero value turns it off.
type spare struct {
	needed    func() bool    // reports whether the app has several agents
	limit     int            // the most steps without input that one agent may have in flight
	slots     sync.Map       // has a channel for each agent, with one token per step without input
	functions map[string]int // the steps without input that are in flight, by agent; guarded by Exec.mu
	used      bool           // there has been a step without input; guarded by Exec.mu
}

func (e *Exec) keepSpare(needed func() bool) {
	slots := cap(e.slots)
	if e.reserved == nil {
		slots--
	}
	if slots > 0 {
		e.spare = spare{needed: needed, limit: slots, functions: map[string]int{}}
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
		release := e.awaitToken(ctx, slots.(chan struct{}))
		return true, func() {
			release()
			e.countFunction(s.Agent, -1)
		}
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	return e.spare.functions[s.Agent] > 0, func() {}
}

func (e *Exec) hasProcess(matches func(*process) bool) bool {
	for p := range e.live {
		if matches(p) {
			return true
		}
	}
	return false
}

func (e *Exec) atLimit() bool { return e.reserved == nil && e.serving(nil) >= cap(e.slots) }

func (e *Exec) awaitToken(ctx context.Context, tokens chan struct{}) (release func()) {
	select {
	case tokens <- struct{}{}:
		return func() { <-tokens }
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

// hasIdle reports whether a step may have an idle process. A slow one gets the last only at the pool's limit, and a
// function not while another is loading. The caller holds e.mu.
func (e *Exec) hasIdle(n need) bool {
	if len(e.idle) != 1 {
		return len(e.idle) > 0
	}
	if !n.slow {
		return !e.mustLeaveLast(n)
	}

	becomesSpare := func(p *process) bool { return p.usage.busy && !p.usage.slow && !p.outdated && e.isLoading(p) }
	return e.atLimit() && !(n.function && e.hasProcess(becomesSpare))
}

// mustLeaveLast reports whether a step must leave the only idle process to the quick agent that has last used it. A backlog
// of slow steps would otherwise take each process from a lamp, and every press would wait for an import.
//
// The step may be quick itself, and would then wait for that import instead. So it takes two of three signs: its agent has
// a slow step in flight, several processes are slow or importing, and it has queued behind the quick agent. The caller
// holds e.mu.
func (e *Exec) mustLeaveLast(n need) bool {
	idle, q := &e.idle[0].usage, &e.queue
	if n.place == nil || n.agent == "" || idle.lastAgent == "" || idle.lastAgent == n.agent || q.wasSlow[idle.lastAgent] {
		return false
	}

	occupied, own := 0, false
	for p := range e.live {
		u := &p.usage
		if u.busy && p != e.resident && (!u.started || time.Since(u.since) >= slowStep || q.wasSlow[u.agent]) {
			occupied++
			own = own || u.agent == n.agent
		}
	}
	if wasSlow, known := q.wasSlow[n.agent]; known && !wasSlow && !own {
		return false
	}

	several, queued := occupied > 1, n.place.since.Before(idle.since)
	return (own && (several || queued) || several && queued) && !e.atLimit() && !q.startFailed
}

// isSurplus reports whether the first idle process may be stopped, in addition to so many others. The caller holds e.mu.
func (e *Exec) isSurplus(stopping int) bool {
	keep, idle := e.baseProcs, 0
	if e.spare.used || e.resident != nil {
		keep, idle = max(keep, 2), 1
	}
	return len(e.idle) > idle && len(e.live) > keep && e.serving(nil)-stopping > keep
}
