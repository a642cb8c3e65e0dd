package durable

import (
	"context"
	"errors"
	"runtime"
	"time"

	"postrider/agent"
)

// A workflow's own code may take blockLimit in one step. It is counted in ticks, so that a process that was suspended
// meanwhile does not count as blocked.
const (
	blockLimit = 30 * time.Second
	blockTicks = 10
)

// guard runs f on another goroutine, because Go cannot interrupt code that blocks. After an error, x closes itself, and
// its fields may be read only if x.idle is set.
func (x *execution) guard(ctx context.Context, f func()) error {
	done, failed := make(chan struct{}), make(chan bool, 1)
	x.host.tasks.start(func() {
		defer func() {
			close(done)
			if <-failed {
				x.close()
			}
		}()
		defer func() {
			if p := recover(); p != nil { // in a function such as a match, which runs on no branch
				x.report(panicked(p))
			}
		}()
		f()
		runtime.Gosched() // so that a go statement's misuse is usually found within its step
	})

	x.idle = x.awaitCode(ctx, done)
	err := x.failed()
	failed <- err != nil
	if err != nil {
		return err
	}
	return nil
}

// awaitCode reports a problem and returns false unless done is closed in time.
func (x *execution) awaitCode(ctx context.Context, done <-chan struct{}) bool {
	limit := blockLimit
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, max(time.Until(deadline)*9/10, time.Millisecond))
	}

	ticker := time.NewTicker(limit / blockTicks)
	defer ticker.Stop()
	for range blockTicks {
		select {
		case <-done:
			return true
		case <-x.misused:
			return false
		case <-ctx.Done():
			x.report(&agent.Error{Code: agent.Retryable, Message: context.Cause(ctx).Error()})
			return false
		case <-ticker.C:
		}
	}

	var label string
	if b := x.running.Load(); b != nil {
		label = b.goroutine
	}
	x.report(blocked("workflow", label, limit, "wait only through its operations, and put slow work into a tool or Run"))
	return false
}

// guardHandler runs a handler's step on another goroutine, and gives that up when ctx ends. Otherwise a handler that
// blocks would keep its run, a worker and the node's shutdown waiting for good.
func guardHandler[T any](ctx context.Context, step func() (T, error)) (none T, _ error) {
	type outcome struct {
		out T
		err error
	}
	label := make(chan string, 1)
	done := make(chan outcome, 1)
	begin := time.Now()

	go func() {
		o := outcome{err: bug("the handler has called runtime.Goexit")}
		defer func() { done <- o }()
		label <- goroutineLabel()
		o.out, o.err = step()
	}()

	select {
	case o := <-done:
		return o.out, o.err
	case <-ctx.Done():
	}

	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return none, context.Cause(ctx)
	}
	return none, blocked("handler", <-label, time.Since(begin), "put slow work into a tool")
}
