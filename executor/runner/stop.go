package runner

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"postrider/agent"
)

// restart is the cause of a shutdown after which the node starts again in the same process. It interrupts no call.
type restart interface {
	error
	Abandoned() <-chan struct{} // closed if the process must stop after all
}

// awaitCalls waits for the attempts in flight at shutdown, and interrupts those that exceed the grace period.
func (r *Runner) awaitCalls(stopped context.Context, attempts *sync.WaitGroup, interrupt context.CancelCauseFunc) {
	r.invoked.Range(func(_, value any) bool {
		c := value.(*agent.ToolRequest)
		r.log.Info("waiting for a call to finish before stopping",
			"tenant", c.Tenant, "run", c.Run, "tool", c.Tool, "call", c.Key, "timeout", r.o.Grace)
		return true
	})

	finished := make(chan struct{})
	go func() { attempts.Wait(); close(finished) }()
	defer func() { <-finished }()

	if cause, ok := errors.AsType[restart](context.Cause(stopped)); ok {
		select {
		case <-finished:
		case <-cause.Abandoned():
		}
	}

	select {
	case <-finished:
	case <-time.After(r.o.Grace):
		r.log.Warn("interrupting the calls that did not finish within --stop-timeout", "timeout", r.o.Grace)
		interrupt(fmt.Errorf("%w, which did not finish within --stop-timeout (%s)", errStopped, r.o.Grace))
	}
}
