package subprocess

import (
	"errors"
	"io"
	"sync"
	"syscall"
)

// StderrFeed passes a child's stderr to a function as it arrives. Unlike a plain reader, it can catch up on request, so
// that its user can order stderr with the child's stdout. The process must have KillOnExit.
type StderrFeed struct {
	mu      sync.Mutex // held from a read of the pipe until its bytes are delivered
	buf     [16 << 10]byte
	deliver func([]byte)
}

// NewStderrFeed returns a feed for deliver, which is never called concurrently and must not keep its argument.
func NewStderrFeed(deliver func([]byte)) *StderrFeed { return &StderrFeed{deliver: deliver} }

// Run delivers the output until it ends. stderr must be the argument of Options.ReadStderr.
func (f *StderrFeed) Run(stderr io.Reader) {
	conn, err := stderr.(*outputPipe).file.SyscallConn()
	for n := 1; n > 0 && err == nil; {
		err = conn.Read(func(fd uintptr) (done bool) {
			var readErr error
			n, readErr = f.read(fd)
			return !errors.Is(readErr, syscall.EAGAIN)
		})
	}
}

// CatchUp returns once everything that p wrote before the call has been delivered. It does not wait for more output.
func (f *StderrFeed) CatchUp(p *Process) {
	control(p.stderr, func(fd uintptr) { // if the pipe is closed, the process is done
		for range maxPipe / len(f.buf) { // a process that writes without end must not hold up the caller
			if n, _ := f.read(fd); n < len(f.buf) {
				return
			}
		}
	})
}

// read delivers the next bytes in the pipe. The pipe is non-blocking, so no signal interrupts the read.
func (f *StderrFeed) read(fd uintptr) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	n, err := syscall.Read(int(fd), f.buf[:])
	if n > 0 {
		f.deliver(f.buf[:n])
	}
	return n, err
}
