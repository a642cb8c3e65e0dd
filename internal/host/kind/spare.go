package kind

import (
	"context"
	"time"

	"postrider/agent"
)

// A workflow's step without an input may execute a function of ctx.run, such as a model request that takes minutes. A free
// slot is not enough for the app's other agents then, because a program that imports an agent framework needs seconds to
// start. So a workflow with such steps leaves them a process that has already started: the spare one.

// maxSpareWait is how long a step waits for another that has the spare process, before it starts a further process.
const maxSpareWait = 250 * time.Millisecond

// spare has the state of that rule. Its zero value turns it off.
type spare struct {
	needed    func() bool    // the app has several agents
	slots     chan struct{}  // one token per step without input; fewer than the pool has
	turn      chan struct{}  // holds a token while a step uses the spare process
	functions map[string]int // the steps without input that are in flight, by agent; guarded by Exec.mu
	used      bool           // there has been such a step; likewise
}

func (e *Exec) keepSpare(needed func() bool) {
	slots := cap(e.slots)
	if e.reserved == nil {
		slots--
	}
	if slots > 0 {
		e.spare = spare{needed, make(chan struct{}, slots), make(chan struct{}, 1), map[string]int{}, false}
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
		release := e.awaitToken(ctx, e.spare.slots, nil)
		return true, func() {
			release()
			e.countFunction(s.Agent, -1)
		}
	}

	e.mu.Lock()
	slow = e.spare.functions[s.Agent] > 0
	contended := len(e.spare.functions) > 0 && len(e.idle) <= 1
	e.mu.Unlock()
	if slow || !contended {
		return slow, func() {}
	}
	return false, e.awaitToken(ctx, e.spare.turn, time.After(maxSpareWait))
}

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

// hasIdle reports whether a step may have an idle process. A slow one gets the last only at the pool's limit, when other
// steps are about to release theirs. The caller holds e.mu.
func (e *Exec) hasIdle(slow bool) bool {
	return len(e.idle) > 1 || len(e.idle) == 1 && (!slow || e.reserved == nil && e.serving(nil) >= cap(e.slots))
}

// isSurplus reports whether the first idle process may be stopped, in addition to so many others. The caller holds e.mu.
func (e *Exec) isSurplus(stopping int) bool {
	keep, idle := e.baseProcs, 0
	if e.spare.used {
		keep, idle = max(keep, 2), 1
	}
	return len(e.idle) > idle && len(e.live) > keep && e.serving(nil)-stopping > keep
}
