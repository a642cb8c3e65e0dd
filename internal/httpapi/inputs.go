package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"postrider/executor"
)

// ErrNotReady: the node has only just started, and does not know its agents yet.
var ErrNotReady = errors.New("the node has only just started")

// Node is what the inputs API asks of a node.
type Node interface {
	// Submit stores an input and returns once it is durable; its step begins soon. Errors: those of executor.Submit, and
	// ErrNotReady.
	Submit(ctx context.Context, in executor.Input) (executor.Submitted, error)
	// FindInput errors: those of executor.FindInput.
	FindInput(ctx context.Context, tenant, run, id string) (executor.InputInfo, error)
}

// Inputs is what a server of a node's inputs needs.
type Inputs struct {
	Node  Node
	Token *Token // that clients have to show; nil: none, which takes a loopback address
}

// inputs answers everything under /v1/.
type inputs struct {
	Inputs
	limits
	host string // that was given to listen on
	log  *slog.Logger

	requested, held atomic.Int64  // of limits.requests and limits.bytes
	looks           chan struct{} // one for each look at an input: it reads the data too, and readers are few
	warned          atomic.Int64  // when, in Unix seconds
}

func newInputs(in Inputs, host string, l limits, log *slog.Logger) *inputs {
	return &inputs{Inputs: in, limits: l, host: host, log: log, looks: make(chan struct{}, 4)}
}

func (i *inputs) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := i.answer(w, r)
	if p == nil {
		return
	}
	if p.Status >= 500 && r.Context().Err() == nil {
		i.warn(p)
	}
	i.log.Debug("request refused", "code", p.Status, "field", p.Field)
	p.write(w)
}

// warn says at most once a minute that clients are sent away.
func (i *inputs) warn(p *problem) {
	now, last := time.Now().Unix(), i.warned.Load()
	if now-last >= 60 && i.warned.CompareAndSwap(last, now) {
		i.log.Warn("inputs are not taken", "code", p.Status, "reason", cmp.Or(p.reason, reasonOther))
	}
}

// answer answers, or says why not.
func (i *inputs) answer(w http.ResponseWriter, r *http.Request) *problem {
	if reason := foreign(r, i.host); reason != "" {
		return newProblem(http.StatusForbidden, "%s", reason)
	}
	if !i.Token.allows(r.Header) {
		w.Header().Set("WWW-Authenticate", `Bearer realm="postrider"`)
		return newProblem(http.StatusUnauthorized, "Authorization: Bearer TOKEN is missing, or has another token")
	}
	t, ok := parsePath(r.URL.EscapedPath())
	if !ok {
		return newProblem(http.StatusNotFound, "there is no such path")
	}
	if i.requested.Add(1) > i.requests {
		i.requested.Add(-1)
		return tryLater(reasonFlood, time.Second, "more than %d requests are being answered", i.requests)
	}
	defer i.requested.Add(-1)
	switch {
	case !t.one && r.Method == http.MethodPost:
		return i.post(w, r, t)
	case !t.one:
		w.Header().Set("Allow", "POST")
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		return i.get(w, r, t)
	default:
		w.Header().Set("Allow", "GET, HEAD")
	}
	return newProblem(http.StatusMethodNotAllowed, "there is only %s", w.Header().Get("Allow"))
}
