package mqtt

import (
	"context"
	"strings"
	"time"
)

// SharesClientID waits this long for the broker to close the first connection. It counts ticks, so that a stalled process
// does not use up the time before it has read from the connection.
const takeoverTicks, takeoverTick = 10, 100 * time.Millisecond

// HasLogin reports whether the connection identifies itself, so that the broker could derive a client ID from that.
func (o Options) HasLogin() bool {
	return o.Username != "" || o.CertFile != "" || strings.Contains(o.Broker, "@")
}

// SharesClientID reports whether the broker gives the connections a and b the same client ID although they request different
// ones, as Mosquitto does with use_username_as_clientid. It opens both and watches whether the second displaces the first.
//
// Both connections keep the broker's session, because a clean one would discard the messages that are queued in it.
// SharesClientID then removes the sessions that it has created.
//
// With onlyIfStored, SharesClientID returns false at once if a finds no stored session, since no message is at risk then.
// The caller's next clean connection as a removes the empty session.
func SharesClientID(ctx context.Context, a, b Options, onlyIfStored bool) (shared bool, err error) {
	first, err := resume(ctx, a)
	if err != nil {
		return false, err
	}
	if onlyIfStored && !first.present {
		first.Close()
		return false, nil
	}
	defer first.leave(ctx, a)

	second, err := resume(ctx, b)
	if err != nil {
		return false, err
	}
	defer second.leave(ctx, b)

	for range takeoverTicks {
		select {
		case <-first.Lost():
			// A link that was cut also ends the first connection, but only a shared ID hands its session to the second.
			return second.present, second.Err()
		case <-time.After(takeoverTick):
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
	return false, second.Err()
}

// SharesSessions reports whether the address of b finds a persistent session that was created at the address of a. Both must
// have the same client ID, which no other client may use. It leaves no session behind.
func SharesSessions(ctx context.Context, a, b Options) (bool, error) {
	removeSession(ctx, b)
	first, err := resume(ctx, a)
	if err != nil {
		return false, err
	}
	first.Close()
	defer removeSession(ctx, a)
	second, err := resume(ctx, b)
	if err != nil {
		return false, err
	}
	second.Close()
	removeSession(ctx, b)
	return second.present, nil
}

func resume(ctx context.Context, o Options) (*Client, error) {
	o.KeepSession, o.Will = true, nil
	return Dial(ctx, o)
}

// leave closes a connection from resume, and removes its session unless the broker had stored one before.
func (c *Client) leave(ctx context.Context, o Options) {
	if c.Close(); !c.present {
		removeSession(ctx, o)
	}
}

func removeSession(ctx context.Context, o Options) {
	o.KeepSession, o.Will = false, nil
	if clean, err := Dial(ctx, o); err == nil {
		clean.Close()
	}
}
