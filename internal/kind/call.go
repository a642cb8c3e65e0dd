package kind

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"postrider/agent"
)

// call is one step in flight. Both channels are buffered, so that the stdout reader never blocks.
type call struct {
	id        string
	result    chan result
	heartbeat chan struct{}
	staleID   atomic.Pointer[string] // the id of a reply that was for another step
}

// result ends a call. With a fault the process cannot be used again.
type result struct {
	effects agent.Effects
	err     error
	fault   error
}

// errRetired marks a process failure that no step caused: the process exited or misbehaved between steps, or exited with
// status 0 as the next step arrived (an agent may serve one step and exit). The step gets a new process.
var errRetired = errors.New("process used up")

// invoke sends one step to the process and waits for its result. After a fault the process has been killed.
func (p *process) invoke(ctx context.Context, id string, frame []byte, timeout time.Duration) result {
	c := &call{id: id, result: make(chan result, 1), heartbeat: make(chan struct{}, 1)}
	p.mu.Lock()
	fault, used := p.fault, p.served && p.exited
	p.call = c
	p.mu.Unlock()
	if fault != nil || used {
		p.kill(context.WithoutCancel(ctx))
		if p.served {
			return result{fault: errRetired}
		}
		return result{fault: fault}
	}

	// In a goroutine, because a child may write more than a pipe holds before it reads, or never read at all.
	wrote := make(chan struct{})
	go func() { _, _ = p.stdin.Write(frame); close(wrote) }()
	a := p.await(ctx, c, wrote, timeout)
	if a.fault != nil {
		p.kill(context.WithoutCancel(ctx))
		<-wrote // kill closed the pipe
	}
	p.served = true
	return a
}

// await waits until the step is answered and its request is written: a rest of it would run into the next one.
func (p *process) await(ctx context.Context, c *call, wrote <-chan struct{}, timeout time.Duration) result {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var got *result
	for got == nil || wrote != nil {
		select {
		case a := <-c.result:
			if a.fault != nil {
				return a
			}
			got = &a
		case <-wrote:
			wrote = nil
		case <-c.heartbeat:
			timer.Reset(timeout)
		case <-timer.C:
			err := fmt.Errorf("the process was silent for %v (log lines do not count)", timeout)
			if other := c.staleID.Load(); other != nil {
				err = fmt.Errorf("%w, but for a reply with the id %s, which is not this step's", err, quote([]byte(*other)))
			}
			return result{fault: err}
		case <-ctx.Done():
			return result{fault: fmt.Errorf("stopped before its reply: %w", context.Cause(ctx))}
		case <-p.done:
			select {
			case a := <-c.result:
				got = &a
			default:
			}
			if got == nil {
				return result{fault: p.exitFault()}
			}
			return *got
		}
	}
	return *got
}

func (p *process) exitFault() error {
	if p.served && p.success && len(p.partialLine) == 0 {
		return errRetired
	}
	err := fmt.Errorf("the process ended before its reply: %s", p.status)
	if p.lastStderr != "" {
		err = fmt.Errorf("%w, last on stderr %s", err, quote([]byte(p.lastStderr)))
	}
	if len(p.partialLine) > 0 {
		err = fmt.Errorf("%w, on stdout a line without end %s", err, quote(p.partialLine))
	}
	return err
}

// deliver completes the call in flight. Without a call, it stores the fault, which then costs no step an attempt.
func (p *process) deliver(a result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.call; c != nil {
		p.call = nil
		c.result <- a
		return
	}
	p.fault = a.fault
	p.log.Warn("agent process will be replaced", "err", a.fault)
}
