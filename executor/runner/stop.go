package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
)

// restart is the cause of a shutdown after which the node starts again in the same process. It interrupts no call.
type restart interface {
	error
	Abandoned() <-chan struct{} // closed if the process must stop after all
}

// StopTimeout returns how long a shutdown would now wait for the calls in flight. By default, that lets every attempt
// reach its own timeout.
func (r *Runner) StopTimeout() (longest time.Duration) {
	if r.o.Grace != 0 {
		return r.o.Grace
	}

	for _, tool := range r.tools {
		longest = max(longest, r.attemptTimeout(tool))
	}
	if r.apps != nil {
		for _, name := range r.apps.ToolNames() {
			longest = max(longest, cmp.Or(r.apps.Timeout(name), r.o.Timeout))
		}
	}
	for _, call := range r.invocations() { // a reload may have changed its declaration
		longest = max(longest, time.Until(call.deadline))
	}
	return longest
}

// awaitCalls waits for the attempts in flight at shutdown, and interrupts those that exceed the grace period.
func (r *Runner) awaitCalls(stopped, inFlight context.Context, attempts *sync.WaitGroup, interrupt context.CancelCauseFunc) {
	grace, waitsFor := r.StopTimeout(), r.invocations()
	for _, c := range waitsFor {
		r.log.Info("waiting for a call to finish before stopping", "tenant", c.Tenant, "run", c.Run, "tool", c.Tool,
			"call", c.Key, "timeout", min(grace, time.Until(c.deadline)).Round(time.Second))
	}

	attempted, finished := make(chan struct{}), make(chan struct{})
	go func() { attempts.Wait(); close(attempted) }()
	go func() {
		defer close(finished)
		if len(waitsFor) > 0 {
			r.sendDevicesToRest(inFlight, attempted)
		}
		<-attempted
	}()
	defer func() { <-finished }()

	if cause, ok := errors.AsType[restart](context.Cause(stopped)); ok {
		select {
		case <-finished:
		case <-cause.Abandoned():
		}
	}

	select {
	case <-finished:
	case <-time.After(grace):
		if len(r.invocations()) > 0 {
			r.log.Warn("interrupting the calls that did not finish within --stop-timeout", "timeout", grace)
		}
		interrupt(fmt.Errorf("%w, which did not finish within --stop-timeout (%s)", errStopped, grace))
	}
}

// sendDevicesToRest performs the calls that do so until the other attempts have ended. It also performs those that have
// waited for these attempts, and returns when all have finished.
func (r *Runner) sendDevicesToRest(ctx context.Context, attempted <-chan struct{}) {
	var attempts sync.WaitGroup
	defer attempts.Wait()

	for last := false; !last; {
		select {
		case <-ctx.Done():
			return
		case <-attempted:
			last = true
		case <-time.After(r.o.Poll):
		}

		due, err := r.findRestCalls(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil && r.throttle.Allow("rest") {
			r.log.Error("cannot send devices to rest while stopping", "err", err)
		}
		for _, c := range due {
			r.mu.Lock()
			s := &slot{q: r.queue(c.tool), row: c.row}
			r.mu.Unlock()

			// A call that exceeds its tool's declared concurrency waits for its turn, because there may be no further round.
			if admitted, _ := s.q.admit(c.row, r.o.Concurrency); admitted {
				attempts.Go(func() { r.perform(ctx, ctx, s) })
			}
		}
	}
}

// deviceCall is a due call of a device's run.
type deviceCall struct {
	row, checkpoint int64
	tool, agent     string
}

// findRestCalls returns the due calls of the devices that should be at rest. Such a call commands the wanted value, because
// a device's run cancels a call that has not started when that value changes.
func (r *Runner) findRestCalls(ctx context.Context) (due []deviceCall, _ error) {
	devices := r.o.Devices()
	if len(devices) == 0 {
		return nil, nil
	}

	names, _ := json.Marshal(slices.Collect(maps.Keys(devices))) // strings always marshal
	all, err := sqlite.All(ctx, r.store, "list the calls of devices", `SELECT c.id, b.head_id, c.tool, r.agent
		FROM call c INDEXED BY call_ready
		CROSS JOIN run r ON r.id = c.run
		CROSS JOIN branch b ON b.id = r.live
		WHERE c.status = 'pending' AND c.first = 1 AND c.next_us <= ?
			AND r.agent IN (SELECT value FROM json_each(?))`,
		[]any{r.store.SteadyUS(), string(names)},
		func(c *deviceCall) []any { return []any{&c.row, &c.checkpoint, &c.tool, &c.agent} })

	for _, c := range all {
		state, _, readErr := history.ReadState(ctx, r.store, c.checkpoint)
		err = errors.Join(err, readErr)
		if readErr == nil && devices[c.agent].WantsRest(state) {
			due = append(due, c)
		}
	}
	return due, err
}
