package kind

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"postrider/agent"
)

// maxFrame is the maximum size in bytes of one request or reply line, excluding the line feed.
const maxFrame = 32 << 20

// ExecOptions configures an Exec. The zero value works.
type ExecOptions struct {
	Procs       int           // maximum number of processes, each running one step at a time; 0: one per core
	StepTimeout time.Duration // maximum time without a reply or heartbeat during a step; 0: 60 s
	CloseGrace  time.Duration // time between closing stdin and SIGTERM in Close; 0: 5 s
	KillGrace   time.Duration // time between SIGTERM and SIGKILL; 0: 2 s
	Logger      *slog.Logger  // receives the agent's stderr and log lines; nil: they are discarded
}

// Exec hosts an agent of kind exec. It runs the agent's command with sh -c and exchanges JSON lines with the child
// processes over stdin and stdout.
//
// Processes start on demand and are reused. Each has its own process group. Exec kills the whole group whenever the next
// line of output could be misinterpreted: after a timeout, a cancelled step or a protocol error. Step returns only after
// the group has exited, so an attempt never overlaps the previous one.
type Exec struct {
	name, command string
	o             ExecOptions
	log           *slog.Logger
	stale         atomic.Int64
	slots         chan struct{} // holds one token per step in flight, and so per process in use
	closing       chan struct{}
	closed        sync.Once

	mu   sync.Mutex
	live map[*process]struct{} // all processes that are not yet known to have exited
	idle []*process            // a stack: the most recently used process is reused first
}

var errClosed = errors.New("the agent is shut down")

// NewExec returns an Exec that runs command for the named agent. It starts no process until a step needs one.
func NewExec(name, command string, o ExecOptions) *Exec {
	if o.Procs <= 0 {
		o.Procs = runtime.NumCPU()
	}
	if o.StepTimeout <= 0 {
		o.StepTimeout = 60 * time.Second
	}
	if o.CloseGrace <= 0 {
		o.CloseGrace = 5 * time.Second
	}
	if o.KillGrace <= 0 {
		o.KillGrace = 2 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Exec{
		name:    name,
		command: command,
		o:       o,
		log:     o.Logger.With("component", "exec", "agent", name),
		slots:   make(chan struct{}, o.Procs),
		closing: make(chan struct{}),
		live:    make(map[*process]struct{}),
	}
}

// Stale returns the number of replies that were dropped because their ID did not match the step in flight.
func (e *Exec) Stale() int64 { return e.stale.Load() }

// Step implements agent.Agent. The deadline is enforced through ctx; s.Deadline is only passed to the process. A failure
// that the agent reports is returned as an *agent.Error. Any other error names the agent and the step, and quotes the
// offending line if there is one.
func (e *Exec) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	eff, err := e.step(ctx, s)
	if _, fromAgent := errors.AsType[*agent.Error](err); err == nil || fromAgent {
		return eff, err
	}
	return agent.Effects{}, fmt.Errorf("agent %s, step %s: %w", e.name, s.ID(), err)
}

func (e *Exec) step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	frame := appendFrame(make([]byte, 0, len(s.State)+1024), s)
	if len(frame)-1 > maxFrame {
		return agent.Effects{}, fmt.Errorf("request has %d bytes; at most %d are allowed", len(frame)-1, maxFrame)
	}
	select {
	case e.slots <- struct{}{}:
		defer func() { <-e.slots }()
	case <-e.closing:
		return agent.Effects{}, errClosed
	case <-ctx.Done():
		return agent.Effects{}, fmt.Errorf("wait for a free process: %w", context.Cause(ctx))
	}
	for ctx.Err() == nil {
		p, err := e.acquire()
		if err != nil {
			return agent.Effects{}, err
		}
		a := p.invoke(ctx, s.ID(), frame, e.o.StepTimeout)
		e.release(p, a.fault == nil)
		switch {
		case a.fault == nil:
			return a.effects, a.err
		case !errors.Is(a.fault, errRetired):
			return agent.Effects{}, a.fault
		}
	}
	return agent.Effects{}, context.Cause(ctx)
}

func (e *Exec) acquire() (*process, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-e.closing:
		return nil, errClosed
	default:
	}
	if n := len(e.idle); n > 0 {
		p := e.idle[n-1]
		e.idle = e.idle[:n-1]
		return p, nil
	}
	// Start under the lock, so that Close cannot miss a process that is still starting.
	p, err := startProcess(e.command, e.o.KillGrace, e.log, &e.stale)
	if err != nil {
		return nil, fmt.Errorf("start process: %w", err) // the command may contain a secret
	}
	e.live[p] = struct{}{}
	return p, nil
}

func (e *Exec) release(p *process, keep bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if keep {
		e.idle = append(e.idle, p)
	} else {
		delete(e.live, p)
	}
}

// Close shuts down all processes. It closes their stdin, sends SIGTERM after CloseGrace, and sends SIGKILL after KillGrace.
// Once ctx is done, it stops waiting for the grace periods. A step in flight still succeeds if its process replies in time.
// Close returns when all processes, goroutines and steps have finished.
func (e *Exec) Close(ctx context.Context) error {
	e.closed.Do(func() {
		e.mu.Lock()
		close(e.closing)
		var all sync.WaitGroup
		for p := range e.live {
			all.Go(func() { p.shutdown(ctx, e.o.CloseGrace) })
		}
		e.mu.Unlock()
		all.Wait()
		for range cap(e.slots) {
			e.slots <- struct{}{}
		}
	})
	return nil
}

// Slots returns the maximum number of concurrent steps.
func (e *Exec) Slots() int { return e.o.Procs }

// Kind returns "exec".
func (e *Exec) Kind() string { return "exec" }
