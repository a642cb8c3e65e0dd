package tool

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

var errSilent = errors.New("the server does not answer")

// checkAlive returns an error unless the server answers. The check continues if ctx ends first, so that a hung server is
// restarted even if every caller times out first.
func (c *session) checkAlive(ctx context.Context) error {
	result := make(chan error, 1)
	if !c.server.spawn(func() { result <- c.probe() }) {
		return errClosed
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("wait for an answer: %w", context.Cause(ctx))
	}
}

// probe sends a harmless request, for which any reply will do. If there is none, it ends the session if that is lost.
func (c *session) probe() error {
	busy := c.busy()
	err := c.sendProbe()
	if err != nil && !(errors.Is(err, errSilent) && (busy || c.busy())) { // silence may mean that it works on a call
		c.endIfLost(err)
	}
	return err
}

// sendProbe sends the smallest request that the server answers. Some servers ignore or refuse ping.
func (c *session) sendProbe() error {
	if c.noPing.Load() {
		return c.try(methodList, c.listFirstPage)
	}
	if err := c.ping(); !refusal(err) {
		return err
	}
	if err := c.try(methodList, c.listFirstPage); err != nil {
		return err
	}

	// The list may be large, so a single failure must not select it permanently.
	c.noPing.Store(refusal(c.ping()))
	return nil
}

func (c *session) ping() error {
	if c.client.InitializeResult().ProtocolVersion <= handshakeVersion {
		return c.try("ping", func(ctx context.Context) error { return c.client.Ping(ctx, nil) })
	}
	return c.try("server/discover", func(ctx context.Context) error { // later versions have no ping
		_, err := c.client.Discover(ctx, nil)
		return err
	})
}

// try sends a request, and returns an error unless there is a reply within the time for a liveness check.
func (c *session) try(method string, send func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(c.server.ctx, c.server.pingTimeout, errSilent)
	defer cancel()

	x := &exchange{method: method}
	if app := c.server.app; app != nil {
		send = func(ctx context.Context) error { return app.link.request(ctx, x, nil) }
	}
	_, err := c.exchange(ctx, x, send)
	return err
}

// busy reports whether the server works on a call. The function of an app does so even after its timeout.
func (c *session) busy() bool {
	return c.calls.Load() > 0 || c.server.app != nil && c.server.app.Functions() > 0
}

// refusal reports whether err may come from a running server that will never take this request.
func refusal(err error) bool {
	status, ok := errors.AsType[*statusError](err)
	return errors.Is(err, errSilent) || ok && !status.temporary()
}

// temporary reports whether the status comes from a server or a proxy that is busy or has lost its connection.
func (s *statusError) temporary() bool {
	switch s.code {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return true
	}
	return s.code >= http.StatusBadGateway || s.retryAfter > 0
}

// sessionGone reports whether servers use the status for a session that they do not know. The standard one is 404.
func (s *statusError) sessionGone() bool {
	return s.code == http.StatusNotFound || s.code == http.StatusBadRequest || s.code == http.StatusGone
}

// endIfLost ends the session if the failure of a harmless request shows that it is of no more use.
//
// A session with an ID may hold the state of earlier calls, and calls that are still running. It is kept unless the server
// says that it is gone, or takes a new session while it refuses this one: some answer an unknown session with 401 or 500.
func (c *session) endIfLost(err error) {
	status, isStatus := errors.AsType[*statusError](err)
	if !isStatus || status.code != http.StatusTooManyRequests {
		c.suspect.Store(true) // the server may return in another version
	}

	switch {
	case isStatus && status.temporary():
	case c.client.ID() == "", isStatus && status.sessionGone():
		c.server.end(c, err)
	case refusal(err) && c.server.takesNewSession() && refusal(c.sendProbe()):
		c.server.end(c, err)
	}
}

// takesNewSession opens and closes a session, and reports whether that has worked.
func (s *server) takesNewSession() bool {
	ctx, cancel := context.WithTimeout(s.ctx, s.pingTimeout)
	defer cancel()

	trial := newSession(s)
	l, err := trial.connect(ctx, handshakeVersion)
	if err != nil {
		return false
	}
	_ = trial.client.Close() // the server also expires a session by itself
	l.release()
	return true
}

// sessionUnknown reports whether the server has refused a call because it no longer knows the session, as after a restart.
// The statuses for that can have other causes, so a harmless request must be refused in the same way.
func (c *session) sessionUnknown(ctx context.Context, refused *statusError) bool {
	if c.client.ID() == "" || !refused.sessionGone() {
		return false
	}
	again, ok := errors.AsType[*statusError](c.checkAlive(ctx))
	return ok && again.code == refused.code
}
