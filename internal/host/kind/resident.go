package kind

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"postrider/agent"
)

// One process of an app, the resident one, takes all steps of its concurrent workflows, and executes their functions
// between those steps. It is never in Exec.idle, and takes other requests only if the pool cannot start a process.

// ResidentStep is Step in the resident process. If the reply defers the next step, until ends when that is due.
//
// Killing the process would interrupt the functions of all runs. So after ctx has ended, the step finishes in the
// background, and its reply is dropped.
func (s Shared) ResidentStep(ctx context.Context, step agent.Step) (_ agent.Effects, until context.Context, _ error) {
	frame, err := newFrame(nil, step, true)
	if err != nil {
		return agent.Effects{}, nil, stepError(step, err)
	}
	frame = slices.Insert(frame, bytes.Index(frame, []byte(`,"state":`)), []byte(`,"resident":true`)...)

	done := make(chan result, 1)
	s.inResidentTurn(ctx, func(err error) {
		if err != nil {
			done <- result{err: err}
			return
		}
		done <- s.exchange(context.WithoutCancel(ctx), step, frame, func() (*process, error) {
			return s.acquireResident(ctx)
		})
	})

	select {
	case a := <-done:
		return a.effects, a.until, stepError(step, a.err)
	case <-ctx.Done():
		return agent.Effects{}, nil, stepError(step, context.Cause(ctx))
	}
}

// Interrupt tells the resident process, if there is one, that a branch will take no further step. It does not block.
func (s Shared) Interrupt(tenant, run, branch string) {
	line, _ := json.Marshal(map[string]string{"interrupt": tenant + "/" + run, "branch": branch}) // strings always marshal

	ctx := context.Background() // the requests before it have timeouts
	s.inResidentTurn(ctx, func(err error) {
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

// inResidentTurn calls f in a goroutine that Close waits for. Unless f gets an error, no other f is running.
func (e *Exec) inResidentTurn(ctx context.Context, f func(error)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isClosing() {
		f(errClosed)
		return
	}

	e.stopping.Go(func() {
		select {
		case e.residentTurn <- struct{}{}:
			defer func() { <-e.residentTurn }()
			f(nil)
		case <-e.closing:
			f(errClosed)
		case <-ctx.Done():
			f(context.Cause(ctx))
		}
	})
}

// acquireResident returns the resident process, or makes one of the pool's the resident. The caller has the turn.
func (e *Exec) acquireResident(ctx context.Context) (*process, error) {
	p := e.awaitResident(ctx)
	if p != nil && (!e.o.Reload || p.version == e.watcher.current()) {
		return p, nil
	}
	if p != nil {
		e.stop(ctx, []*process{p})
	}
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
		if p := e.takeResident(); p != nil {
			return p, nil
		}
	}
	return nil, noProcessError{e.nextRelease()}
}
