package console

import (
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/web/httpapi"
)

// htmxConfig turns off the features that the Content-Security-Policy forbids, or that the console does not use. It keeps
// the text of an error out of the page, because live.js shows it.
const htmxConfig = `{"includeIndicatorCSS":false,"defaultSettleDelay":0,"history":false,"defaultTimeout":45000,` +
	`"noSwap":[204,304,"4xx","5xx"]}`

var scripts = []string{
	"vendor/htmx.min.js", "vendor/idiomorph.min.js", "vendor/uPlot.iife.min.js", "live.js", "times.js", "charts.js",
}

func document(title string, head g.Node, body ...g.Node) g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(h.Meta(h.Charset("utf-8")), h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.TitleEl(g.Text(title)), h.Link(h.Rel("icon"), h.Href(assetURL("icon.svg"))),
			head, h.Link(h.Rel("stylesheet"), h.Href(assetURL("console.css")))),
		h.Body(body...)))
}

// standalone is a page for a visitor who has no admin access.
func standalone(title string, content ...g.Node) g.Node {
	return document(title+" · Postrider", nil,
		h.Main(h.Class("standalone"), h.Div(h.Class("brand"), logo(), g.Text("Postrider")),
			h.Div(h.Class("card padded stack"), h.H1(g.Text(title)), g.Group(content))))
}

// layout is a page of the console. A refresh replaces the element "app". The connection status and the messages are outside it.
func (c *Console) layout(r *http.Request, v view, badges counts) g.Node {
	head := g.Group{
		h.Meta(h.Name("htmx-config"), h.Content(htmxConfig)),
		h.Link(h.Rel("stylesheet"), h.Href(assetURL("vendor/uPlot.min.css"))),
		g.Map(scripts, func(name string) g.Node { return h.Script(h.Defer(), h.Src(assetURL(name))) }),
	}
	return document(v.title+" · "+c.name()+" · Postrider", head,
		h.A(h.Class("skip"), h.Href("#main"), g.Text("Skip to the content")),
		c.topBar(v, httpapi.HolderOf(r.Context())),
		h.Div(h.ID("connection-lost"), h.Role("alert")),
		h.Div(h.ID("app"), c.navigation(v.section, badges), h.Main(h.ID("main"), h.TabIndex("-1"), v.body)),
		h.Footer(h.Span(g.Text("Time zone: "), h.Span(h.ID("zone"), g.Text("UTC"))), h.Span(
			link("/openapi.json", "/openapi.json"), g.Text(" "), monitoringLinks(), g.Text(" "),
			link(assetURL("vendor/LICENSES.txt"), "Licenses"))),
		h.Div(h.Class("toasts"),
			h.Div(h.ID("confirmation"), h.Role("status"), g.Text(confirmations[r.URL.Query().Get("done")])),
			h.Div(h.ID("failure"), h.Role("alert"))),
		poller(r, v))
}

// poller refreshes the page. For a static page it only checks the connection.
func poller(r *http.Request, v view) g.Node {
	target := g.Group{
		g.Attr("hx-get", currentURL(r)), g.Attr("hx-swap", "morph"), g.Attr("hx-select", "#app"), g.Attr("hx-target", "#app"),
	}
	if v.static {
		target = g.Group{g.Attr("hx-get", "/ping"), g.Attr("hx-swap", "none")}
	}
	return h.Div(h.ID("poller"), target, g.Attr("hx-trigger", "every 2s, refresh"), g.Attr("hx-sync", "this:drop"),
		g.Attr("hx-config", `{"timeout":20000}`))
}

func (c *Console) name() string {
	if c.Node != nil {
		return c.Node.Name
	}
	return c.Fold.Name()
}

func (c *Console) topBar(v view, holder httpapi.Holder) g.Node {
	kind := "Node"
	if c.Node == nil {
		kind = "Fold"
	}
	return h.Header(h.Class("top"),
		h.A(h.Class("brand"), h.Href("/"), logo(), h.Span(g.Text("Postrider"))),
		h.Span(h.Class("process"), h.Span(h.Class("muted"), g.Text(kind+" ")), text(c.name())),
		h.Span(h.ID("connection"), g.If(v.static, h.Data("static", ""))),
		g.If(!v.static, h.Button(h.ID("pause"), h.Type("button"), h.Class("quiet"), g.Attr("hidden"), g.Text("Pause updates"))),
		holderLabel(holder),
		g.If(c.Access.RequiresLogin(), h.Form(h.Method("post"), h.Action("/logout"), button("Log out", "quiet"))))
}

func (c *Console) navigation(section string, n counts) g.Node {
	item := func(path, label string, count int64) g.Node {
		return h.A(h.ID("nav"+path), h.Href(path), g.If(path == section, h.Aria("current", "page")), g.Text(label),
			g.If(count > 0, h.Span(h.Class("count"), g.Text(" "+quantity(count)))))
	}
	both := c.Node != nil && c.Fold != nil
	heading := func(label string) g.Node { return g.If(both, h.Span(h.Class("group"), g.Text(label))) }
	return h.Nav(h.Aria("label", "Main"),
		g.If(c.Node != nil, g.Group{heading("Node"), item("/", "Overview", 0), item("/runs", "Runs", 0),
			g.If(n.hasDevices, item("/devices", "Devices", 0)),
			item("/approvals", "Approvals", n.AwaitingApproval+n.UncertainCalls),
			item("/dead", "Dead letters", n.deadLetters()),
			item("/setup", "Setup", 0), item("/audit", "Audit log", 0)}),
		g.If(c.Fold != nil, g.Group{heading("Fold"), item("/fleet", "Fleet", 0),
			item("/waiting", "Waiting", n.fleetWaiting), item("/events", "Events", 0)}))
}

func logo() g.Node {
	return h.Img(h.Src(assetURL("icon.svg")), h.Alt(""), h.Width("24"), h.Height("24"))
}

func monitoringLinks() g.Node {
	return g.Group{link("/metrics", "/metrics"), g.Text(" "), link("/livez", "/livez"), g.Text(" "), link("/readyz", "/readyz")}
}
