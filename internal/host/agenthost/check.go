package agenthost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/agent"
)

const (
	// checkTimeout limits the time without a reply or heartbeat during a check. StepTimeout applies instead if it is
	// shorter.
	checkTimeout = 15 * time.Second

	// checkGrace is how long a check may go on after its context has ended. Interrupting it kills the process, which may
	// be the last one with the running code.
	checkGrace = 2 * time.Second
)

// Check sends a request with agent.ReplayCheck to the running code. It takes no slot, so no step waits for it while the
// pool can add a process. If it gets no process, the error is an *agent.OutageError. With mayForce, it uses the files
// under the same conditions as a step.
func (s Shared) Check(ctx context.Context, step agent.Step, mayForce bool) (agent.Effects, error) {
	for {
		waiting, cancel := context.WithTimeout(ctx, checkTimeout/3)
		p, err := s.acquire(waiting, mayForce, need{patience: checkTimeout / 6})
		cancel()
		if err != nil {
			return agent.Effects{}, &agent.OutageError{Err: err}
		}

		a := s.confirm(ctx, p, mayForce)
		if a.fault == nil {
			a = s.check(ctx, p, step)
		}
		s.release(p, a.fault == nil)

		if !errors.Is(a.fault, errRetired) {
			return a.effects, errors.Join(a.fault, a.err)
		}
	}
}

// Check is Shared.Check for the candidate, which it starts again after a fault.
func (c *Candidate) Check(ctx context.Context, step agent.Step) (agent.Effects, error) {
	if err := c.Start(ctx); err != nil {
		return agent.Effects{}, &agent.OutageError{Err: err}
	}

	a := c.e.check(ctx, c.p, step)
	if a.fault != nil {
		c.Discard(ctx)
	}
	return a.effects, errors.Join(a.fault, a.err)
}

func (e *Exec) check(ctx context.Context, p *process, step agent.Step) result {
	frame, err := newFrame(nil, step, true)
	if err != nil {
		return result{err: err}
	}

	timeout := e.o.StepTimeout
	if p.served || p.completed || p.candidate { // otherwise it is still starting
		timeout = min(timeout, checkTimeout)
	}

	// This leaves time for a start, or for the replay of a long journal. Heartbeats do not extend it.
	limit := e.startTimeout + timeout
	lenient, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), limit,
		fmt.Errorf("the check has not ended within %v", limit))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(checkGrace, cancel) })()

	a := p.invoke(lenient, &step, frame, timeout)
	if errors.Is(a.fault, ErrNoReply) { // without the advice for raw agents
		a.fault = cmp.Or(context.Cause(lenient), fmt.Errorf("no reply or heartbeat for %v", timeout))
	}
	return a
}
