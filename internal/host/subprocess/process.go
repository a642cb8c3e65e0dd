package subprocess

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"postrider/internal/retry"
)

const (
	// drainGrace is how long descendants may take to finish their output after the child has exited.
	drainGrace = 250 * time.Millisecond

	maxPipe = 1 << 20 // the most that a pipe buffers
)

// Options configures the supervision of a process.
type Options struct {
	// ReadStdout and ReadStderr each run in a goroutine, and must return after a read error.
	ReadStdout, ReadStderr func(io.Reader)

	KillGrace time.Duration // the time between SIGTERM and SIGKILL

	// KillOnExit kills the rest of the group when the child exits. Otherwise the descendants keep running, and their
	// output is read for drainGrace.
	KillOnExit bool

	// CountUnread sets Process.Unread. A write to Stdin then does not fail until the child has exited.
	CountUnread bool

	// OnStart runs before the readers start, and OnDone after they have returned but before Done is closed. Both are
	// optional.
	OnStart, OnDone func(*Process)
}

// Process is a child that leads its own process group.
type Process struct {
	PID    int
	Stdin  *os.File
	Exited chan struct{} // closed when the child has exited; its descendants may still run
	Done   chan struct{} // closed when the output has been read too
	Err    error         // as from exec.Cmd.Wait; valid once Exited is closed
	Unread int64         // bytes of Stdin that nobody has read; valid once Done is closed

	o              Options
	stdout, stderr *os.File
	stdin          *os.File // the child's end; closed unless o.CountUnread
	exhaustion     exhaustion
}

// Start starts cmd, which must have ProcAttr. The caller must wait for Done or call Kill.
func Start(cmd *exec.Cmd, o Options) (*Process, error) {
	p := &Process{o: o, Exited: make(chan struct{}), Done: make(chan struct{})}
	p.exhaustion.started, p.exhaustion.countedAt = time.Now(), time.Now()
	started := make(chan error)
	go func() {
		defer close(p.Done)

		// Linux sends the parent-death signal when the forking thread exits, so that thread must outlive the child.
		// Locking it costs nothing, because waiting for a child blocks a thread anyway.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()

		err := p.start(cmd)
		started <- err
		if err == nil {
			p.supervise(cmd.Process)
		}
	}()

	if err := <-started; err != nil {
		<-p.Done
		return nil, err
	}
	return p, nil
}

// start creates the pipes itself, because it needs files that support deadlines.
func (p *Process) start(cmd *exec.Cmd) (err error) {
	stdin, inW, errIn := os.Pipe()
	stdout, outW, errOut := os.Pipe()
	defer outW.Close()
	stderr, errW, errErr := os.Pipe()
	defer errW.Close()
	defer func() {
		if err != nil {
			_, _, _ = inW.Close(), stdout.Close(), stderr.Close()
		}
		if err != nil || !p.o.CountUnread {
			_ = stdin.Close()
		}
	}()
	if err := errors.Join(errIn, errOut, errErr); err != nil {
		return err
	}

	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, outW, errW
	if err := startChild(cmd); err != nil {
		return err
	}

	p.PID = cmd.Process.Pid
	p.Stdin, p.stdin, p.stdout, p.stderr = inW, stdin, stdout, stderr
	return nil
}

// supervise reads the child's output, waits for it to exit, and then drains and closes the pipes.
func (p *Process) supervise(child *os.Process) {
	if p.o.OnStart != nil {
		p.o.OnStart(p)
	}
	if p.o.OnDone != nil {
		defer p.o.OnDone(p)
	}

	var readers sync.WaitGroup
	readers.Go(func() { p.o.ReadStdout(&outputPipe{file: p.stdout}) })
	readers.Go(func() { p.o.ReadStderr(&outputPipe{file: p.stderr}) })
	eof := make(chan struct{})
	go func() { readers.Wait(); close(eof) }()

	state, err := waitForChild(child)
	if err == nil && !state.Success() {
		err = &exec.ExitError{ProcessState: state}
	}
	p.Err = err
	close(p.Exited)

	if p.o.KillOnExit {
		// The other members usually hold the pipes open, so EOF shows without polling that they have exited.
		p.killGroup(context.Background(), eof)
	} else {
		_ = p.Stdin.Close() // ends a blocked write
		deadline := time.Now().Add(drainGrace)
		_, _ = p.stdout.SetReadDeadline(deadline), p.stderr.SetReadDeadline(deadline)
		<-eof
	}

	// A process that left the group may still hold a pipe open. It must not block the readers.
	_, _, _ = p.Stdin.Close(), p.stdout.Close(), p.stderr.Close()
	<-eof

	if p.o.CountUnread {
		p.Unread, _ = io.CopyN(io.Discard, p.stdin, maxPipe) // the writing end is closed, so this does not block
		_ = p.stdin.Close()
	}
}

