package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/series"
)

// runChart returns the chart of a run's page. Unless the request asks for a field or a search, it reads nothing, and
// offers the fields of the steps that the page shows.
func (c *Console) runChart(
	ctx context.Context, r *http.Request, d *query.RunDetail, branch string, steps []step,
) (g.Node, error) {
	sources := []chartSource{inputSource, stateSource, eventSource}
	if journal.Is(d.State) { // its numbers belong to the SDK
		sources = []chartSource{inputSource, eventSource}
	}
	choice, err := parseChartChoice(r, sources...)
	if err != nil {
		return nil, err
	}
	period := series.Always
	if since, err := parseTime(field(r, "period")); err != nil {
		return nil, invalid("period", "%.40q is neither a duration, such as 90m or 7d, nor a time", field(r, "period"))
	} else if !since.IsZero() {
		period.Since = since.UnixMicro()
	}

	choice.offerSteps(steps)
	budget := series.DefaultBudget
	if choice.search {
		budget = budget.Share(2)
		for _, source := range choice.sources {
			found := series.Collector{Fields: choice.offered[source.name]}
			_, err := query.SampleLineage(ctx, c.Node.Store, branch, source.name, period, budget.Share(len(choice.sources)), found.Add)
			if err != nil {
				return nil, err
			}
		}
	}

	var chart g.Node
	if choice.field != nil {
		values := series.Collector{Field: choice.field}
		f := fieldChart{source: choice.source, field: choice.field}
		f.coverage, err = query.SampleLineage(ctx, c.Node.Store, branch, choice.source.name, period, budget, values.Add)
		if err != nil {
			return nil, err
		}

		f.lines, f.omitted = values.Lines(true)
		for _, line := range f.lines {
			f.labels = append(f.labels, cmp.Or(lineLabel(&line), choice.source.label(choice.field.String())))
		}
		chart = f.render()
	}
	return choice.card(d.Step > int64(len(steps)), chart, periodInput(field(r, "period"))), nil
}

// lineLabel names a line of a run's chart by its type, and by its topic or subject. A state has neither.
func lineLabel(l *series.Line) string {
	kind, detail := record.Shorten(l.Group, 80), record.Shorten(l.Detail, 80)
	if detail != "" && kind != ingress.TypeRaw {
		return kind + " · " + detail
	}
	return cmp.Or(detail, kind)
}

func (c *chartChoice) offerSteps(steps []step) {
	var inputs, states, events [][]byte
	for i := range steps {
		s := &steps[i]
		if states = append(states, s.State); s.In != nil {
			inputs = append(inputs, s.In.Data)
		}
		for j := range s.Records {
			if r := &s.Records[j]; r.Kind == "event" && !strings.HasPrefix(r.Type, record.ReservedPrefix) {
				events = append(events, r.Data)
			}
		}
	}

	c.offer(inputSource, inputs)
	c.offer(stateSource, states)
	c.offer(eventSource, events)
}

// eventsChart is like runChart, for the event browser. The page shows either the listed events or the matches.
func (c *Console) eventsChart(
	ctx context.Context, r *http.Request, filter fold.EventFilter, matches runMatches, listed []fold.Event, hasMore bool,
) (g.Node, error) {
	choice, err := parseChartChoice(r, foldSource)
	if err != nil {
		return nil, err
	}

	var documents [][]byte
	for i := range listed {
		if filter.Type != "" || !strings.HasPrefix(listed[i].Type, record.ReservedPrefix) {
			documents = append(documents, listed[i].Data)
		}
	}
	choice.offer(foldSource, documents)

	budget := series.DefaultBudget
	if choice.search {
		budget = budget.Share(2)
		found := &series.Collector{Fields: choice.offered[foldSource.name]}
		if _, err := c.Fold.SampleEvents(ctx, filter, matches.runs, listed, budget, found); err != nil {
			return nil, err
		}
	}
	if choice.field == nil {
		return choice.card(hasMore, nil), nil
	}

	values := &series.Collector{Field: choice.field}
	f := fieldChart{source: foldSource, field: choice.field}
	if f.coverage, err = c.Fold.SampleEvents(ctx, filter, matches.runs, listed, budget, values); err != nil {
		return nil, err
	}
	f.coverage.MoreRuns = f.coverage.MoreRuns || matches.partial
	f.lines, f.omitted = values.Lines(false)
	if f.labels, err = c.runLabels(ctx, f.lines); err != nil {
		return nil, err
	}
	return choice.card(hasMore, f.render()), nil
}

// runLabels names the lines of Fold.SampleEvents. It adds the derived names if original names look alike, and the nodes
// if there are several.
func (c *Console) runLabels(ctx context.Context, lines []series.Line) (labels []string, err error) {
	type namedRun struct{ run, tenant, node, shown string }
	var runs []namedRun
	for _, line := range lines {
		names := strings.Split(line.Group, "/")
		r := namedRun{run: names[0], tenant: names[1], node: names[2], shown: names[0]}
		original, err := c.originalName(ctx, r.tenant, r.run)
		if err != nil {
			return nil, err
		}
		if !looksBlank(original) {
			r.shown = record.Shorten(original, 120)
		}
		runs = append(runs, r)
	}

	for _, r := range runs {
		ambiguous := r.shown != r.run && slices.ContainsFunc(runs, func(other namedRun) bool {
			return other.run != r.run && strings.EqualFold(appearance(other.shown), appearance(r.shown))
		})
		elsewhere := slices.ContainsFunc(runs, func(other namedRun) bool { return other.node != r.node })
		labels = append(labels, runName(r.tenant, r.shown+when(ambiguous, " · "+r.run))+when(elsewhere, " on "+r.node))
	}
	return labels, nil
}

