package console

import (
	"context"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/fold"
	"postrider/internal/record"
)

var matchColumns = columns{"Matching run", "Node"}

// matchingRuns lists the fold's runs whose names contain the text in the event browser's field Run. It returns nil if there
// is no such run apart from those that f selects. searching means that the browser fetches the rest of the list.
func (c *Console) matchingRuns(
	ctx context.Context, r *http.Request, f fold.EventFilter,
) (list g.Node, searching bool, err error) {
	found, err := parseNumber("found", field(r, "found")) // by the earlier requests for this page
	if err != nil || f.Run == "" {
		return nil, false, err
	}

	var after *fold.RunInfo
	if at := strings.Split(field(r, "after"), "/"); len(at) == 3 {
		after = &fold.RunInfo{Tenant: at[0], Run: at[1], Node: at[2]}
	}
	search := fold.RunSearch{RunFilter: fold.RunFilter{Tenant: f.Tenant, Node: f.Node}, Text: field(r, "run"), NamesOnly: true}
	limit := int(max(pageRows-found, 1))
	runs, next, err := c.Fold.FindRuns(ctx, search, after, limit)
	if err != nil {
		return nil, false, err
	}

	here := withQuery(currentURL(r), "found", "", "after", "")
	var rows g.Group
	for _, run := range runs {
		if run.Run != f.Run {
			rows = append(rows, matchRow(&run, here))
		}
	}
	found += int64(len(rows))

	switch {
	case next != nil:
		more := withQuery(here, "after", next.Tenant+"/"+next.Run+"/"+next.Node)
		searching = len(runs) < limit
		rows = append(rows, continuationRow(searching, more, found, "#events", len(matchColumns)))
	case found == 0 && after == nil:
		return nil, false, nil
	case found == 0:
		rows = append(rows, wideRow(h.Td(h.ColSpan("2"), emptyState("No run matches", g.Text("Try a shorter part of the name.")))))
	}

	return matchColumns.table(rows), searching, nil
}

// matchRow links to a run's events. It keeps the other filters of the page at the URL here.
func matchRow(run *fold.RunInfo, here string) g.Node {
	events := withQuery(here, "node", run.Node, "tenant", when(run.Tenant != record.DefaultTenant, run.Tenant), "run", run.Run)
	name := g.Group{
		h.Strong(h.A(h.Href(events), knownRunLabel(run.Tenant, run.Run, run.OriginalName))),
		g.If(run.OriginalName != "", muted(g.Text(" "), code(run.Run))),
	}
	return matchColumns.row("match:"+run.Tenant+":"+run.Run+":"+run.Node, name, link(pathOf("fleet", run.Node), run.Node))
}
