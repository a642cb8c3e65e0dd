package agenthost

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"postrider/agent"
	"postrider/internal/errcode"
	"postrider/internal/retry"
)

// call is one step in flight. Its channels are buffered, so that the stdout reader never blocks.
type call struct {
	step      *agent.Step
	id        string
	wrote     chan struct{} // closed once the request is written
	result    chan result
	heartbeat chan struct{}
	notJSON   chan string              // a quoted line that is the reply in another notation
	staleID   atomic.Pointer[string]   // ID of the last reply that was for another step
	text      atomic.Pointer[textLine] // the last plain text on stdout; a line with the step's ID takes precedence
}

func newCall(step *agent.Step, wrote chan struct{}) *call {
	return &call{
		step:      step,
		id:        step.ID(),
		wrote:     wrote,
		result:    make(chan result, 1),
		heartbeat: make(chan struct{}, 1),
		notJSON:   make(chan string, 1),
	}
}

// notJSONGrace is how long a step waits for its reply after the agent has printed it in another notation, such as
// Python's. If that line was only debug output, the real reply follows at once.
const notJSONGrace = 2 * time.Second

// readPoll is how often a call looks whether a new process has read its request.
const readPoll = 20 * time.Millisecond

// textLine is a line of plain text, quoted for an error.
type textLine struct {
	quoted string
	hasID  bool
}

// ErrNoReply is wrapped by the error of a step whose process did not reply in time.
var ErrNoReply = errors.New("end the reply with a newline and flush stdout, in Python with print(reply, flush=True)")

// ErrNoStart is wrapped by the error of a step whose process did not start in time.
var ErrNoStart = errors.New("the new process has not read its first request")

// timedOut adds the likely causes to the error of a call that got no reply in time.
func (c *call) timedOut(err error) error {
	if other := c.staleID.Load(); other != nil {
		return fmt.Errorf("%w; a reply with ID %s did not match this step", err, quote([]byte(*other)))
	}
	return c.withText(fmt.Errorf("%w; %w", err, ErrNoReply))
}

// withText adds the plain text that the agent wrote during the call to err.
func (c *call) withText(err error) error {
	switch text := c.text.Load(); {
	case text == nil:
		return err
	case text.hasID:
		return fmt.Errorf("%w; stdout had the plain text %s, but a reply must be JSON on a line of its own", err,
			text.quoted)
	default:
		return fmt.Errorf("%w; stdout had the plain text %s", err, text.quoted)
	}
}

// inFlight returns the call that awaits its reply, or nil.
func (p *process) inFlight() *call {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.call
}

// stepInFlight returns the step of the call that awaits its reply, or nil.
func (p *process) stepInFlight() *agent.Step {
	if c := p.inFlight(); c != nil {
		return c.step
	}
	return nil
}

// result is the outcome of a call. err fails only the step; fault also means that the process cannot be reused.
type result struct {
	effects agent.Effects

	// until is set if the reply defers the next step, and ends when that step is due; see ResidentStep.
	until context.Context

	err    error
	fault  error
	unread bool // the process failed before it read any request, so no input is to blame
}

// errRetired marks a process failure that no step caused: the process exited or misbehaved between steps, or exited
// with status 0 as the next step arrived (an agent may serve one step and exit). The step gets a new process.
var errRetired = errors.New("process retired")

// invoke sends one step to the process and waits for its result. After a fault the process has been killed.
func (p *process) invoke(ctx context.Context, step *agent.Step, frame []byte, timeout time.Duration) (a result) {
	p.beginStderr(step)
	defer p.endStderr(&a)

	wrote := make(chan struct{})
	c := newCall(step, wrote)
	if fault := p.expect(c); fault != nil {
		p.child.Kill(context.WithoutCancel(ctx))
		return result{fault: fault, unread: !p.served}
	}

	written := p.send(frame, wrote)
	if a = p.await(ctx, c, wrote, timeout); a.fault != nil {
		p.child.Kill(context.WithoutCancel(ctx))
	}

	// The protocol has no greeting, so a failed start shows only as a first request that is still in the pipe.
	if n := written(); a.fault != nil && !p.served && p.child.Unread == int64(n) {
		a.unread = true
	}
	p.served, p.startTimeout = true, 0
	return a
}

// expect prepares for the replies to calls, in their order. It returns a fault if the process can take no step.
func (p *process) expect(calls ...*call) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	calls[0].text.Store(p.startupText)
	p.call, p.following, p.invoked, p.startupText = calls[0], calls[1:], true, nil
	if p.served && (p.fault != nil || p.child.HasExited()) {
		return errRetired
	}
	return p.fault
}

