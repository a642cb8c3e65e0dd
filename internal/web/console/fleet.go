package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/web/httpapi"
)

// maxFleet is the number of nodes that the summary of the fleet covers.
const maxFleet = 5000

var fleetColumns = columns{"Node", "Status", "Last seen", "#Lag", "#Unconfirmed", "#Runs with gaps", "#Parked events"}

func (c *Console) fleetPage(ctx context.Context, r *http.Request) (view, error) {
	all, subscribed, err := c.Fold.Nodes(ctx, "", maxFleet)
	if err != nil {
		return view{}, err
	}
	after := field(r, "after")
	nodes := slices.DeleteFunc(slices.Clone(all), func(n fold.NodeInfo) bool { return n.Node <= after })
	if len(all) == maxFleet && len(nodes) <= pageRows {
		if nodes, _, err = c.Fold.Nodes(ctx, after, pageRows+1); err != nil {
			return view{}, err
		}
	}
	next := ""
	if len(nodes) > pageRows {
		nodes = nodes[:pageRows]
		next = withQuery("/fleet", "after", nodes[pageRows-1].Node)
	}
	checks := c.Readiness(ctx).Checks
	if c.Node != nil { // the others are about the node of this process
		checks = slices.DeleteFunc(checks, func(check httpapi.CheckResult) bool { return check.Name != "fold" })
	}
	content := fleetColumns.table(g.Map(nodes, func(n fold.NodeInfo) g.Node {
		return fleetColumns.row("node:"+n.Node, h.Strong(link(pathOf("fleet", n.Node), n.Node)), badge(n.Status), lastSeen(&n), lag(&n),
			g.Text(quantity(n.Unconfirmed)), alarming(n.IncompleteRuns), g.Text(quantity(n.Parked)))
	}))
	if len(nodes) == 0 {
		content = emptyState("No nodes yet", g.Text("A node appears here when it connects to this fold's broker with the same topic root."))
	}
	tone, summary := fleetHealth(all, subscribed, checks)
	return view{title: "Fleet", section: "/fleet", body: g.Group{
		pageHeader(g.Text("Fleet"), nil), healthBanner(tone, summary, checks),
		card("nodes", "Nodes", content, g.If(len(nodes) > 0, padded(h.P(h.Class("muted small"), g.Text("Lag is the time from the commit of a node's last event "+
			"to its arrival. Unconfirmed shipments have been announced, but not yet checked. Parked events wait for a gap to be filled.")))),
			pager(when(after != "", "/fleet"), "First page", next, "Next page")),
		chart("throughput", "Throughput", "Up to 15 minutes, since the process started.", c.history.recent(),
			series{"Events stored/s", func(s sample) *float64 { return s.stored }}),
	}}, nil
}

// fleetHealth sums up a fold in one sentence. The tone is good only if every node is online and no event is known to be missing.
func fleetHealth(nodes []fold.NodeInfo, subscribed bool, checks []httpapi.CheckResult) (tone, summary string) {
	if failing := subjectsWith("failing", checks); len(failing) > 0 {
		return "bad", "The fold is not working: there is a problem with " + joinWords(failing) + "."
	}
	var online, incomplete int64
	for i := range nodes {
		if incomplete += nodes[i].IncompleteRuns; nodes[i].Status == "online" {
			online++
		}
	}
	total, missing := int64(len(nodes)), "events missing in "+plural(incomplete, "run")
	summary = fmt.Sprintf("%s of %s%s online", quantity(online), when(total == maxFleet, "the first "), plural(total, "node"))
	switch degraded := subjectsWith("degraded", checks); {
	case !subscribed:
		return "warn", "The fold is not connected to its broker, so the status of the nodes is unknown" + when(incomplete > 0, ", with "+missing) + "."
	case incomplete > 0:
		return "warn", summary + ", with " + missing + "."
	case len(degraded) > 0:
		return "warn", summary + ", but there is a problem with " + joinWords(degraded) + "."
	case total == 0:
		return "", "The fold is connected, and is waiting for its first node."
	case online < total || total == maxFleet:
		return "warn", summary + "; the events of the others arrive when they reconnect."
	}
	return "good", summary + ", with no known gaps."
}

