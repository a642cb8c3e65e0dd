package runner

import (
	"context"
	"fmt"
	"sync"
	"time"

	"postrider/agent"
)

// awaitCalls waits for the attempts in flight at shutdown, and interrupts those that exceed the grace period.
func (r *Runner) awaitCalls(attempts *sync.WaitGroup, interrupt context.CancelCauseFunc) {
	r.invoked.Range(func(_, value any) bool {
		c := value.(*agent.ToolRequest)
		r.log.Info("waiting for a call to finish before stopping",
			"tenant", c.Tenant, "run", c.Run, "tool", c.Tool, "call", c.Key, "timeout", r.o.Grace)
		return true
	})

	timer := time.AfterFunc(r.o.Grace, func() {
		r.log.Warn("interrupting the calls that did not finish within --stop-timeout", "timeout", r.o.Grace)
		interrupt(fmt.Errorf("%w, which did not finish within --stop-timeout (%s)", errStopped, r.o.Grace))
	})
	defer timer.Stop()
	attempts.Wait()
}
