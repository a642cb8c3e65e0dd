package console

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/series"
)

// chartSource is a kind of data that has fields.
type chartSource struct {
	name    string // names the source in the parameter field, and for query.SampleLineage
	heading string
	unit    string // what a sample consists of
	lines   string // what tells its lines apart
}

var (
	inputSource = chartSource{"input", "Inputs", "step", "Input"}
	stateSource = chartSource{"state", "State", "step", "Line"}
	eventSource = chartSource{"event", "Events", "record", "Event"}
	foldSource  = chartSource{"event", "Events", "event", "Run"}
)

// label names a field together with its source.
func (s chartSource) label(path string) string { return capitalize(s.name) + ": " + fieldLabel(path) }

// chartChoice is what a request asks of a page's chart, and the fields that the page offers.
type chartChoice struct {
	here    string
	sources []chartSource
	offered map[string]series.Fields // keyed by source
	repeats bool                     // an offered field may have several values

	source chartSource
	field  series.Field // nil: no chart
	search bool         // look for fields in the whole period, and not only in the data that the page shows
}

// parseChartChoice reads the parameter field, which has the form SOURCE:PATH.
func parseChartChoice(r *http.Request, sources ...chartSource) (_ *chartChoice, err error) {
	c := &chartChoice{
		here: currentURL(r), sources: sources, offered: map[string]series.Fields{}, search: field(r, "fields") == "all",
	}
	var prefixes []string
	for _, s := range sources {
		c.offered[s.name], prefixes = series.Fields{}, append(prefixes, s.name+":")
	}

	chosen := field(r, "field")
	if chosen == "" {
		return c, nil
	}
	i := slices.IndexFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(chosen, prefix) })
	if i < 0 {
		return nil, invalid("field", "%.60q must start with %s", chosen, strings.Join(prefixes, " or "))
	}
	if c.field, err = series.ParseField(chosen[len(prefixes[i]):]); err != nil {
		return nil, invalid("field", "%v", err)
	}

	c.source = sources[i]
	c.offered[c.source.name][c.field.String()] = true
	return c, nil
}

// offer adds the fields of some documents, newest first. It runs for every refresh, so it limits the bytes it scans.
func (c *chartChoice) offer(source chartSource, documents [][]byte) {
	fields, left := c.offered[source.name], 64<<10
	if fields == nil {
		return
	}

	for _, document := range documents {
		if left <= 0 {
			c.repeats = c.repeats || len(fields) > 0
			return
		}
		left -= len(document)

		if !c.repeats {
			own := series.Fields{}
			own.Add(document)
			for path := range own {
				c.repeats = c.repeats || fields[path]
			}
		}
		fields.Add(document)
	}
}

// card shows the form and the chart, which may be nil. hasMore reports that the page does not show all data. The
// card is nil if the request does not ask for it and nothing suggests a series.
func (c *chartChoice) card(hasMore bool, chart g.Node, controls ...g.Node) g.Node {
	var options g.Group
	var full bool
	for _, source := range c.sources {
		if fields := c.offered[source.name]; len(fields) > 0 {
			options, full = append(options, c.fieldOptions(source)), full || len(fields) >= series.MaxFields
		}
	}

	more := g.If(hasMore && !c.search, link(withQuery(c.here, "fields", "all"), "Look for more fields"))
	switch {
	case c.field == nil && !c.search && !c.repeats && !hasMore:
		return nil
	case len(options) == 0:
		where := cmp.Or(when(c.search, "A search of the history found"), "The data on this page has")
		return card("chart", "Chart", padded(h.P(muted(g.Text(where+" no numeric field. ")), more)))
	}

	path, _, _ := strings.Cut(c.here, "?")
	form := h.Form(h.ID("chart-form"), h.Class("filters"), h.Method("get"), h.Action(path), c.otherParameters(),
		labeled("Field", h.Select(h.Name("field"), h.Option(h.Value(""), g.Text("None")), options)),
		g.Group(controls), actions(button("Draw", ""), more))
	return card("chart", "Chart", padded(form, g.If(full, chartNote(g.Textf(
		"The list is limited to %d fields of each kind. The URL can name any other.", series.MaxFields)))), chart)
}

func (c *chartChoice) fieldOptions(source chartSource) g.Node {
	paths := slices.Sorted(maps.Keys(c.offered[source.name]))
	return h.OptGroup(g.Attr("label", source.heading), g.Map(paths, func(path string) g.Node {
		selected := c.field != nil && source == c.source && path == c.field.String()
		label := cmp.Or(when(len(c.sources) > 1, source.label(path)), fieldLabel(path)) // a closed list hides the heading
		return h.Option(h.Value(source.name+":"+path), g.If(selected, h.Selected()), g.Text(label))
	}))
}

func fieldLabel(path string) string { return cmp.Or(path, "(the whole value)") }

// otherParameters keeps the page's filters and position when the form is sent.
func (c *chartChoice) otherParameters() (inputs g.Group) {
	_, query, _ := strings.Cut(withQuery(c.here, "field", "", "fields", "", "period", ""), "?")
	values, _ := url.ParseQuery(query) // withQuery has encoded it
	for _, name := range slices.Sorted(maps.Keys(values)) {
		inputs = append(inputs, g.If(values.Get(name) != "", hidden(name, values.Get(name))))
	}
	return inputs
}

// periodInput offers the usual periods, and any other that the URL has.
func periodInput(selected string) g.Node {
	periods := [][2]string{
		{"", "Everything"}, {"1m", "Last minute"}, {"5m", "Last 5 minutes"}, {"1h", "Last hour"},
		{"24h", "Last day"}, {"7d", "Last week"}, {"30d", "Last 30 days"},
	}
	if !slices.ContainsFunc(periods, func(p [2]string) bool { return p[0] == selected }) {
		periods = append(periods, [2]string{selected, "Since " + selected})
	}
	return labeled("Period", h.Select(h.Name("period"), g.Map(periods, func(p [2]string) g.Node {
		return h.Option(h.Value(p[0]), g.If(p[0] == selected, h.Selected()), g.Text(p[1]))
	})))
}
