// Package freeport reserves loopback TCP ports for servers that stop listening for a while. A port that is merely closed may
// be given to another program, and the server's clients would then connect to that program.
package freeport

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"syscall"
)

// Reserve returns a free address on 127.0.0.1. It refuses connections unless the caller listens on it. Until release is
// called, Linux does not choose the port for anyone else. Other systems would not allow a listener on a reserved port, so
// there it is released at once.
func Reserve() (addr string, release func(), err error) {
	syscall.ForkLock.RLock() // a child process must not inherit the socket
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return "", nil, fmt.Errorf("reserve a port: %w", err)
	}
	release = sync.OnceFunc(func() { _ = syscall.Close(fd) })

	reuseErr := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	bindErr := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	bound, err := syscall.Getsockname(fd)
	if err = errors.Join(reuseErr, bindErr, err); err != nil {
		release()
		return "", nil, fmt.Errorf("reserve a port: %w", err)
	}
	if runtime.GOOS != "linux" {
		release()
	}
	return fmt.Sprintf("127.0.0.1:%d", bound.(*syscall.SockaddrInet4).Port), release, nil
}
