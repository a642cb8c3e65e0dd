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
)

const (
	maxLogLine = 4 << 10 // what the logger gets of one line
	maxLogRate = 200     // lines of one process in a second
	maxQuote   = 200     // what an error quotes of one line
)

// process is one child with its group. Its stdout is read all the time, so that nothing an agent says between steps can
// be taken for a reply, or block it.
//
//	supervise ── start ── wait for the child ── TERM the rest ── KILL the rest ── close the pipes ── done
//	readStdout ── line ── log | stale | heartbeat | result | fault ──► call
//	readStderr ── line ── log
type process struct {
	grace  time.Duration // from TERM to KILL
	log    *slog.Logger
	stale  *atomic.Int64
	served bool // owned by the step in flight

	cmd            *exec.Cmd
	stdin          io.WriteCloser
	stdout, stderr io.ReadCloser
	done           chan struct{} // closed when the group is dead and nothing is left to be read
	status         string        // after done
	success        bool          // after done: status 0
	lastStderr     string        // after done
	partialLine    []byte        // after done: the start of a last line that had no end

	mu     sync.Mutex
	call   *call // the step in flight until it is answered
	exited bool  // the child is dead, its group perhaps not
	fault  error // a protocol error while no step was in flight

	logMu          sync.Mutex
	logWindowStart time.Time // start of the current one-second window
	logLines       int       // lines in that window
	logDropped     int       // since the last report
	logLastDropped string
	logTimer       *time.Timer
}

func startProcess(command string, grace time.Duration, log *slog.Logger, stale *atomic.Int64) (*process, error) {
	if isSimpleCommand(command) {
		command = "exec " + command
	}
	cmd := exec.Command("sh", "-c", command)
	cmd.Env = childEnv()
	cmd.SysProcAttr = procAttr()
	p := &process{grace: grace, log: log, stale: stale, cmd: cmd, done: make(chan struct{})}
	var errIn, errOut, errErr error
	p.stdin, errIn = cmd.StdinPipe()
	p.stdout, errOut = cmd.StdoutPipe()
	p.stderr, errErr = cmd.StderrPipe()
	if err := errors.Join(errIn, errOut, errErr); err != nil {
		return nil, err // too many open files; the collector closes those there are
	}
	started := make(chan error)
	go p.supervise(started)
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// supervise lives as long as anything of the process does.
func (p *process) supervise(started chan<- error) {
	// The kernel sends the death signal of procAttr when the thread that forked ends, not the process. Locked to this
	// goroutine, that thread outlives the child. It costs nothing: waiting for a child occupies a thread anyway.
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

	// Not cmd.Wait, which would close the pipes before they are read to their end.
	if state, err := p.cmd.Process.Wait(); err != nil {
		p.status = err.Error()
	} else {
		p.status, p.success = state.String(), state.Success()
	}
	p.mu.Lock()
	p.exited = true
	p.mu.Unlock()
	// What the child left behind holds the pipes open as a rule: their end tells that it is gone, without polling. That
	// the number of an empty group names another one by now would take a whole round of pids within microseconds.
	p.signal(syscall.SIGTERM)
	select {
	case <-eof:
	case <-time.After(p.grace):
	}
	p.signal(syscall.SIGKILL)
	// Whoever left the group and still holds a pipe must not hold up a step or Close.
	_ = p.stdin.Close()
	_ = p.stdout.Close()
	_ = p.stderr.Close()
	<-eof
	p.logMu.Lock()
	p.reportDropped()
	p.logMu.Unlock()
	p.log.Info("agent process ended", "pid", p.cmd.Process.Pid, "status", p.status)
}

func (p *process) signal(sig syscall.Signal) { _ = syscall.Kill(-p.cmd.Process.Pid, sig) }

// kill returns when the group is gone. The end of ctx cuts the grace short.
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

// shutdown asks first: the end of stdin is how an agent learns that there is no more to do.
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
