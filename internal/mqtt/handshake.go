package mqtt

import (
	"context"
	"fmt"
	"time"
)

// handshakeTimeouts is how many times Options.ConnectTimeout connecting may take in total.
const handshakeTimeouts = 3

// handshake times the steps from the DNS lookup to the CONNACK. Each answer restarts the timeout, so a silent broker is
// noticed sooner than a slow link needs to connect.
type handshake struct {
	ctx            context.Context // ends with ErrTimeout as its cause
	cancel         context.CancelCauseFunc
	timeout        time.Duration
	silence, total *time.Timer
}

func startHandshake(parent context.Context, timeout time.Duration) *handshake {
	h := &handshake{timeout: timeout}
	h.ctx, h.cancel = context.WithCancelCause(parent)
	after := func(d time.Duration) *time.Timer {
		return time.AfterFunc(d, func() { h.cancel(fmt.Errorf("%w (%s)", ErrTimeout, d)) })
	}
	h.silence, h.total = after(timeout), after(handshakeTimeouts*timeout)
	return h
}

// progress restarts the timeout. It does nothing after stop, or if h is nil.
func (h *handshake) progress() {
	if h != nil && h.ctx.Err() == nil {
		h.silence.Reset(h.timeout)
	}
}

func (h *handshake) stop() {
	h.cancel(nil)
	h.silence.Stop()
	h.total.Stop()
}
