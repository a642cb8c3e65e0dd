package kind

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"postrider/agent"
)

// call is one step in hand. Both channels have room for one, so that the reader never waits.
type call struct {
	id     string
	answer chan answer
	beat   chan struct{}
	other  atomic.Pointer[string] // the id of a reply that was for another step
}

// answer ends a call. With a fault the process cannot be used again.
type answer struct {
	effects agent.Effects
	err     error
	fault   error
}

// errUsedUp is the fault of a process that no step is to blame for: it ended or misbehaved between two steps, or it ended
// with status 0 as the next one came (an agent may well serve one step and leave). The step gets a fresh process.
var errUsedUp = errors.New("process used up")

// decide has one step decided. After a fault the process is gone.
func (p *process) decide(ctx context.Context, id string, frame []byte, silence time.Duration) answer {
	c := &call{id: id, answer: make(chan answer, 1), beat: make(chan struct{}, 1)}
	p.mu.Lock()
	fault, used := p.fault, p.served && p.ended
	p.call = c
	p.mu.Unlock()
	if fault != nil || used {
		p.kill(context.WithoutCancel(ctx))
		if p.served {
			return answer{fault: errUsedUp}
		}
		return answer{fault: fault}
	}

	// In a goroutine, because a child may write more than a pipe holds before it reads, or never read at all.
	wrote := make(chan struct{})
	go func() { _, _ = p.stdin.Write(frame); close(wrote) }()
	a := p.await(ctx, c, wrote, silence)
	if a.fault != nil {
		p.kill(context.WithoutCancel(ctx))
		<-wrote // kill closed the pipe
	}
	p.served = true
	return a
}

// await waits until the step is answered and its request is written: a rest of it would run into the next one.
func (p *process) await(ctx context.Context, c *call, wrote <-chan struct{}, silence time.Duration) answer {
	timer := time.NewTimer(silence)
	defer timer.Stop()
	var got *answer
	for got == nil || wrote != nil {
		select {
		case a := <-c.answer:
			if a.fault != nil {
				return a
			}
			got = &a
		case <-wrote:
			wrote = nil
		case <-c.beat:
			timer.Reset(silence)
		case <-timer.C:
			err := fmt.Errorf("the process was silent for %v (log lines do not count)", silence)
			if other := c.other.Load(); other != nil {
				err = fmt.Errorf("%w, but for a reply with the id %s, which is not this step's", err, cut([]byte(*other)))
			}
			return answer{fault: err}
		case <-ctx.Done():
			return answer{fault: fmt.Errorf("stopped before its reply: %w", context.Cause(ctx))}
		case <-p.gone:
			select {
			case a := <-c.answer:
				got = &a
			default:
			}
			if got == nil {
				return answer{fault: p.exitFault()}
			}
			return *got
		}
	}
	return *got
}

func (p *process) exitFault() error {
	if p.served && p.success && len(p.unfinished) == 0 {
		return errUsedUp
	}
	err := fmt.Errorf("the process ended before its reply: %s", p.status)
	if p.lastStderr != "" {
		err = fmt.Errorf("%w, last on stderr %s", err, cut([]byte(p.lastStderr)))
	}
	if len(p.unfinished) > 0 {
		err = fmt.Errorf("%w, on stdout a line without end %s", err, cut(p.unfinished))
	}
	return err
}

// report ends the call in hand. A fault without one is kept, and costs no step an attempt.
func (p *process) report(a answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.call; c != nil {
		p.call = nil
		c.answer <- a
		return
	}
	p.fault = a.fault
	p.log.Warn("agent process will be replaced", "err", a.fault)
}
