package relay

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// stableSessionAge is how long a connection must last, even an idle one, to reset the backoff.
const stableSessionAge = 5 * time.Second

// startupFailures limits the backoff to its second step while overdue timers wait for a broker that may be starting too.
const startupFailures = 1

// sessionResult describes how a session ended. A receiver's has only err, progress and age.
type sessionResult struct {
	err error
	// fence is 0 if the session did not get a lease.
	fence int64
	// connected is true if the connection was established, and age is how long it lasted.
	connected bool
	age       time.Duration
	// progress is true if at least one record was acknowledged in the outbox, or one input committed.
	progress bool
	// unackedBranches have records that were published but not acknowledged.
	unackedBranches []int64
	// firstUnacked is the first record that got no PUBACK, or nil.
	firstUnacked *inFlightRecord
}

// reconnect is the loop of every publisher and receiver. It runs one session after another until ctx is done. A panic
// ends only its session. failed reports the end of a session, and returns the delay until the next; failures is the number
// of sessions since the last stable one.
func reconnect(
	ctx context.Context, alive *retry.Heartbeat,
	session func(context.Context, *sessionResult) error, failed func(end sessionResult, failures int) time.Duration,
) {
	started := time.Now()
	for failures := 0; ctx.Err() == nil; failures++ {
		alive.Beat()

		var end sessionResult
		err := recovering(func() error { return session(ctx, &end) })()
		if ctx.Err() != nil {
			return
		}

		end.err = cmp.Or(err, errEnded)
		if end.stable() {
			failures = 0
		}
		if time.Since(started) < catchUpTimeout && errors.Is(err, mqtt.ErrUnreachable) {
			failures = min(failures, startupFailures)
		}
		retry.Sleep(ctx, failed(end, failures))
	}
}

// stable reports whether the session worked. The time spent connecting does not count.
func (end *sessionResult) stable() bool { return end.progress || end.age > stableSessionAge }

// logLevel is Warn for an outage, which usually resolves itself.
func (end *sessionResult) logLevel() slog.Level {
	if retry.IsPanic(end.err) || errors.Is(end.err, errStore) {
		return slog.LevelError
	}
	return slog.LevelWarn
}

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
