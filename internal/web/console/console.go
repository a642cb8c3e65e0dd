// Package console serves the web console of a node or a fold, as described in docs/console.md.
//
// Pages are rendered on the server with gomponents, which escapes all text and attributes. Users' JSON is never decoded into
// numbers. A page is rendered into memory before it is sent, so a slow client holds no database transaction. Open pages refresh
// by polling, and the console reads the database only to answer a request.
package console

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/fold"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
)

// Node is the node that a console shows.
type Node struct {
	Name   string
	Store  *sqlite.Store
	Broker string // for display, without credentials; "" if the process has no relay

	DeviceBroker string        // for display, without credentials; "" if the process has no device broker
	Batch        time.Duration // how long the relay of this process lets an event wait for its batch

	Submit func(context.Context, executor.Input) (executor.Submitted, error)
	Wake   func() // called after an operator action

	Tools agent.Tools // may be nil; see ops.DecideCall

	// Steps and Shipped count since the process started, without reading the database. Shipped is nil without a relay.
	Steps, Shipped func() int64
}

// Options configure a Console. Access, Readiness and at least one of Node and Fold are required.
type Options struct {
	Access    *httpapi.Access
	Readiness func(context.Context) httpapi.Readiness
	Node      *Node
	Fold      *fold.Fold
	Logger    *slog.Logger
}

// Console is the handler for all pages, forms and assets.
type Console struct {
	Options
	mux     *http.ServeMux
	counts  countCache
	waiting waitCount
	history history

	problems problemCache // the problems of the devices

	fleet, fleetSearch fleetCache // all nodes, and those of the last search
}

// New returns a console. Its charts stay empty unless Run is running.
func New(o Options) *Console {
	c := &Console{Options: o, mux: http.NewServeMux()}
	c.mux.HandleFunc("GET /assets/", serveAsset)
	c.mux.HandleFunc("GET /login", c.loginPage)
	c.mux.HandleFunc("POST /login", c.login)
	c.mux.HandleFunc("POST /logout", c.logout)
	c.mux.HandleFunc("GET /ping", c.ping)
	c.page("/", notFoundPage)

	if o.Node != nil {
		c.page("/{$}", c.overviewPage)
		c.page("/runs", c.runsPage)
		c.page("/runs/{tenant}/{run}", c.runPage)
		c.page("/runs/{tenant}/{run}/steps/{branch}/{step}", c.stepPage)
		c.actionPage("/runs/{tenant}/{run}/rewind", c.rewindPage)
		c.action("/runs/{tenant}/{run}/rewind", c.rewind)
		c.action("/runs/{tenant}/{run}/pause", c.pause)
		c.action("/runs/{tenant}/{run}/cancel", c.cancel("cancel"))
		c.action("/runs/{tenant}/{run}/force-cancel", c.cancel("force-cancel"))
		c.action("/runs/{tenant}/{run}/resume", c.resume)
		c.action("/runs/{tenant}/{run}/skip-undo", c.skipUndo)
		c.action("/runs/{tenant}/{run}/drop-pending", c.dropPending)
		c.action("/runs/{tenant}/{run}/drop-messages", c.dropMessages)
		c.action("/runs/{tenant}/{run}/reopen", c.reopen)

		c.page("/devices", c.devicesPage)
		c.action("/runs/{tenant}/{run}/end-holds", c.endHolds)
		c.action("/runs/{tenant}/{run}/lock", c.lock)
		c.action("/runs/{tenant}/{run}/unlock", c.unlock)

		c.actionPage("/send", c.sendPage)
		c.action("/send", c.send)
		c.page("/inputs/{n}", c.inputPage)
		c.page("/dead", c.deadPage)
		for _, queue := range []ops.Queue{ops.Inbox, ops.Outbox} {
			c.action("/"+string(queue)+"/requeue", c.handleRows(queue, ops.Requeue))
			c.action("/"+string(queue)+"/drop", c.handleRows(queue, ops.Drop))
		}

		c.page("/approvals", c.approvalsPage)
		c.page("/calls/{id}", c.callPage)
		c.action("/calls/{id}/{decision}", c.decide)
		c.action("/reload", c.reload)
		c.page("/setup", c.setupPage)
		c.page("/audit", c.auditPage)
	} else {
		c.page("/{$}", c.fleetPage)
	}

	if o.Fold != nil {
		c.page("/fleet", c.fleetPage)
		c.page("/fleet/{node}", c.fleetNodePage)
		c.action("/fleet/{node}/retire", c.retireNode)
		c.page("/events", c.eventsPage)
		c.page("/waiting", c.waitingPage)
	}
	return c
}

// HasRoute implements httpapi.API. It reports whether the request's path is that of a page, a form or an asset.
func (c *Console) HasRoute(r *http.Request) bool {
	_, pattern := c.mux.Handler(r)
	return pattern != "" && pattern != "GET /"
}

// contentSecurityPolicy allows no inline script or style, no eval, no other origin and no framing.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("Referrer-Policy", "same-origin") // with no-referrer, browsers would send forms with the origin null
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	c.mux.ServeHTTP(w, r)
}
