package adminapi

import (
	"net/http"
	"slices"
)

// RouteInfo describes a route for the tests in package adminapi_test.
type RouteInfo struct {
	Method, Path       string
	Parameters, Fields []string // sorted
}

// Routes lists all routes, with the query parameters and body fields that each accepts.
func Routes() (list []RouteInfo) {
	for _, rt := range New(nil, Options{}).routes {
		r, _ := http.NewRequest(rt.method, "/", nil)
		q, _ := readRequest(nil, r, &rt)
		switch {
		case rt.stream != nil:
			rt.parseStream(q)
		case rt.act != nil:
			rt.act(q)
		default:
			rt.parse(q)
		}
		list = append(list, RouteInfo{rt.method, rt.path, slices.Sorted(slices.Values(q.known)), slices.Sorted(slices.Values(q.body.known))})
	}
	return list
}

// Waiting returns the number of requests that wait for a change of their runs.
func (a *API) Waiting() int {
	a.watcher.mu.Lock()
	defer a.watcher.mu.Unlock()
	return len(a.watcher.waiting)
}

// StopScans keeps the waiting requests from running their queries. Call it before the first request.
func (a *API) StopScans() { a.watcher.turn <- struct{}{} }
