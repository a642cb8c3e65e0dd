package httpapi

import (
	"context"
	"errors"
	"net/http"

	"postrider/executor"
	"postrider/internal/operator"
)

// ErrReadOnly reports that a request needs full access.
var ErrReadOnly = errors.New("this admin token is read-only, so it cannot change anything or send inputs")

type holderKey struct{}

// HolderOf returns who has sent a request that Authorize has returned, given its context or one derived from it.
func HolderOf(ctx context.Context) Holder {
	h, _ := ctx.Value(holderKey{}).(Holder)
	return h
}

// withSender makes in an operator's input if its request has a full admin token. Open access does not count: a webhook
// that a tunnel brings to a node without tokens looks like any local program.
func withSender(r *http.Request, in executor.Input) executor.Input {
	h, hasToken := r.Context().Value(holderKey{}).(Holder)
	if !hasToken || h.ReadOnly {
		return in
	}
	return executor.FromOperator(in, h.Name)
}

// LogAction logs a successful action of a named holder. This is the only record of the name where no audit entry is written,
// as at a fold.
func (a *Access) LogAction(r *http.Request) {
	if name := HolderOf(r.Context()).Name; name != "" {
		a.o.Logger.Info("admin request accepted", "operator", name, "method", r.Method, "path", r.URL.EscapedPath())
	}
}

// permit returns a 403 if the holder is read-only and the request could change something. It judges only the method,
// so a new route is refused without a rule of its own. No GET handler may change anything.
func (a *admission) permit(r *http.Request) *Problem {
	if a == nil || !a.ReadOnly || r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	return ProblemOf(ErrReadOnly).because("the admin token is read-only")
}

// bind returns a request whose context names the holder, and also ends when the token is revoked.
func (a *admission) bind(r *http.Request) (_ *http.Request, done func()) {
	if a == nil {
		return r, func() {}
	}

	ctx := context.WithValue(r.Context(), holderKey{}, a.Holder)
	ctx, cancel := context.WithCancel(operator.With(ctx, a.Name))
	stop := context.AfterFunc(a.alive, cancel)
	return r.WithContext(ctx), func() { stop(); cancel() }
}

// checkRevoked returns a 401 if the token has been revoked since the request began.
func (a *admission) checkRevoked(w http.ResponseWriter) *Problem {
	if a == nil || a.alive.Err() == nil {
		return nil
	}
	return unauthorized(w, "the admin token has been removed or changed")
}

func unauthorized(w http.ResponseWriter, detail string) *Problem {
	w.Header().Set("WWW-Authenticate", `Bearer realm="postrider admin"`) // a Basic challenge would open a browser's password dialog
	return NewProblem(http.StatusUnauthorized, "%s", detail)
}
