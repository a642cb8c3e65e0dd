package httpapi

import (
	"net/http"
	"strings"
)

// Admin holds the handlers that need admin access. All fields but Access may be nil.
type Admin struct {
	Access *Access
	// API gets the requests for its routes, even while access is disabled. It calls Access.Authorize itself.
	API API
	// Console gets the remaining requests outside /v1/, and also authorizes them itself. Without an admin token, it gets /
	// only from a browser. While access is disabled, unknown paths stay 404, so it gets other paths only if it implements API.
	Console http.Handler
	// Wait serves the parameter wait of the input routes.
	Wait WaitFunc
	// Result serves the route for results, whose access rules are those of the inputs API.
	Result ResultFunc
}

// API is a handler for a fixed set of routes.
type API interface {
	http.Handler
	// HasRoute reports whether the handler serves the request's path, with any method.
	HasRoute(r *http.Request) bool
}

// router dispatches requests. It is not a ServeMux, which would redirect input IDs that contain dots and slashes.
type router struct {
	Admin
	inputs     *inputAPI    // nil for a relay or a fold
	monitoring http.Handler // also answers for the paths outside /v1/ that no other handler serves
}

func (rt *router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = rt.withPublicURL(r)
	rt.handler(r).ServeHTTP(w, r)
}

// hasRoute reports whether the request's path belongs to one of the handlers.
func (rt *router) hasRoute(r *http.Request) bool {
	console, _ := rt.Console.(API)
	return isMonitoringPath(r.URL.Path) || isInputPath(r.URL.EscapedPath()) ||
		rt.API != nil && rt.API.HasRoute(r) || console != nil && console.HasRoute(r)
}

func isMonitoringPath(path string) bool {
	return path == "/metrics" || path == "/livez" || path == "/readyz"
}

func (rt *router) handler(r *http.Request) http.Handler {
	path := r.URL.EscapedPath()
	versioned := strings.HasPrefix(path, "/v1/")
	// A token marks an input with a wrong path. Its refusal must be logged, and a redirect would repeat the token.
	toInputs := rt.inputs != nil && (versioned || queryToken(r) != "")
	switch {
	case isMonitoringPath(r.URL.Path):
		return rt.monitoring
	case rt.API != nil && !(toInputs && isInputPath(path)) && rt.API.HasRoute(r):
		return rt.API
	case toInputs:
		return rt.inputs
	case versioned:
		return http.HandlerFunc(serveMissingRoute)
	case rt.isForConsole(r):
		return rt.Console
	}
	return rt.monitoring
}

// serveMissingRoute answers for the API's paths in a process without input routes.
func serveMissingRoute(w http.ResponseWriter, r *http.Request) {
	detail := "no such path"
	if isInputPath(r.URL.EscapedPath()) {
		detail = "this process does not accept inputs; postrider serve and postrider dev serve this route"
	}
	NewProblem(http.StatusNotFound, "%s", detail).Write(w)
}

func (rt *router) isForConsole(r *http.Request) bool {
	switch {
	case rt.Console == nil:
		return false
	case r.URL.Path == "/" && !rt.Access.RequiresLogin(): // programs keep getting the plain index
		return r.Method == http.MethodGet && strings.Contains(strings.Join(r.Header.Values("Accept"), ","), "text/html")
	case rt.Access.Enabled():
		return true
	}
	console, ok := rt.Console.(API)
	return ok && console.HasRoute(r)
}
