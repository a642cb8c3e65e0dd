package tool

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
)

const (
	killGrace  = time.Second            // between SIGTERM and SIGKILL
	drainGrace = 250 * time.Millisecond // for descendants to finish their output after the child has exited
	maxPipe    = 1 << 20                // the most that a pipe buffers
)

// child is a process that leads its own process group.
type child struct {
	pid    int
	stdin  io.WriteCloser
	exited chan struct{} // closed when the process has exited; its descendants may still run
	done   chan struct{} // closed when the output has been read too
	err    error         // the result of Cmd.Wait; valid once exited is closed
}

// startChild starts cmd, which must have subprocess.ProcAttr, and runs a reader for each of its output streams. The caller must
// wait for done.
func startChild(cmd *exec.Cmd, readStdout, readStderr func(io.Reader)) (*child, error) {
	c := &child{exited: make(chan struct{}), done: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(c.done)
		// Linux sends the parent-death signal when the forking thread exits, so that thread must outlive the child.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		stdout, stderr, err := c.start(cmd)
		started <- err
		if err != nil {
			return
		}
		var readers sync.WaitGroup
		readers.Go(func() { readStdout(&outputPipe{file: stdout}) })
		readers.Go(func() { readStderr(&outputPipe{file: stderr}) })
		c.err = cmd.Wait() // also closes stdin, which ends a blocked write
		close(c.exited)
		deadline := time.Now().Add(drainGrace)
		_, _ = stdout.SetReadDeadline(deadline), stderr.SetReadDeadline(deadline)
		readers.Wait()
		_, _ = stdout.Close(), stderr.Close()
	}()
	if err := <-started; err != nil {
		<-c.done
		return nil, err
	}
	return c, nil
}

// start creates the output pipes itself, because Cmd.Wait would close its own before they are fully read.
func (c *child) start(cmd *exec.Cmd) (stdout, stderr *os.File, err error) {
	stdout, outW, errOut := os.Pipe()
	defer outW.Close()
	stderr, errW, errErr := os.Pipe()
	defer errW.Close()
	if err = errors.Join(errOut, errErr); err == nil {
		c.stdin, err = cmd.StdinPipe()
	}
	if err == nil {
		cmd.Stdout, cmd.Stderr = outW, errW
		err = cmd.Start()
	}
	if err != nil {
		_, _ = stdout.Close(), stderr.Close()
		return nil, nil, err
	}
	c.pid = cmd.Process.Pid
	return stdout, stderr, nil
}

// kill sends SIGTERM to the group, and then SIGKILL: when the output has ended, after killGrace, or when ctx is done.
func (c *child) kill(ctx context.Context) {
	_ = syscall.Kill(-c.pid, syscall.SIGTERM)
	select {
	case <-c.done:
	case <-time.After(killGrace):
	case <-ctx.Done():
	}
	_ = syscall.Kill(-c.pid, syscall.SIGKILL)
	<-c.done
}

// status describes how the child has exited.
func (c *child) status() string {
	if c.err == nil {
		return "exit status 0"
	}
	return c.err.Error()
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
	if raw, err := p.file.SyscallConn(); err == nil && p.late < maxPipe {
		_ = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), b) }) // the pipe is non-blocking
	}
	if n <= 0 {
		return 0, io.EOF
	}
	p.late += n
	return n, nil
}
