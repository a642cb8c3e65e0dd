package console

import (
	"context"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/fold"
	"postrider/internal/ops"
	"postrider/internal/record"
)

var matchColumns = columns{"Matching run", "Node", "Waiting"}

// runMatches is a page of the fold's runs whose names contain the text in the event browser's field Run.
type runMatches struct {
	table     g.Node
	runs      []fold.RunInfo
	partial   bool // other pages may have more runs
	searching bool // the browser fetches the rest of the table
}

// matchingRuns returns the zero value if no run matches apart from those that f selects.
func (c *Console) matchingRuns(ctx context.Context, r *http.Request, f fold.EventFilter) (runMatches, error) {
	found, err := parseNumber("found", field(r, "found")) // by the earlier requests for this page
	if err != nil || f.Run == "" {
		return runMatches{}, err
	}

	var after *fold.RunInfo
	if at := strings.Split(field(r, "after"), "/"); len(at) == 3 {
		after = &fold.RunInfo{Tenant: at[0], Run: at[1], Node: at[2]}
	}
	search := fold.RunSearch{Tenant: f.Tenant, Node: f.Node, Text: field(r, "run"), NamesOnly: true}
	limit := int(max(pageRows-found, 1))
	runs, next, err := c.Fold.FindRuns(ctx, search, after, limit)
	if err != nil {
		return runMatches{}, err
	}

	here := withQuery(currentURL(r), "found", "", "after", "")
	var rows g.Group
	for _, run := range runs {
		if run.Run != f.Run {
			rows = append(rows, matchRow(&run, here))
		}
	}
	found += int64(len(rows))

	m := runMatches{runs: runs, partial: after != nil || next != nil}
	switch {
	case next != nil:
		more := withQuery(here, "after", next.Tenant+"/"+next.Run+"/"+next.Node)
		m.searching = len(runs) < limit
		rows = append(rows, continuationRow(m.searching, more, found, "#events", len(matchColumns)))
	case found == 0 && after == nil:
		return runMatches{}, nil
	case found == 0:
		rows = append(rows, wideRow(h.Td(h.ColSpan("3"), emptyState("No run matches", g.Text("Try a shorter part of the name.")))))
	}

	m.table = matchColumns.table(rows)
	return m, nil
}

// matchRow links to a run's events. It keeps the other filters of the page at the URL here.
func matchRow(run *fold.RunInfo, here string) g.Node {
	events := withQuery(here, "node", run.Node, "tenant", when(run.Tenant != record.DefaultTenant, run.Tenant), "run", run.Run)
	name := g.Group{
		h.Strong(h.A(h.Href(events), knownRunLabel(run.Tenant, run.Run, run.OriginalName))),
		g.If(run.OriginalName != "", muted(g.Text(" "), code(run.Run))),
	}
	waits := ops.FoldRunWaits(run)
	return matchColumns.row("match:"+run.Tenant+":"+run.Run+":"+run.Node, name, link(pathOf("fleet", run.Node), run.Node),
		g.If(waits != "", text(waits)))
}
