package adminapi

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"postrider/executor/runner"
	"postrider/internal/ops"
	"postrider/internal/web/httpapi"
)

// operation reads the database and returns the JSON of a successful response.
type operation func(ctx context.Context) ([]byte, error)

// route is a method and a path, in which {name} matches one segment that is not empty. A GET has either parse or
// stream, and any other method has act. Each must read every parameter and field that the route accepts, because the
// others are refused as unknown.
type route struct {
	method, path string
	parse        func(*request) operation
	stream       func(*request) source
	act          func(*request) action
	batches      bool          // the action may take several transactions
	maxData      int64         // bytes that the body may have in addition to maxBody
	timeout      time.Duration // limits the operation; default databaseTimeout
}

func (rt *route) ofFold() bool { return strings.HasPrefix(rt.path, "/v1/fold/") }

const (
	maxInjected = 8 << 20 // the executor's limit on an input's data

	// scanTimeout applies to operations that read a whole fold or drop a whole queue.
	scanTimeout = 10 * time.Minute
)

// newRoutes returns all routes. openapi.yaml must describe the same ones (TestDocumentHasEveryRoute).
func (a *API) newRoutes() []route {
	const (
		get, post, del = http.MethodGet, http.MethodPost, http.MethodDelete
		run            = "/v1/tenants/{tenant}/agents/{agent}/runs/{run}"
	)
	routes := []route{
		{method: get, path: run, parse: a.showRun},
		{method: del, path: run, act: a.removeRun},
		{method: post, path: run + "/pause", act: a.pauseRun},
		{method: post, path: run + "/cancel", act: a.cancelRun},
		{method: post, path: run + "/resume", act: a.resumeRun},
		{method: post, path: run + "/skip-undo", act: a.skipUndo},
		{method: post, path: run + "/drop-and-resume", act: a.dropAndResume, batches: true, timeout: scanTimeout},
		{method: post, path: run + "/drop-pending", act: a.dropPending, batches: true, timeout: scanTimeout},
		{method: post, path: run + "/drop-messages", act: a.dropMessages, batches: true, timeout: scanTimeout},
		{method: post, path: run + "/reopen", act: a.reopenRun},
		{method: post, path: run + "/rewind", act: a.rewind, maxData: maxInjected},
		{method: get, path: run + "/steps", parse: a.listSteps},
		{method: get, path: run + "/steps/{step}", parse: a.showStep},
		{method: get, path: run + "/activity", stream: a.activity},

		{method: get, path: "/v1/calls/{id}", parse: a.showCall},
		{method: post, path: "/v1/calls/{id}/approve", act: a.decide(ops.Approve)},
		{method: post, path: "/v1/calls/{id}/reject", act: a.decide(ops.Reject)},
		{method: post, path: "/v1/calls/{id}/retry", act: a.decide(ops.Retry)},
		{method: post, path: "/v1/calls/{id}/resolve", act: a.decide(ops.Resolve), maxData: runner.ResultLimit},
		{method: get, path: "/v1/outbox/folds", parse: a.listKnownFolds},
		{method: del, path: "/v1/outbox/folds/{fold}", act: a.forgetFold},
		{method: post, path: "/v1/reload", act: a.reload},
		{method: get, path: "/v1/status", parse: a.showStatus},
		{method: get, path: "/v1/audit", parse: a.listAudit},

		{method: get, path: "/v1/fold/nodes", parse: a.listFoldNodes},
		{method: post, path: "/v1/fold/nodes/{node}/accept", act: a.acceptGaps, timeout: scanTimeout},
		{method: post, path: "/v1/fold/nodes/{node}/retire", act: a.retireNode, timeout: scanTimeout},
		{method: get, path: "/v1/fold/runs", parse: a.listFoldRuns},
		{method: get, path: "/v1/fold/tenants/{tenant}/runs/{run}", parse: a.showFoldRun},
		{method: get, path: "/v1/fold/tenants/{tenant}/runs/{run}/branches", parse: a.showFoldBranches},
		{method: get, path: "/v1/fold/waiting", parse: a.listWaiting},
		{method: get, path: "/v1/fold/events", parse: a.listEvents},
		{method: get, path: "/v1/fold/changes", parse: a.listChanges},
		{method: get, path: "/v1/fold/changes/stream", stream: a.followChanges},
		{method: get, path: "/v1/fold/verify", parse: a.verifyFold, timeout: scanTimeout},
	}
	for _, scope := range []string{"/v1/tenants/{tenant}", "/v1"} { // one tenant, and all tenants
		routes = append(routes, []route{
			{method: get, path: scope + "/runs", parse: a.listRuns},
			{method: post, path: scope + "/runs/resume", act: a.resumeAll, batches: true, timeout: scanTimeout},
			{method: get, path: scope + "/inbox", parse: a.listInputs},
			{method: get, path: scope + "/inbox/dead", parse: a.listDeadInputs},
			{method: post, path: scope + "/inbox/requeue", act: a.handleRows(ops.Inbox, ops.Requeue), batches: true},
			{method: post, path: scope + "/inbox/drop", act: a.handleRows(ops.Inbox, ops.Drop), batches: true},
			{method: get, path: scope + "/outbox", parse: a.listRecords},
			{method: get, path: scope + "/outbox/dead", parse: a.listDeadRecords},
			{method: get, path: scope + "/outbox/causes", parse: a.listCauses},
			{method: get, path: scope + "/outbox/stats", parse: a.showStats},
			{method: post, path: scope + "/outbox/requeue", act: a.handleRows(ops.Outbox, ops.Requeue), batches: true},
			{method: post, path: scope + "/outbox/drop", act: a.handleRows(ops.Outbox, ops.Drop), batches: true},
			{method: get, path: scope + "/calls", parse: a.listCalls},
		}...)
	}
	return routes
}

