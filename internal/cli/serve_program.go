package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"postrider/internal/retry"
	"postrider/internal/systemd"
	"postrider/node"
)

const (
	// serveGrace is the longest time that a node keeps working after the context of the program's Serve has ended.
	serveGrace = 5 * time.Second

	// serveLinger is the time that Serve gets after the node has stopped, to answer the requests that waited for a run.
	serveLinger = time.Second
)

// stopErrors are what a server returns because it was told to stop.
var stopErrors = []error{context.Canceled, http.ErrServerClosed, net.ErrClosed, node.ErrStopped}

// serveCall is a call of the program's Serve. Its goroutine is abandoned if Serve ignores its context.
type serveCall struct {
	returned chan struct{}
	err      error // valid once returned is closed
}

// runWithServe runs the node and the program's Serve. Serve is stopped first, because its last requests need the node.
func (h *appNode) runWithServe(ctx context.Context, n *node.Node) error {
	serving, stopServing := context.WithCancel(ctx)
	defer stopServing()
	call := h.startServe(serving, n)

	running, stopNode := context.WithCancelCause(context.WithoutCancel(ctx))
	var failedFirst bool
	var stopping sync.WaitGroup
	stopping.Go(func() {
		failedFirst = call.awaitFailure(serving)
		stopServing()
		h.awaitLastRequests(ctx, call)
		stopNode(context.Cause(ctx)) // the cause tells a restart from a shutdown
	})

	err := n.Run(running)
	stopServing()
	stopping.Wait()

	if !call.returnsWithin(serveLinger) {
		if isRestart(ctx) {
			return errors.Join(err, errors.New("restart the node: the program's Serve ignores the end of its context"))
		}
		return err
	}

	// A program with its own signal handler may have closed its server just before ctx ended.
	wasStopped := !failedFirst || ctx.Err() != nil
	isStopError := slices.ContainsFunc(stopErrors, func(stop error) bool { return errors.Is(call.err, stop) })
	if call.err == nil || wasStopped && isStopError {
		return err
	}
	return errors.Join(err, fmt.Errorf("serve: %s", call.err.Error())) // not wrapped, as in setUp
}

// startServe calls the program's Serve in a goroutine, and turns a panic into an error.
func (h *appNode) startServe(ctx context.Context, n *node.Node) *serveCall {
	call := &serveCall{returned: make(chan struct{})}
	go func() {
		defer close(call.returned)
		defer func() {
			if p := recover(); p != nil {
				h.programLog.Error("the program's Serve has panicked", "stack", string(debug.Stack()))
				call.err = fmt.Errorf("panic: %v", p)
			}
		}()

		call.err = h.program.Serve(ctx, n)
	}()
	return call
}

// awaitLastRequests gives Serve, whose context has ended, a limited time to return.
func (h *appNode) awaitLastRequests(ctx context.Context, call *serveCall) {
	if retry.Closed(call.returned) {
		return
	}

	grace := min(serveGrace, cmp.Or(h.settings.Calls.StopTimeout, serveGrace))
	if !isRestart(ctx) {
		systemd.NewNotifier(h.Log).Stopping(grace + serveLinger + timeAfterCalls) // the node asks for its calls' time
	}
	if !call.returnsWithin(grace) {
		h.Log.Warn("stopping the node although the program's Serve has not returned", "timeout", grace,
			"hint", "shut the server down when the context of Serve ends")
	}
}

// awaitFailure waits until Serve fails or ctx ends, and reports whether Serve has failed. A Serve that returns nil may
// have left its work to a goroutine, so that stops nothing.
func (c *serveCall) awaitFailure(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-c.returned:
		if c.err == nil {
			<-ctx.Done()
		}
	}
	return ctx.Err() == nil
}

func (c *serveCall) returnsWithin(timeout time.Duration) bool {
	select {
	case <-c.returned:
		return true
	case <-time.After(timeout):
		return false
	}
}
