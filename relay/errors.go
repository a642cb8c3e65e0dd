package relay

import (
	"errors"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

var (
	errLost  = errors.New("connection lost for an unknown reason")
	errEnded = errors.New("session ended unexpectedly")
)

// truncate limits the length of broker and driver text that is stored or reported.
func truncate(s string) string { return record.Truncate(s, 1024) }

// restartReason maps a session's error to one of the fixed values of the reason label.
func restartReason(err error) string {
	var refused *mqtt.RefusedError
	switch {
	case errors.As(err, &refused):
		return "refused"
	case retry.IsPanic(err):
		return "panic"
	case errors.Is(err, outbox.ErrLocked):
		return "locked"
	case errors.Is(err, outbox.ErrFenced):
		return "fenced"
	case errors.Is(err, presence.ErrOutdated):
		return "copy"
	case errors.Is(err, presence.ErrNameInUse), errors.Is(err, errInputsTaken):
		return "name_in_use"
	case errors.Is(err, errStateUsable):
		return "recheck"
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