// TryWrite writes as much of b to Stdin as fits without waiting, and returns that number of bytes. After an error it is 0.
// No other write may be in progress.
func (p *Process) TryWrite(b []byte) (n int) {
	control(p.Stdin, func(fd uintptr) { n, _ = syscall.Write(int(fd), b) }) // the pipe is non-blocking
	return max(n, 0)
}

// GrowPipes enlarges stdin and stdout on Linux, so that large messages need fewer switches between the processes. It is
// not the default, because the pipes of all of a user's programs share a quota, normally 64 MiB.
func (p *Process) GrowPipes() {
	for _, pipe := range []*os.File{p.Stdin, p.stdout} {
		control(pipe, func(fd uintptr) { setPipeSize(fd, maxPipe/2) })
	}
}

// HasOutput reports whether a read of stdout would return at once.
func (p *Process) HasOutput() bool { return isReadable(p.stdout) }

// HasInput reports whether the child has yet to read something from its stdin. It needs Options.CountUnread.
func (p *Process) HasInput() bool { return isReadable(p.stdin) }

// isReadable is also true if the pipe is closed.
func isReadable(pipe *os.File) bool {
	ready := 1
	control(pipe, func(fd uintptr) { ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) })
	return ready > 0
}

// control calls use with the descriptor of f, unless f is closed.
func control(f *os.File, use func(fd uintptr)) {
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(use)
	}
}

// Kill sends SIGTERM to the group, and then SIGKILL: when the output has ended, after KillGrace, or when ctx is done.
// It returns when Done is closed.
func (p *Process) Kill(ctx context.Context) {
	if p.o.KillOnExit && retry.Closed(p.Done) {
		return // the group may have been gone for long enough that its ID was reused
	}

	p.killGroup(ctx, p.Done)
	<-p.Done
}

// killGroup may signal a group that has just become empty. Its ID could name another group only if PIDs wrapped around
// in the meantime.
func (p *Process) killGroup(ctx context.Context, ended <-chan struct{}) {
	groups := []int{p.PID}
	if !p.HasExited() { // afterwards, nothing shows whose descendants they are
		groups = append(groups, descendantGroups(p.PID)...)
	}
	signal := func(s syscall.Signal) {
		for _, group := range groups {
			_ = syscall.Kill(-group, s)
		}
	}

	signal(syscall.SIGTERM)
	select {
	case <-ended:
	case <-time.After(p.o.KillGrace):
	case <-ctx.Done():
	}
	signal(syscall.SIGKILL)
}

// HasExited reports whether Exited is closed.
func (p *Process) HasExited() bool { return retry.Closed(p.Exited) }

// Status describes how the child has exited.
func (p *Process) Status() string {
	if p.Err == nil {
		return "exit status 0"
	}
	return p.Err.Error()
}

// outputPipe reads a child's output. After the file's deadline it returns the data that is still in the pipe, and then
// io.EOF. So a descendant that holds the pipe open cannot block the reader, and a slow reader loses nothing.
type outputPipe struct {
	file *os.File
	late int // bytes read after the deadline
}

func (p *outputPipe) Read(b []byte) (int, error) {
	n, err := p.file.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	if p.late < maxPipe {
		control(p.file, func(fd uintptr) { n, _ = syscall.Read(int(fd), b) }) // the pipe is non-blocking
	}
	if n <= 0 {
		return 0, io.EOF
	}
	p.late += n
	return n, nil
}
