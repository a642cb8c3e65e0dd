package devbroker_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"postrider/internal/mqtt/devbroker"
)

// If the port were free, another program could get it, and the broker's clients would connect to that program.
func TestAutomaticPortStaysReservedWhileDown(t *testing.T) {
	t.Parallel()
	b, err := devbroker.Start("", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	b.Down()

	// Without SO_REUSEADDR, bind fails for the same ports that the kernel skips when it chooses one.
	exclusive := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		controlErr := c.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 0) })
		return errors.Join(controlErr, err)
	}}
	l, err := exclusive.Listen(t.Context(), "tcp", b.Addr())
	if err == nil {
		l.Close()
	}
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("binding the port while the broker is down: %v", err)
	}
	if err := b.Up(); err != nil {
		t.Error(err)
	}
}
