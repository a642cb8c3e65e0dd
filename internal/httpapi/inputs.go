package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/retry"
)

// Node is the part of a node that the inputs API uses.
type Node interface {
	// Submit stores an input and returns once it is durable. The step runs asynchronously. Errors are as for executor.Submit.
	Submit(ctx context.Context, in executor.Input) (executor.Submitted, error)
	// SubmitBatch stores all of the inputs or none. Errors are as for executor.SubmitBatch.
	SubmitBatch(ctx context.Context, batch []executor.Input) ([]executor.Submitted, error)
	// FindInput looks up an input by its ID. Errors are as for query.FindInput.
	FindInput(ctx context.Context, tenant, run, id string) (query.InputInfo, error)
}

// Inputs configures the inputs API.
type Inputs struct {
	Node  Node
	Token *Token // token that clients must send; may be nil only on a loopback address
}

// inputAPI handles every path under /v1/.
type inputAPI struct {
	Inputs
	limits
	host string // the host that was passed to Listen
	log  *slog.Logger

	activeRequests, bufferedBytes atomic.Int64  // limited by maxRequests and maxBuffered
	lookupSlots                   chan struct{} // semaphore: a lookup also reads the input's data, and read connections are few
	throttle                      retry.Throttle
}

func newInputAPI(in Inputs, host string, l limits, log *slog.Logger) *inputAPI {
	return &inputAPI{Inputs: in, limits: l, host: host, log: log, lookupSlots: make(chan struct{}, 4)}
}

func (i *inputAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := i.route(w, r)
	if p == nil {
		return
	}
	if p.Status >= 500 && r.Context().Err() == nil {
		i.warn(p)
	}
	i.log.Debug("request rejected", "code", p.Status, "field", p.Field)
	p.Write(w)
}

// warn logs that requests are being rejected, at most once a minute.
func (i *inputAPI) warn(p *Problem) {
	if i.throttle.Allow("rejected") {
		i.log.Warn("rejecting inputs", "code", p.Status, "reason", cmp.Or(p.reason, reasonOther))
	}
}

// route authorizes and dispatches a request. It either writes the response or returns a problem.
func (i *inputAPI) route(w http.ResponseWriter, r *http.Request) *Problem {
	if reason := crossSiteReason(r, i.host, i.Token != nil); reason != "" {
		return NewProblem(http.StatusForbidden, "%s", reason)
	}
	if !i.Token.allows(r) {
		w.Header().Add("WWW-Authenticate", `Bearer realm="postrider"`)
		w.Header().Add("WWW-Authenticate", `Basic realm="postrider"`) // some clients send a password only after this challenge
		return NewProblem(http.StatusUnauthorized, "missing or invalid token; send the header Authorization: Bearer TOKEN, or the token as the Basic password")
	}
	t, ok := parsePath(r.URL.EscapedPath())
	if !ok {
		return NewProblem(http.StatusNotFound, "no such path")
	}
	if i.activeRequests.Add(1) > i.maxRequests {
		i.activeRequests.Add(-1)
		return unavailable(reasonFlood, time.Second, "more than %d requests are in flight", i.maxRequests)
	}
	defer i.activeRequests.Add(-1)
	switch {
	case !t.hasID && r.Method == http.MethodPost:
		return i.post(w, r, t)
	case !t.hasID:
		w.Header().Set("Allow", "POST")
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		return i.get(w, r, t)
	default:
		w.Header().Set("Allow", "GET, HEAD")
	}
	return NewProblem(http.StatusMethodNotAllowed, "allowed methods: %s", w.Header().Get("Allow"))
}