func lastSeen(n *fold.NodeInfo) g.Node {
	if n.LastSeen.IsZero() {
		return muted(g.Text("never"))
	}
	return relativeTime(n.LastSeen.UnixMicro())
}

func lag(n *fold.NodeInfo) g.Node {
	if n.Delay == nil {
		return muted(g.Text("unknown"))
	}
	return g.Text(duration(*n.Delay))
}

// alarming highlights a count that should be zero.
func alarming(n int64) g.Node {
	if n == 0 {
		return g.Text("0")
	}
	return tonedBadge("bad", quantity(n))
}

var gapColumns = columns{"Run", "Branch", "#After LSN", "#Missing LSN"}

var nodeAdvice = map[string]string{
	"offline": "The node is not connected to the broker. If it is running, its agents continue, and its events arrive when it reconnects.",
	"silent":  "The node is announced as online, but does not answer the fold's probes: " + fold.SilentCause + ".",
	"unknown": "The fold is not connected to its broker, or has not received this node's state yet.",
}

func (c *Console) fleetNodePage(ctx context.Context, r *http.Request) (view, error) {
	n, err := c.findNode(ctx, r.PathValue("node"))
	if err != nil {
		return view{}, err
	}
	gaps, err := c.Fold.Gaps(ctx, n.Node, pageRows)
	if err != nil {
		return view{}, err
	}
	content := g.Group{gapColumns.table(g.Map(gaps, func(f fold.Finding) g.Node {
		return gapColumns.row("", link(withQuery("/events", "node", f.Node, "tenant", f.Tenant, "run", f.Run), runName(f.Tenant, f.Run)), code(f.Branch),
			g.Text(decimal(f.After)), g.Text(decimal(f.Missing)))
	})), padded(h.P(g.If(len(gaps) == pageRows, g.Textf("These are the first %d gaps. ", pageRows)),
		g.Text("The fold requests missing events until they arrive. If the node was permanently removed, accept their loss with "), code("postrider fold accept "+n.Node), g.Text(".")))}
	if len(gaps) == 0 {
		content = g.Group{emptyState("No known gaps", g.Text("The fold knows of no event of this node that it has not received."))}
	}
	return view{title: n.Node, section: "/fleet", body: g.Group{
		pageHeader(g.Group{text(n.Node), g.Text(" "), badge(n.Status)}, nil, linkButton(withQuery("/events", "node", n.Node), "Browse its events")),
		g.If(nodeAdvice[n.Status] != "", notice("warn", g.Text(nodeAdvice[n.Status]))),
		card("node", "Delivery", padded(h.Dl(h.Class("facts figures"), fact(true, "Last seen", lastSeen(n)), fact(true, "Lag", lag(n)),
			fact(true, "Unconfirmed shipments", g.Text(quantity(n.Unconfirmed))), fact(true, "Runs with gaps", g.Text(quantity(n.IncompleteRuns))),
			fact(true, "Parked events", g.Text(quantity(n.Parked)))))),
		card("gaps", "Gaps", content),
	}}, nil
}

func (c *Console) findNode(ctx context.Context, name string) (*fold.NodeInfo, error) {
	// Names are ASCII, so no other name sorts between this text and the node's.
	justBefore := name[:len(name)-1] + string(rune(name[len(name)-1]-1)) + "\U0010ffff"
	nodes, _, err := c.Fold.Nodes(ctx, justBefore, 1)
	if err != nil {
		return nil, err
	}
	if len(nodes) == 0 || nodes[0].Node != name {
		return nil, fmt.Errorf("%w: the fold knows no node %.70q", executor.ErrNotFound, name)
	}
	return &nodes[0], nil
}
