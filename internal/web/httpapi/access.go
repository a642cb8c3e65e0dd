package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"

	"postrider/internal/retry"
)

// AccessOptions configure an Access. With the zero value, admin access is disabled.
type AccessOptions struct {
	AdminTokens *AdminTokens
	InputToken  *Token       // grants no admin access; it is only recognized, to explain the refusal
	Open        bool         // allow access without a token; ignored if there is a token or a public URL
	ListenHost  string       // the result of Server.Host
	PublicURL   *url.URL     // where people reach the server, without a final slash; may be nil
	Logger      *slog.Logger // nil disables logging
}

// tokenRequired reports whether the process accepts no input and no admin request without a token. A loopback address
// proves nothing then: a proxy for the public URL connects from it, and so can the holder of a read-only token.
func (o AccessOptions) tokenRequired() bool {
	return o.AdminTokens != nil || o.InputToken != nil || o.PublicURL != nil
}

// Access decides who may use the admin API and the console, and limits the resources that they use. The rules are in
// docs/reference/http.md. Its methods are safe for concurrent use.
type Access struct {
	o        AccessOptions
	sessions sessions
	// Wrong tokens are counted separately, so that a misconfigured device cannot lock out an operator at the same address.
	adminFailures, inputFailures failureLimiter
	requests, streams, database  semaphore
	bodies                       bodyQueue
	logThrottle                  retry.Throttle
	keysInFlight                 sync.Map // from an idempotency.Key to a channel that is closed at its unlock
}

// NewAccess returns an Access without any sessions.
func NewAccess(o AccessOptions) *Access {
	o.Open = o.Open && !o.tokenRequired()
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "http")
	return &Access{
		o:        o,
		requests: make(semaphore, maxAdminRequests),
		streams:  make(semaphore, maxStreams),
		database: make(semaphore, maxAdminQueries),
		bodies:   newBodyQueue(maxAdminBodies),
	}
}

// RequiresLogin reports whether an admin token is configured.
func (a *Access) RequiresLogin() bool { return a.o.AdminTokens != nil }

// Enabled reports whether an admin token is configured or access is open.
func (a *Access) Enabled() bool { return a.RequiresLogin() || a.o.Open }

// CheckOrigin returns a 403 for a cross-site request, and for a foreign Host header if access is open. It does not check
// credentials. Following a link from another site is allowed, so a GET handler must not change anything.
func (a *Access) CheckOrigin(r *http.Request) *Problem {
	check := crossSiteReason
	if isTopLevelNavigation(r) {
		check = foreignOriginReason
	}
	if reason := check(r, a.o.ListenHost, !a.o.Open); reason != "" {
		return NewProblem(http.StatusForbidden, "%s", reason)
	}
	return nil
}

// Authorize checks the origin and the credentials of a request, and counts it as in flight until done is called. The context
// of the returned request also ends when its session does, or when its token is revoked. It writes no response; the problem
// is one of:
//
//	401  the credentials are missing or wrong
//	403  the request is cross-site, it has the input token, it is not a GET and its token is read-only, or access is
//	     disabled on a process that requires no token
//	429  the client has sent too many wrong tokens
//	503  too many requests are in flight
//
// With a problem, Authorize returns r itself and a done that does nothing.
func (a *Access) Authorize(w http.ResponseWriter, r *http.Request) (_ *http.Request, done func(), _ *Problem) {
	return a.authorize(w, r, &a.adminFailures)
}

func (a *Access) authorize(w http.ResponseWriter, r *http.Request, failures *failureLimiter) (_ *http.Request, done func(), _ *Problem) {
	holder, s, p := a.authenticate(w, r, failures)
	if p := cmp.Or(p, holder.permit(r)); p != nil {
		return r, func() {}, p
	}

	release, ok := a.requests.tryAcquire()
	if !ok {
		return r, func() {}, unavailable(reasonFlood, time.Second, "more than %d admin requests are in flight", cap(a.requests))
	}

	r, unbind := holder.bind(r)
	g := &grant{response: http.NewResponseController(w), release: release}
	ctx, cancel := s.bind(context.WithValue(r.Context(), grantKey{}, g))
	return r.WithContext(ctx), func() { g.release(); cancel(); unbind() }, nil
}

// authenticate returns the admission of the request's token, and its session if it has one. Both are nil if access is open.
func (a *Access) authenticate(w http.ResponseWriter, r *http.Request, failures *failureLimiter) (*admission, *session, *Problem) {
	if !a.Enabled() {
		return nil, nil, a.refuseDisabled(w, tokenOf(r))
	}
	if p := a.CheckOrigin(r); p != nil || a.o.Open {
		return nil, nil, p
	}

	// The session comes first, because a browser may also send a Basic password that it has cached for the input routes.
	if s := a.sessions.find(sessionIDs(r)); s != nil {
		if holder := a.o.AdminTokens.find(func(h *admission) bool { return h.origin == s.holder }); holder != nil {
			return holder, s, nil
		}
	}

	holder, p := a.requireAdminToken(w, r, tokenOf(r), failures)
	return holder, nil, p
}

// requireAdminToken returns a problem unless token is an admin token and the client is not throttled.
func (a *Access) requireAdminToken(w http.ResponseWriter, r *http.Request, token string, failures *failureLimiter) (*admission, *Problem) {
	if a.o.InputToken.matches(token) {
		return nil, NewProblem(http.StatusForbidden,
			"this is the token from --token-file, which only allows inputs; use the token from --admin-token-file")
	}

	holder, p := a.tryAdminToken(r, token, failures)
	switch {
	case holder != nil || p != nil:
		return holder, p
	case token == "":
		return nil, unauthorized(w, "the admin token is required; send the header Authorization: Bearer TOKEN, or log in to the console")
	}
	return nil, unauthorized(w, "the admin token is wrong")
}

// tryAdminToken returns the admission of an admin token, and counts a failure if it is another token. It returns a 429
// instead while the client is throttled, so that the response reveals nothing about the token.
func (a *Access) tryAdminToken(r *http.Request, token string, failures *failureLimiter) (*admission, *Problem) {
	if token == "" || !a.RequiresLogin() {
		return nil, nil
	}

	// A revoked token is no guess. If it counted, a script that still sends it would lock out everyone behind the same proxy.
	holder, seen := a.o.AdminTokens.lookUp(token)
	client := clientOf(r)
	delay := failures.attempt(client, seen)
	if delay == 0 {
		return holder, nil
	}

	if a.logThrottle.Allow("throttled") {
		a.o.Logger.Warn("throttling a client that sent too many wrong tokens", "addr", client.String())
	}
	delay = (delay + time.Second - 1).Truncate(time.Second)
	p := NewProblem(http.StatusTooManyRequests, "too many wrong tokens from this address; retry in %s", delay)
	p.retryAfter = delay
	return nil, p
}

// These remedies use tee, because JSON would escape a ">" and the command could not be copied.
const (
	howToEnable       = "create a token with (umask 077; head -c 24 /dev/urandom | base64 | tee admin-token) and restart with --admin-token-file admin-token"
	howToEnableInputs = "create a token with (umask 077; head -c 24 /dev/urandom | base64 | tee token) and restart with --token-file token"
)

// refuseDisabled answers an admin request to a process without admin access.
func (a *Access) refuseDisabled(w http.ResponseWriter, token string) *Problem {
	const detail = "admin access is disabled; to enable it, " + howToEnable
	if a.o.tokenRequired() && !a.o.InputToken.matches(token) {
		return unauthorized(w, detail)
	}
	return NewProblem(http.StatusForbidden, detail)
}
