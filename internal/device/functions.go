package device

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A device's inputs wait while its step calls a function of the app, and one of them may end a hold. So a step does not wait
// long past the end of a hold, and a function that keeps failing slowly is left alone for a while, which empties the queue.
const (
	// FunctionTimeout is the time after which a running function counts as hung.
	FunctionTimeout = 5 * time.Second

	// maxWait also covers the wait for a process of the app, and its start.
	maxWait = 30 * time.Second

	// After failures in a row that have taken maxLost together, a function is not called for suspension.
	maxLost    = 2 * FunctionTimeout
	suspension = 10 * time.Second
)

var (
	errSuspended = errors.New("it is not called for a few seconds, because it has hung or failed repeatedly")
	errHoldIsDue = errors.New("it is not called, because it has just hung, and the end of a hold is due")
)

// function is a function of the app, as one device uses it.
type function struct{ name, device string }

// failures describes the latest calls of a function, which have all failed.
type failures struct {
	lost           time.Duration
	suspendedUntil time.Time
}

// failureLog has the failures by function. It is not stored, because new code deserves a new attempt. Only the device's own
// step uses an entry.
type failureLog struct{ functions sync.Map }

// call runs f, unless its function is suspended. left is the time until the device's next hold ends.
func (l *failureLog) call(ctx context.Context, key function, left time.Duration, f func(context.Context) error) error {
	stored, _ := l.functions.Load(key)
	earlier, _ := stored.(failures)

	begin := time.Now()
	limit := min(max(left, FunctionTimeout-earlier.lost), maxWait)
	switch {
	case begin.Before(earlier.suspendedUntil):
		return errSuspended
	case limit <= 0:
		return errHoldIsDue
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(ctx)
	if err == nil {
		l.functions.Delete(key)
		return nil
	}

	next := failures{lost: earlier.lost + min(time.Since(begin), FunctionTimeout)}
	if next.lost >= maxLost { // a further hang suspends it again
		next = failures{lost: FunctionTimeout, suspendedUntil: time.Now().Add(suspension)}
	}
	l.functions.Store(key, next)
	return err
}

// callReads returns the meaning of a report.
func (s *step) callReads(report []byte) (meaning any, err error) {
	err = s.group.failures.call(s.ctx, function{"reads", s.device}, s.untilNextEnd(), func(ctx context.Context) (err error) {
		meaning, err = s.group.Reads(ctx, s.device, report)
		return err
	})
	return meaning, err
}

// encodeWanted returns the command for the wanted value. No failure keeps a device from its rest, so that is never suspended.
func (s *step) encodeWanted(seconds int) (payload []byte, err error) {
	encode := func(ctx context.Context) (err error) {
		payload, err = s.group.encode(ctx, s.device, s.Wanted, seconds)
		return err
	}

	switch {
	case s.group.Payload == nil:
		err = encode(s.ctx)
	case same(s.Wanted, s.rest()):
		ctx, cancel := context.WithTimeout(s.ctx, maxWait)
		defer cancel()
		err = encode(ctx)
	default:
		err = s.group.failures.call(s.ctx, function{"payload", s.device}, s.untilNextEnd(), encode)
	}
	return payload, err
}

func (s *step) untilNextEnd() time.Duration {
	left := forever
	for _, h := range s.allHolds() {
		left = min(left, s.timeLeft(h))
	}
	return left
}
