package agenthost

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"postrider/agent"
)

// One process of an app, the resident one, takes all steps of its concurrent workflows, and executes their functions
// between those steps. It is never in Exec.idle, and takes other requests only if the pool cannot start a process.

// maxRestartDelay is the longest that an SDK waits before it starts a lost function again.
const maxRestartDelay = 5 * time.Minute

// borrowerPatience is how long a turn waits for a borrower, which may have given up or got another process.
const borrowerPatience = 10 * time.Millisecond

// stateMember follows the members of a request that an SDK reads before it looks into its cache.
var stateMember = []byte(`,"state":`)

// ResidentStep is Step in the resident process. If the reply defers the next step, until ends when that is due. It
// then may also have the method AwaitRevision.
//
// Killing the process would interrupt the functions of all runs. So after ctx has ended, the step finishes in the
// background, and its reply is dropped.
func (s Shared) ResidentStep(ctx context.Context, step agent.Step) (_ agent.Effects, until context.Context, _ error) {
	frame, err := newFrame(nil, step, true)
	if err != nil {
		return agent.Effects{}, nil, stepError(step, err)
	}
	frame = slices.Insert(frame, bytes.Index(frame, stateMember), []byte(`,"resident":true`)...)

	q := &queuedStep{ctx: ctx, step: step, frame: frame, done: make(chan result, 1)}
	s.queueStep(q)

	select {
	case a := <-q.done:
		return a.effects, a.until, stepError(step, a.err)
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) && !q.begun.Load() { // so it must not lose an attempt
			return agent.Effects{}, nil, &agent.Error{Code: agent.Busy, Message: "other steps have held up the resident process"}
		}
		return agent.Effects{}, nil, stepError(step, context.Cause(ctx))
	}
}

// exchangeWithResident takes a step. Any run's function may block or crash the process, so a fault counts against the step
// only if a process without functions has it too. The caller has the turn.
func (e *Exec) exchangeWithResident(ctx context.Context, step agent.Step, frame []byte) result {
	for {
		isNew := false
		a := e.exchange(context.WithoutCancel(ctx), step, frame, e.o.StepTimeout, func() (*process, error) {
			if p := e.currentResident(ctx); p != nil {
				return p, nil
			}
			isNew = true
			return e.newResident(ctx)
		})
		if a.fault == nil || isNew || e.isClosing() {
			return a
		}
		e.noteResidentFault(a.fault)
	}
}

func (e *Exec) noteResidentFault(fault error) {
	if errors.Is(fault, ErrNoReply) {
		fault = fmt.Errorf("no reply for %v; an async function of ctx.run must not block", e.o.StepTimeout)
	}
	e.residentFailed.Store(new(time.Now()))
	e.log.Warn("the resident process has failed; its functions start again", "err", fault)
}

// ResidentProblem says what delays the concurrent workflows, or returns "".
func (s Shared) ResidentProblem(now time.Time) string {
	if at := s.residentFailed.Load(); at != nil && now.Sub(*at) < maxRestartDelay {
		return "its resident process has crashed or was blocked, so the functions of ctx.run have started again"
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resident != nil {
		if since := s.resident.fullSince.Load(); since != nil && now.Sub(*since) > time.Minute {
			return "it has reached its limit on functions of ctx.run, and further ones are waiting"
		}
	}
	return ""
}

// Interrupt tells the resident process, if there is one, that a branch will take no further step. It does not block.
func (s Shared) Interrupt(tenant, run, branch string) {
	line, _ := json.Marshal(map[string]string{"interrupt": tenant + "/" + run, "branch": branch}) // strings always marshal

	ctx := context.Background() // the requests before it have timeouts
	s.inResidentTurn(func(err error) {
		if err != nil {
			return
		}
		if p := s.awaitResident(ctx); p != nil {
			p.child.TryWrite(append(line, '\n')) // a pipe takes so short a line whole, or not at all
			p.wake(tenant + "/" + run)
			s.release(p, true)
		}
	})
}

// inResidentTurn calls f in a goroutine that Close waits for. Unless f gets an error, no other f is running. Each f has a
// timeout, so the turn comes.
func (e *Exec) inResidentTurn(f func(error)) {
	e.mu.Lock()
	if e.isClosing() {
		e.mu.Unlock()
		f(errClosed)
		return
	}
	defer e.mu.Unlock()

	e.stopping.Go(func() {
		select {
		case e.residentTurn <- struct{}{}:
			defer func() { <-e.residentTurn }()
			e.yieldToBorrower()
			f(nil)
		case <-e.closing:
			f(errClosed)
		}
	})
}

// yieldToBorrower lets a request take the resident process that lendResident has refused during the last turn. Under
// load, the next turn would always be quicker.
func (e *Exec) yieldToBorrower() {
	e.mu.Lock()
	waits := e.borrowerWaits
	e.borrowerWaits = false
	released := e.nextRelease()
	e.mu.Unlock()

	if waits {
		select {
		case <-released:
		case <-time.After(borrowerPatience):
		}
	}
}

// currentResident is awaitResident, but with ExecOptions.Reload it stops a process whose files have been edited.
func (e *Exec) currentResident(ctx context.Context) *process {
	p := e.awaitResident(ctx)
	if p != nil && e.o.Reload && p.version != e.watcher.current() {
		e.stop(ctx, []*process{p})
		return nil
	}
	return p
}

// newResident makes one of the pool's processes the resident. It leaves the spare one to the other agents.
func (e *Exec) newResident(ctx context.Context) (*process, error) {
	if ctx.Err() != nil {
		return nil, fmt.Errorf("wait for the resident process: %w", context.Cause(ctx))
	}

	return e.acquire(ctx, true, need{slow: e.spare.needed != nil && e.spare.needed(), resident: true})
}

// awaitResident takes the resident process as soon as it is free. It returns nil if there is none, or ctx has ended.
func (e *Exec) awaitResident(ctx context.Context) *process {
	for ctx.Err() == nil {
		e.mu.Lock()
		p, exists, released := e.takeResident(), e.resident != nil, e.nextRelease()
		e.mu.Unlock()
		if p != nil || !exists {
			return p
		}

		select {
		case <-released:
		case <-ctx.Done():
		}
	}
	return nil
}

// takeResident returns the resident process if it is free. The caller holds e.mu.
func (e *Exec) takeResident() *process {
	p := e.resident
	if p == nil || p.usage.busy || e.isClosing() {
		return nil
	}
	p.usage.beginStep(time.Now())
	return p
}

// lendResident is takeResident for another request. A slow one would hold up all concurrent workflows, so it waits for
// any other process. The caller holds e.mu.
func (e *Exec) lendResident(n need) (*process, error) {
	if !n.slow || e.serving(e.resident) == 0 {
		p := e.takeResident()
		if e.borrowerWaits = p == nil; p != nil {
			return p, nil
		}
	}
	return nil, noProcessError{e.nextRelease()}
}
