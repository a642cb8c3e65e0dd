// Package adminapi serves the HTTP routes with which operators read and change a node or a fold, and the OpenAPI document of
// all routes. docs/reference/http.md describes them. The objects come from package report, so they are those of the command line.
//
// A request is handled in phases: it is authorized, its body is read, its route parses it, the database is used, and the response
// is written. Only the fourth phase holds a database slot or a transaction, so a slow client holds neither. A request with an
// invalid or unknown part never reaches that phase. Users' JSON is kept byte for byte in both directions.
package adminapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"postrider/agent"
	"postrider/fold"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
)

// Options name the databases that an API serves. The routes of a missing database answer 404.
type Options struct {
	Store  *sqlite.Store // the node's database; nil in a fold's process
	Fold   *fold.Fold    // nil in a node's process, except with dev
	Wake   func()        // called after each action on Store; must not block; may be nil
	Logger *slog.Logger  // nil disables logging

	Unattended func() []string // returns the agents that are unattended now; may be nil
	Tools      agent.Tools     // may be nil; see ops.DecideCall
}

// API implements httpapi.API. It is safe for concurrent use.
type API struct {
	access   *httpapi.Access
	store    *sqlite.Store
	fold     *fold.Fold
	wake     func()
	log      *slog.Logger
	throttle retry.Throttle
	routes   []route

	unattended func() []string
	tools      agent.Tools
	watcher    *watcher
}

// New returns an API whose routes are guarded by access.
func New(access *httpapi.Access, o Options) *API {
	log := cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "http")
	a := &API{access: access, store: o.Store, fold: o.Fold, wake: o.Wake, log: log, tools: o.Tools}
	a.routes, a.unattended, a.watcher = a.newRoutes(), o.Unattended, newWatcher()
	return a
}

// HasRoute implements httpapi.API.
func (a *API) HasRoute(r *http.Request) bool {
	return r.URL.Path == documentPath || len(a.match(r)) > 0
}

// ServeHTTP serves a request for which HasRoute is true.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var p *httpapi.Problem
	if r.URL.Path == documentPath {
		p = serveDocument(w, r)
	} else {
		p = a.serve(w, r)
	}
	if p != nil {
		p.Write(w)
	}
}

// serve either writes the response or returns a problem.
func (a *API) serve(w http.ResponseWriter, r *http.Request) *httpapi.Problem {
	r, done, p := a.access.Authorize(w, r)
	if p != nil {
		return p
	}
	defer done()
	rt, p := a.choose(w, r)
	if p != nil {
		return p
	}

	release, p := a.access.ReserveBody(r, maxBody+rt.maxData)
	if p != nil {
		return p
	}
	defer release()

	q, p := readRequest(w, r, rt)
	if p != nil {
		return p
	}
	if rt.act != nil {
		return a.serveAction(w, q, rt)
	}
	if rt.stream != nil {
		next, positions := rt.parseStream(q)
		if p := q.problem(); p != nil {
			return p
		}
		return a.serveStream(w, r, next, positions)
	}
	operate := rt.parse(q)
	if p := q.problem(); p != nil {
		return p
	}
	var body []byte
	p = a.useDatabase(r.Context(), cmp.Or(rt.timeout, databaseTimeout), func(ctx context.Context) (err error) {
		body, err = operate(ctx)
		return err
	})
	if p == nil {
		httpapi.WriteBody(w, http.StatusOK, "application/json", append(body, '\n'))
	}
	return p
}

// databaseTimeout bounds one use of the database, because a long-lived reader makes the WAL grow.
const databaseTimeout = time.Minute

// useDatabase calls use with a database slot and a time limit. use must not read from or write to the client.
func (a *API) useDatabase(ctx context.Context, limit time.Duration, use func(context.Context) error) *httpapi.Problem {
	release, p := a.access.UseDatabase(ctx)
	if p != nil {
		return p
	}
	defer release()
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := use(limited)
	if err == nil {
		return nil
	}
	p = problemOf(errors.Join(err, limited.Err())) // the driver reports an interrupted query with an error of its own
	if p.Status >= http.StatusInternalServerError && ctx.Err() == nil && a.throttle.Allow("failed") {
		a.log.Warn("admin request failed", "code", p.Status, "err", err)
	}
	return p
}