// match returns the routes for a request's path, with any method.
func (a *API) match(r *http.Request) (routes []*route) {
	path := r.URL.EscapedPath()
	for i := range a.routes {
		if a.routes[i].matches(path, func(_, _ string) {}) {
			routes = append(routes, &a.routes[i])
		}
	}
	return routes
}

// matches reports whether an escaped path is the route's, and passes each wildcard to set. It splits the path before
// unescaping it, because a device's name may contain slashes.
func (rt *route) matches(escaped string, set func(name, value string)) bool {
	if strings.Count(escaped, "/") != strings.Count(rt.path, "/") {
		return false
	}
	for want := range strings.SplitSeq(rt.path, "/") {
		var segment string
		segment, escaped, _ = strings.Cut(escaped, "/")
		value, err := url.PathUnescape(segment)
		switch {
		case err != nil:
			return false
		case strings.HasPrefix(want, "{") && value != "": // an empty tenant must not select all tenants
			set(strings.Trim(want, "{}"), value)
		case value != want:
			return false
		}
	}
	return true
}

// choose returns the route for a request's path and method, if this process serves it.
func (a *API) choose(w http.ResponseWriter, r *http.Request) (*route, *httpapi.Problem) {
	var allowed []string
	for _, rt := range a.match(r) {
		switch {
		case rt.ofFold() && a.fold == nil:
			return nil, httpapi.NewProblem(http.StatusNotFound, "this process is a node without a fold; postrider fold and postrider dev serve this route")
		case !rt.ofFold() && a.store == nil:
			return nil, httpapi.NewProblem(http.StatusNotFound, "this process is a fold; postrider serve and postrider dev serve this route")
		case rt.method == r.Method, rt.method == http.MethodGet && r.Method == http.MethodHead:
			return rt, nil
		case rt.method == http.MethodGet:
			allowed = append(allowed, rt.method, http.MethodHead)
		default:
			allowed = append(allowed, rt.method)
		}
	}
	return nil, methodNotAllowed(w, allowed...)
}