// appearance normalizes a name, and removes its spaces and invisible characters.
func appearance(name string) string {
	return strings.Map(func(r rune) rune {
		if r == ' ' || !isVisible(r) {
			return -1
		}
		return r
	}, norm.NFKC.String(name))
}

// fieldChart is the values of one field over time.
type fieldChart struct {
	source   chartSource
	field    series.Field
	lines    []series.Line
	labels   []string // one for each line
	omitted  int      // lines that have values, but do not fit
	coverage series.Coverage
}

func (f *fieldChart) render() g.Node {
	name := fieldLabel(f.field.String())
	notes := h.Div(h.ID("chart-notes"), h.Class("chart-notes"), f.notes())
	if len(f.lines) == 0 {
		title := cmp.Or(when(f.coverage.Complete(), "No values"), "No values in the part that was read")
		return g.Group{emptyState(title, g.Group{g.Text("The chart needs a number in "), code(name), g.Text(".")}), notes}
	}

	// The values stay text, so that the legend shows the digits that they were written with.
	type plotLine struct {
		Times  []int64  `json:"times"` // Unix milliseconds
		Values []string `json:"values"`
	}
	var plot struct {
		Labels []string   `json:"labels"`
		Lines  []plotLine `json:"lines"`
	}
	for i, line := range f.lines {
		var p plotLine
		for _, point := range line.Points {
			p.Times, p.Values = append(p.Times, point.TimeUS/1000), append(p.Values, point.Text)
		}
		plot.Labels, plot.Lines = append(plot.Labels, legendText(f.labels[i])), append(plot.Lines, p)
	}
	data, _ := json.Marshal(plot) // has only strings and integers

	return g.Group{
		h.Figure(h.ID("chart-figure"), h.Data("plot", string(data)), h.Aria("label", name+" over time"),
			h.Div(h.ID("chart-canvas"), h.Class("plot"), h.Data("keep", ""))),
		notes, f.summary(),
	}
}

// legendText is like text, for a legend, which has no markup.
func legendText(label string) string {
	var b strings.Builder
	for _, r := range label {
		if unicode.IsGraphic(r) || unicode.Is(unicode.Join_Control, r) {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, "<U+%04X>", r)
		}
	}
	return b.String()
}

// summary is the chart as text.
func (f *fieldChart) summary() g.Node {
	headings := columns{f.source.lines, "#Values", "#Lowest", "#Highest", "#Latest", "Latest at"}
	var rows g.Group
	for i, line := range f.lines {
		lowest, highest := line.Extremes()
		latest := line.Points[len(line.Points)-1]
		rows = append(rows, headings.row("", text(f.labels[i]), g.Text(quantity(int64(len(line.Points)))),
			g.Text(lowest.Text), g.Text(highest.Text), g.Text(latest.Text), timestamp(latest.TimeUS)))
	}
	return headings.table(rows)
}

func chartNote(content ...g.Node) g.Node { return h.P(h.Class("muted small"), g.Group(content)) }

// notes says what the chart leaves out.
func (f *fieldChart) notes() (notes g.Group) {
	c, isFold := &f.coverage, f.source == foldSource
	add := func(show bool, content ...g.Node) { notes = append(notes, g.If(show, chartNote(content...))) }

	add(c.Complete() && !c.Missing && f.omitted == 0 && len(f.lines) > 0, g.Text("Every stored value of the period is shown."))
	add(c.Unread > 0, tonedBadge("warn", "Sampled"), g.Textf(" %s of about %s were read, spread over the period. ",
		quantity(c.Read), plural(roughly(c.Read+c.Unread, c.Read), f.source.unit)),
		g.Text("Peaks between the samples can be missing, also from the table. A shorter period shows more."))
	add(c.ClockChanged, g.Text("The clock went backward during this history, so values of the period can be missing."))

	if others := int64(f.omitted + c.Skipped); isFold {
		add(others > 0 || c.MoreRuns,
			g.If(others > 0, g.Textf("Not drawn: %s%s with values. ", when(c.MoreRuns, "at least "), plural(others, "other run"))),
			g.If(others == 0, g.Text("Other runs may have values. ")),
			g.Textf("A chart shows up to %d runs, the first by name with recent values. ", series.MaxLines),
			g.Text("Filter by run or node to see the others."))
	} else {
		add(others > 0, g.Textf("Not drawn: %s. A chart shows the first %d by name.", plural(others, "other type"), series.MaxLines))
	}
	add(slices.ContainsFunc(f.lines, func(l series.Line) bool { return l.Mixed }), g.Text(cmp.Or(
		when(isFold, "A line combines events of several types. Filter by type to separate them."),
		"A line combines several topics or subjects, because they are too many to draw separately.")))

	add(c.Pruned, g.Textf("Retention has deleted the %ss", f.source.unit),
		g.If(c.KeptSinceUS != 0, g.Group{g.Text(" before "), timestamp(c.KeptSinceUS)}), g.Text("."))
	add(c.Missing, g.Text("Some events of these runs have not reached the fold yet. The later ones appear when they have."))
	add(c.Lost, g.Text("A node has deleted some events of these runs before the fold received them."))
	return notes
}

// roughly rounds an estimate to two digits, unless it would no longer exceed floor.
func roughly(n, floor int64) int64 {
	unit := int64(math.Pow10(max(len(decimal(n))-2, 0)))
	if rounded := (n + unit/2) / unit * unit; rounded > floor {
		return rounded
	}
	return n
}