// send begins to write requests, and closes wrote after them. The caller must call written, which waits for that and
// returns the number of bytes. Killing the process ends that wait.
func (p *process) send(frames []byte, wrote chan struct{}) (written func() int) {
	n := p.child.TryWrite(frames)
	p.wroteRequest.Store(true)

	// Write the rest in a goroutine, because the child may fill its output pipe before it reads, or may never read.
	if n == len(frames) {
		close(wrote)
	} else {
		p.child.GrowPipes()
		go func() {
			defer close(wrote)
			rest, _ := p.child.Stdin.Write(frames[n:])
			n += rest
		}()
	}

	return func() int {
		<-wrote
		return n
	}
}

// await waits until the reply has arrived and the request is fully written. An unwritten remainder would corrupt the
// next request. In a new process, the timeout begins when the request has left the pipe.
func (p *process) await(ctx context.Context, c *call, wrote <-chan struct{}, timeout time.Duration) result {
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	var starting <-chan time.Time
	if p.startTimeout > 0 {
		starting = time.Tick(readPoll)
		timer.Reset(p.startTimeout)
	}

	var got *result
	sawHeartbeat := false
	var notJSON string
	var notJSONTimeout <-chan time.Time
	for got == nil || wrote != nil {
		select {
		case a := <-c.result:
			if a.fault != nil {
				return a
			}
			got = &a
		case <-wrote:
			wrote = nil
		case <-starting:
			if !p.child.HasInput() {
				starting = nil
				timer.Reset(timeout)
			}
		case <-c.heartbeat:
			sawHeartbeat, notJSONTimeout, starting = true, nil, nil
			timer.Reset(timeout)
		case notJSON = <-c.notJSON:
			notJSONTimeout = time.After(notJSONGrace)
		case <-notJSONTimeout:
			if got == nil && len(c.result) == 0 {
				return result{fault: fmt.Errorf("%w: the reply %s is not JSON; "+
					"print it with json.dumps or JSON.stringify", errProtocol, notJSON)}
			}
		case <-timer.C:
			if starting != nil {
				err := fmt.Errorf("%w within %v", ErrNoStart, p.startTimeout)
				return result{fault: c.withText(err), unread: true}
			}
			return result{fault: c.timedOut(fmt.Errorf("%w or heartbeat for %v (log lines do not count)",
				errcode.ErrNoReply, timeout))}
		case <-ctx.Done():
			err := fmt.Errorf("wait for reply: %w", context.Cause(ctx))
			if errors.Is(ctx.Err(), context.DeadlineExceeded) && !sawHeartbeat {
				err = c.timedOut(err)
			}
			if got == nil && retry.Closed(c.wrote) && errors.Is(ctx.Err(), context.Canceled) && c.step.Replay == "" {
				return c.awaitCancelled(err, p.cancelGrace())
			}
			return result{fault: err}
		case <-p.child.Done:
			select {
			case a := <-c.result:
				got = &a
			default:
			}
			if got == nil {
				return result{fault: c.withText(p.exitFault())}
			}
			return *got
		}
	}
	return *got
}

// awaitCancelled fails a cancelled call with err. Its process stays usable if it replies within grace.
func (c *call) awaitCancelled(err error, grace time.Duration) result {
	if grace > 0 {
		select {
		case a := <-c.result:
			return result{err: err, fault: a.fault}
		case <-time.After(grace):
		}
	}
	return result{fault: err}
}

func (p *process) exitFault() error {
	if p.served && p.child.Err == nil && len(p.partialLine) == 0 {
		return errRetired
	}
	err := fmt.Errorf("process exited before replying: %s", p.child.Status())
	if p.lastStderr != "" {
		err = fmt.Errorf("%w; last stderr line %s", err, quote([]byte(p.lastStderr)))
	}
	if len(p.partialLine) > 0 {
		err = fmt.Errorf("%w; stdout line without a newline %s", err, quote(p.partialLine))
	}
	return err
}

// deliver completes the call in flight. If there is none, it stores the fault, so that the next step replaces the
// process. If the process has served a step before, that does not count as a failed attempt.
func (p *process) deliver(a result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.call; c != nil {
		if p.call = nil; len(p.following) > 0 {
			p.call, p.following = p.following[0], p.following[1:]
		}
		c.result <- a
		return
	}
	p.fault = a.fault
	p.log.Warn("agent process will be replaced", "err", a.fault)
}
