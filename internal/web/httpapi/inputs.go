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
	// SubmitBatch stores all of the inputs or none. Errors are as for executor.Executor.SubmitBatch.
	SubmitBatch(ctx context.Context, batch []executor.Input) ([]executor.Submitted, error)
	// FindInput looks up an input by its ID. Errors are as for query.FindInput.
	FindInput(ctx context.Context, tenant, run, id string) (query.InputInfo, error)
}

// Inputs configures the inputs API.
type Inputs struct {
	Node  Node
	Token *Token // token that clients must send; may be nil only on a loopback address

	ShareResults []string // the agents whose results a sender of inputs may read
}

// inputAPI handles the input routes, and the paths under /v1/ that have no route.
type inputAPI struct {
	Inputs
	limits
	host string // the host that was passed to Listen
	log  *slog.Logger

	access *Access
	wait   WaitFunc   // may be nil
	result ResultFunc // may be nil

	activeRequests atomic.Int64 // limited by maxRequests
	bodies         *bodyBudget
	lookupSlots    chan struct{} // semaphore: a lookup also reads the input's data, and read connections are few
	resultWaits    semaphore
	throttle       retry.Throttle
}

func newInputAPI(in Inputs, admin Admin, host string, l limits, log *slog.Logger) *inputAPI {
	return &inputAPI{
		Inputs: in, limits: l, host: host, log: log, access: admin.Access, wait: admin.Wait,
		bodies: newBodyBudget(l.maxBuffered), lookupSlots: make(chan struct{}, maxLookups),
		result: admin.Result, resultWaits: make(semaphore, maxResultWaits),
	}
}

func (i *inputAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p := i.route(w, r); p != nil {
		i.logRefusal(r, p)
		p.Write(w)
	}
}

// route authorizes and dispatches a request. It either writes the response or returns a problem.
func (i *inputAPI) route(w http.ResponseWriter, r *http.Request) *Problem {
	t, ok := parsePath(r.URL.EscapedPath())
	if ok && !t.hasID && !t.result && r.Method == http.MethodPost && hasWait(r) {
		return i.postAndWait(w, r, t)
	}

	holder, p := i.authorize(w, r)
	if p := cmp.Or(p, holder.permit(r)); p != nil {
		return p
	}
	r, done := holder.bind(r)
	defer done()

	if !ok || t.result && i.result == nil {
		return NewProblem(http.StatusNotFound, "no such path")
	}
	if t.result {
		return i.getResult(w, r, t)
	}

	if p := i.withRequestSlot(func() *Problem { return i.dispatch(w, r, t) }); p != nil {
		return cmp.Or(holder.checkRevoked(w), p) // a revocation cancels the request, which would read as a shutdown
	}
	return nil
}

// tokenRequired reports whether every request needs a token.
func (i *inputAPI) tokenRequired() bool { return i.Token != nil || i.access.o.tokenRequired() }

// authorize accepts the input token, and an admin token, whose admission it returns. If no token is required, it accepts
// any local program.
func (i *inputAPI) authorize(w http.ResponseWriter, r *http.Request) (*admission, *Problem) {
	if reason := crossSiteReason(r, i.host, i.tokenRequired()); reason != "" {
		return nil, NewProblem(http.StatusForbidden, "%s", reason).because("the request is cross-site, or its Host header needs a token")
	}
	if !i.tokenRequired() {
		return nil, nil
	}

	token := tokenOf(r)
	if i.Token.matches(token) || i.Token.matches(queryToken(r)) {
		return nil, nil
	}
	if holder, p := i.access.tryAdminToken(r, token, &i.access.inputFailures); holder != nil || p != nil {
		return holder, p
	}

	w.Header().Add("WWW-Authenticate", `Bearer realm="postrider"`)
	w.Header().Add("WWW-Authenticate", `Basic realm="postrider"`) // some clients send a password only after this challenge
	return nil, i.missingToken(r)
}

// missingToken returns a 401 whose remedy suits the tokens that the node has.
func (i *inputAPI) missingToken(r *http.Request) *Problem {
	const noInputToken = "the node requires a token, and has no --token-file"
	switch {
	case i.Token == nil && i.access.RequiresLogin():
		return NewProblem(http.StatusUnauthorized, "missing or invalid token; send an admin token with full access in the "+
			"header Authorization: Bearer TOKEN, or give senders their own: %s", howToEnableInputs).because(noInputToken)
	case i.Token == nil:
		return NewProblem(http.StatusUnauthorized, "a node with a public URL accepts no input without a token; %s",
			howToEnableInputs).because(noInputToken)
	case r.Method != http.MethodPost && r.URL.Query().Has(tokenParameter):
		const needsPost = "only a POST may have the token in its URL, and only a POST sends an input"
		return NewProblem(http.StatusUnauthorized, needsPost).because(needsPost)
	}
	return NewProblem(http.StatusUnauthorized, "missing or invalid token; send the header Authorization: Bearer TOKEN, "+
		"the token as the Basic password, or the input token as the parameter token")
}

// withRequestSlot counts a request as in flight while serve runs.
func (i *inputAPI) withRequestSlot(serve func() *Problem) *Problem {
	if i.activeRequests.Add(1) > i.maxRequests {
		i.activeRequests.Add(-1)
		return unavailable(reasonFlood, time.Second, "more than %d requests are in flight", i.maxRequests)
	}
	defer i.activeRequests.Add(-1)
	return serve()
}

func (i *inputAPI) dispatch(w http.ResponseWriter, r *http.Request, t target) *Problem {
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
