package executor

import (
	"bytes"
	"context"
	"runtime/debug"
	"sync"
	"time"

	"postrider/executor/internal/calls"
	"postrider/executor/internal/inbox"
	"postrider/internal/retry"
)

// A step with an input has no side effects of its own if its agent is pure or a workflow. Such a step is computed first,
// for the claim that the run is assumed to get. Then one unit stores everything:
//
//	input ──▶ assume ──▶ compute ──▶ [ input, claim, step, started calls ] ──▶ COMMIT ──▶ tool, relay
//
// The unit makes the real claim, and the step counts only if that is the assumed one. So the history is one that ordinary
// steps could have produced, and no transaction waits for an agent. If the step is late or has failed, the unit stores only
// the input and the claim, and the worker finishes the step like any other.

// maxStepWait is how long the write of an input waits for its step.
const maxStepWait = 10 * time.Millisecond

// resendPeriod is how long after a crash a sender may repeat the input that has caused it.
const resendPeriod = time.Hour

// speculation is a step that is computed before its claim is made.
type speculation struct {
	worker *worker
	// assumed never changes. The attempt has a copy of it.
	assumed claim
	// result is set if the input is the result of a call.
	result *calls.Result

	attempt *attempt // valid after done
	done    chan struct{}

	// ready means that the step has succeeded in time for the write, and reserved has the places of its calls.
	ready    bool
	reserved reservations

	// The latest run of the unit sets these.
	matches   bool     // the real claim is the assumed one
	committed *attempt // the step with its real claim, if the unit has committed it
	next      *claim   // the claim that the unit has left to the worker
}

// runName identifies a run that may not be stored yet.
type runName struct{ tenant, name string }

func (c *claim) runName() runName { return runName{c.tenant, c.name} }

// nameLocks has the runs with a speculation, from before its first read until its step and its write have ended. A worker
// that claims such a run waits, so an agent never has two steps of one run at once, and gets none for a state that this
// process has replaced. The zero value is ready.
type nameLocks struct {
	mu   sync.Mutex
	held map[runName]chan struct{}
}

func (l *nameLocks) tryLock(run runName) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.held[run] != nil {
		return false
	}
	if l.held == nil {
		l.held = map[runName]chan struct{}{}
	}
	l.held[run] = make(chan struct{})
	return true
}

func (l *nameLocks) unlock(run runName) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.held[run])
	delete(l.held, run)
}

// await waits for the present holder of a lock. A later one finds the caller's claim.
func (l *nameLocks) await(ctx context.Context, run runName) {
	l.mu.Lock()
	unlocked := l.held[run]
	l.mu.Unlock()

	if unlocked != nil {
		select {
		case <-unlocked:
		case <-ctx.Done():
		}
	}
}

// speculates reports whether an agent's steps for inputs from a source have no side effects, and are likely to end in time.
// A workflow executes the functions of Run only in steps without input.
func (e *Executor) speculates(agent, source string) bool {
	p := e.pools[agent]
	if p == nil || !p.quick.Load() {
		return false
	}
	if e.isLimited(agent) { // the code of a run without a place must not run
		return false
	}

	caution := resendPeriod
	if source == inbox.SourceCall {
		caution = e.o.Alone
	}
	traits := e.traitsOf(agent)
	return (traits.pure || traits.workflow) && time.Since(e.recoveredAt) >= caution
}

// maySpeculate is speculates for this moment. A crash of the step would leave no trace, and so would count against a
// step that the database shows alone.
func (e *Executor) maySpeculate(agent, source string) bool {
	return e.speculates(agent, source) && !e.blocksSteps(e.pools[agent]) && !e.reserve.low() && e.alone.Load() == nil
}

// startSpeculation starts to compute the step of an assumed claim for w. The caller has locked the run's name, and
// collectSpeculation unlocks it.
func (e *Executor) startSpeculation(w *worker, assumed *claim) *speculation {
	assumed.startedUS = e.store.NowUS()
	assumed.grouped = e.mayGroup(assumed)

	own, input := *assumed, *assumed.input
	input.Data = bytes.Clone(input.Data) // the original is still to be stored
	own.input = &input

	s := &speculation{worker: w, assumed: *assumed, attempt: &attempt{claim: &own, worker: w}, done: make(chan struct{})}
	w.speculation = s
	go e.computeSpeculation(s)
	return s
}

func (e *Executor) computeSpeculation(s *speculation) {
	ctx, a := s.worker.ctx, s.attempt
	defer close(s.done)
	defer func() {
		if p := recover(); p != nil {
			e.log.Error("step panicked", "run", a.claim.name, "err", p, "stack", string(debug.Stack()))
			a.begin = time.Time{}
		}
	}()

	if e.ensureState(ctx, a.claim) == nil { // otherwise the real claim reports the error
		e.compute(ctx, a, func() {})
	}
}

// awaitSpeculations waits briefly for the steps of a write, and for the tools that they call.
func (e *Executor) awaitSpeculations(all ...*speculation) {
	if len(all) == 0 {
		return
	}
	limit, cancel := context.WithTimeout(context.Background(), maxStepWait)
	defer cancel()

	for _, s := range all {
		select {
		case <-s.done:
		case <-limit.Done():
		}

		s.ready = retry.Closed(s.done) && s.attempt.plan != nil
		if s.ready {
			s.reserved = e.reserveCalls(s.attempt)
		}
	}
	for _, s := range all {
		s.reserved.await(limit)
	}
}

// isFor reports whether the step of s is also that of the real claim c.
func (s *speculation) isFor(c *claim) bool {
	if c == nil || c.input == nil {
		return false
	}

	assumed := &s.assumed
	sameState := c.branch == assumed.branch && c.step == assumed.step && c.continues == assumed.continues
	sameRun := c.runName() == assumed.runName() && c.agent == assumed.agent && c.originalName == assumed.originalName
	sameInput := c.cause == assumed.cause && c.input.sameContent(assumed.input)
	return c.isPlain() && c.grouped == assumed.grouped && sameState && sameRun && sameInput
}

// adopt returns the attempt of s with the real claim c. The step must have ended.
func (s *speculation) adopt(c *claim) *attempt {
	computed := s.attempt.claim
	c.cause = computed.cause
	c.untracedStart = computed.untracedStart
	if computed.isStored() {
		c.state = computed.state
		c.bases = computed.bases
	} else if plan := s.attempt.plan; plan != nil {
		for i := range plan.local {
			plan.local[i].CreatedBranch = c.head.Branch
		}
	}
	return c.adopt(s.attempt)
}

// collectSpeculation waits for w's speculation, if it still has one, and returns its attempt if that is for the claim c. c
// may be nil.
func (e *Executor) collectSpeculation(w *worker, c *claim) *attempt {
	s := w.speculation
	if s == nil {
		return nil
	}
	w.speculation = nil
	defer e.speculating.unlock(s.assumed.runName())

	if s.committed != nil {
		return nil
	}
	if !s.isFor(c) {
		e.discardSpeculation(s)
		return nil
	}

	<-s.done
	if s.attempt.begin.IsZero() {
		return nil
	}
	return s.adopt(c)
}

func (e *Executor) discardSpeculation(s *speculation) {
	grace := time.AfterFunc(discardGrace, func() { s.worker.cancel(errRewound) })
	<-s.done
	grace.Stop()

	e.states.forget(s.assumed.run)
	if !s.attempt.begin.IsZero() {
		e.m.discarded.Inc()
	}
}
