package relay

import (
	"errors"
	"fmt"
	"runtime/debug"

	"postrider/internal/mqtt"
	"postrider/outbox"
)

var (
	errPanic = errors.New("panic")
	errLost  = errors.New("connection is gone and says no reason")
	errEnded = errors.New("session ended by itself")
)

// guard turns an actor's panic into its error: it ends the session, not the process.
func guard(actor func() error) func() error {
	return func() (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("%w: %v\n%s", errPanic, p, debug.Stack())
			}
		}()
		return actor()
	}
}

// cut bounds what a broker's or a driver's words may take in the database.
func cut(s string) string {
	if len(s) > 1024 {
		return s[:1024]
	}
	return s
}

// reasonOf sorts the ends of sessions into the closed set of a metric's label.
func reasonOf(err error) string {
	var refused *mqtt.RefusedError
	switch {
	case errors.As(err, &refused):
		return "refused"
	case errors.Is(err, errPanic):
		return "panic"
	case errors.Is(err, outbox.ErrLocked):
		return "locked"
	case errors.Is(err, outbox.ErrFenced):
		return "fenced"
	case errors.Is(err, errCopy):
		return "copy"
	case errors.Is(err, mqtt.ErrCredentials):
		return "credentials"
	case errors.Is(err, mqtt.ErrUnreachable):
		return "unreachable"
	case errors.Is(err, mqtt.ErrTimeout):
		return "timeout"
	case errors.Is(err, mqtt.ErrProtocol):
		return "protocol"
	case errors.Is(err, mqtt.ErrPeerClosed):
		return "closed"
	}
	return "other"
}
