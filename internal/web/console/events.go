package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/fold"
	"postrider/internal/ops"
	"postrider/internal/record"
)

var eventColumns = columns{"Time", "Node", "Run", "Type", "Data"}

func (c *Console) eventsPage(ctx context.Context, r *http.Request) (_ view, err error) {
	f := fold.EventFilter{Tenant: field(r, "tenant"), Node: field(r, "node"), Type: field(r, "type")}
	if run := field(r, "run"); run != "" {
		f.Run = record.ResolveRun(run)
	}
	var sinceErr, untilErr error
	f.Since, sinceErr = parseTime(field(r, "since"))
	f.Until, untilErr = parseTime(field(r, "until"))
	badTime := cmp.Or(when(sinceErr != nil, "Since"), when(untilErr != nil, "Until"))
	before, err := parseEventCursor(field(r, "before"))
	if err != nil {
		return view{}, err
	}
	var events []fold.Event
	var more bool
	if badTime == "" {
		if events, more, err = c.Fold.EventsBefore(ctx, f, before, pageRows); err != nil {
			return view{}, err
		}
	}

	var matches runMatches
	if len(events) == 0 && badTime == "" && before == nil {
		if matches, err = c.matchingRuns(ctx, r, f); err != nil {
			return view{}, err
		}
	}
	var chart g.Node
	if badTime == "" && field(r, "found") == "" { // a search that continues takes only the table
		if chart, err = c.eventsChart(ctx, r, f, matches, events, more || before != nil || len(matches.runs) > 0); err != nil {
			return view{}, err
		}
	}

	tenants, err := c.Fold.Tenants(ctx, maxTenants)
	if err != nil {
		return view{}, err
	}
	here, next, filtered := currentURL(r), "", f != fold.EventFilter{}
	if more {
		next = withQuery(here, "before", eventCursor(&events[len(events)-1]))
	}
	content := eventColumns.table(g.Map(events, func(e fold.Event) g.Node { return eventRow(&e) }))
	switch {
	case len(events) > 0:
	case matches.table != nil:
		content = matches.table
	case badTime != "":
		content = emptyState(badTime+" is not a time", g.Text("Enter a duration before now, such as 90m or 7d, or a time such as 2030-01-01 06:00:00."))
	case filtered || before != nil:
		content = emptyState("No event matches",
			g.Text("Nodes and types must match exactly. Events that the fold's retention has deleted are not listed."),
			linkButton("/events", "Show all events"))
	default:
		content = emptyState("No events yet", g.Text("The events that agents emit appear here when they have arrived from the broker."))
	}
	return view{title: "Events", section: "/events", static: matches.searching, body: g.Group{
		pageHeader(g.Text("Events"), g.Text("Newest first, without those that a rewind or a restore has undone.")),
		filterForm("/events", filtered, textInput("Node", "node", f.Node), textInput("Run", "run", field(r, "run")), textInput("Type", "type", f.Type),
			textInput("Since", "since", field(r, "since"), h.Data("time", ""), h.Placeholder("1h, or a time")),
			textInput("Until", "until", field(r, "until"), h.Data("time", "")),
			g.If(field(r, "field") != "", hidden("field", field(r, "field"))),
			g.If(len(tenants) > 1 || f.Tenant != "", selectInput("Tenant", "tenant", f.Tenant, choices(tenants, f.Tenant)...))),
		chart,
		h.Div(h.ID("events"), h.Class("card"), content),
		pager(when(before != nil, withQuery(here, "before", "")), "Newest", next, "Older"),
	}}, nil
}

// parseTime takes a time without an offset as UTC, like the times on a page without scripts. Otherwise, times.js has
// added the browser's offset.
func parseTime(s string) (time.Time, error) {
	for _, layout := range []string{time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.Parse(layout, strings.Replace(s, "T", " ", 1)); err == nil {
			return t, nil
		}
	}
	return ops.ParsePastTime(s, time.Now())
}

func eventRow(e *fold.Event) g.Node {
	const maxData = 16 << 10
	id := fmt.Sprintf("event:%s:%s:%d", e.Node, e.Branch, e.LSN)
	return eventColumns.row(id, timestamp(e.Time.UnixMicro()), link(pathOf("fleet", e.Node), e.Node),
		eventsLink(e.Tenant, e.Node, e.Run),
		text(record.Shorten(e.Type, 100)),
		h.Details(h.Class("event"), h.Summary(code(inlineJSON(e.Data, inlineBytes))),
			h.Div(h.Class("stack"), jsonBlock(e.Data, maxData), facts(fact(e.Subject != "", "Subject", text(e.Subject)), fact(true, "Step", g.Text(decimal(e.Step))),
				fact(true, "Branch and LSN", code(e.Branch+"/"+decimal(e.LSN))), fact(e.Correlation != "", "Correlation", text(e.Correlation))))))
}

// eventCursor identifies an event in a URL. None of its names can contain a slash.
func eventCursor(e *fold.Event) string {
	return strings.Join([]string{decimal(e.Time.UnixMicro()), decimal(e.LSN), e.Tenant, e.Node, e.Run, e.Branch}, "/")
}

func parseEventCursor(s string) (*fold.Event, error) {
	if s == "" {
		return nil, nil
	}
	if parts := strings.Split(s, "/"); len(parts) == 6 {
		us, timeErr := strconv.ParseInt(parts[0], 10, 64)
		lsn, lsnErr := strconv.ParseInt(parts[1], 10, 64)
		if timeErr == nil && lsnErr == nil {
			return &fold.Event{Time: time.UnixMicro(us), LSN: lsn, Tenant: parts[2], Node: parts[3], Run: parts[4], Branch: parts[5]}, nil
		}
	}
	return nil, invalid("before", "is not a position in the list of events")
}
