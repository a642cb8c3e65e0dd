package kind

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"postrider/internal/host/subprocess"
)

const (
	maxLogLine = 4 << 10 // bytes of one line that are logged
	maxQuote   = 200     // bytes of one line that an error quotes
)

// process is one child process and its process group. Its stdout is read continuously, so that output between steps
// neither blocks the agent nor is mistaken for a reply.
//
//	supervise ── start ── wait for the child ── TERM the rest ── KILL the rest ── close the pipes ── done
//	readStdout ── line ── text | log | stale | heartbeat | result | fault ──► call
//	readStderr ── line ── log
type process struct {
	grace   time.Duration // time between SIGTERM and SIGKILL
	log     *slog.Logger
	stale   *atomic.Int64
	served  bool // the process has handled a step; only the step in flight accesses this field
	usage   usage
	version int // of the agent's code when the process started; see watcher

	cmd            *exec.Cmd
	stdin          io.WriteCloser
	stdout, stderr io.ReadCloser
	done           chan struct{} // closed when the group has exited and the readers have returned
	status         string        // exit status; this and the next three fields are valid after done is closed
	success        bool          // the exit status was 0
	lastStderr     string        // last non-empty line on stderr, apart from a stack trace
	partialLine    []byte        // start of a final reply that had no line feed
	warnedOfPrefix bool          // only readStdout accesses this field

	mu     sync.Mutex
	call   *call // the step in flight, until its reply arrives
	exited bool  // the child has exited, although other members of its group may still run
	fault  error // a protocol error while no step was in flight

	invoked     bool      // a step has been sent; guarded by mu
	startupText *textLine // the last plain text before that; guarded by mu

	logLimit subprocess.LogLimit
}

func startProcess(command string, grace time.Duration, log *slog.Logger, stale *atomic.Int64) (*process, error) {
	cmd := subprocess.ShellCommand(command)
	p := &process{grace: grace, log: log, stale: stale, cmd: cmd, done: make(chan struct{})}
	var errIn, errOut, errErr error
	p.stdin, errIn = cmd.StdinPipe()
	p.stdout, errOut = cmd.StdoutPipe()
	p.stderr, errErr = cmd.StderrPipe()
	if err := errors.Join(errIn, errOut, errErr); err != nil {
		return nil, err // too many open files; the garbage collector closes the pipes that were created
	}
	started := make(chan error)
	go p.supervise(started)
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// supervise starts the child, waits for it to exit, kills the rest of its group, and then closes p.done.
func (p *process) supervise(started chan<- error) {
	// Linux sends the parent-death signal (see subprocess.ProcAttr) when the forking thread exits, not when the process does. Locking
	// the thread to this goroutine makes it outlive the child. This is free, because waiting for a child blocks a thread anyway.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := p.cmd.Start()
	started <- err
	if err != nil {
		return
	}
	defer close(p.done)
	p.log.Info("agent process started", "pid", p.cmd.Process.Pid)
	var readers sync.WaitGroup
	readers.Go(p.readStdout)
	readers.Go(p.readStderr)
	eof := make(chan struct{})
	go func() { readers.Wait(); close(eof) }()

	// Do not use cmd.Wait, which would close the pipes before they are fully read.
	if state, err := p.cmd.Process.Wait(); err != nil {
		p.status = err.Error()
	} else {
		p.status, p.success = state.String(), state.Success()
	}
	p.mu.Lock()
	p.exited = true
	p.mu.Unlock()
	// Remaining group members usually hold the pipes open, so EOF shows without polling that they have exited. Signalling an
	// empty group is safe in practice: its ID could name another group only if PIDs wrapped around in the meantime.
	p.signal(syscall.SIGTERM)
	select {
	case <-eof:
	case <-time.After(p.grace):
	}
	p.signal(syscall.SIGKILL)
	// A process that left the group may still hold a pipe open. It must not block a step or Close.
	_ = p.stdin.Close()
	_ = p.stdout.Close()
	_ = p.stderr.Close()
	<-eof
	p.logLimit.Flush()
	p.log.Info("agent process exited", "pid", p.cmd.Process.Pid, "status", p.status)
}

func (p *process) signal(sig syscall.Signal) { _ = syscall.Kill(-p.cmd.Process.Pid, sig) }

// kill sends SIGTERM to the group, and SIGKILL after the grace period or when ctx is done. It returns when the group has
// exited.
func (p *process) kill(ctx context.Context) {
	select {
	case <-p.done:
		return
	default:
	}
	p.signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return
	case <-time.After(p.grace):
	case <-ctx.Done():
	}
	p.signal(syscall.SIGKILL)
	<-p.done
}

// shutdown closes stdin, which tells the agent that there is no more work. It kills the process if it has not exited after
// grace or when ctx is done.
func (p *process) shutdown(ctx context.Context, grace time.Duration) {
	_ = p.stdin.Close()
	select {
	case <-p.done:
	case <-time.After(grace):
		p.kill(ctx)
	case <-ctx.Done():
		p.kill(ctx)
	}
}
