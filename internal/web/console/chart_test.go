package console_test

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

// wantLines checks the table under a chart. Each line is its label, count, lowest, highest and latest value.
func (p *page) wantLines(want ...string) *page {
	p.t.Helper()
	var got []string
	for _, row := range elements(p.root, "tr") {
		if cells := elements(row, "td"); len(cells) == 6 && attribute(cells[1], "data-label") == "Values" {
			got = append(got, fmt.Sprintf("%s %s %s %s %s",
				textOf(cells[0]), textOf(cells[1]), textOf(cells[2]), textOf(cells[3]), textOf(cells[4])))
		}
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("%s has the lines %q, want %q", p.Request.URL, got, want)
	}
	return p
}

func (p *page) offeredFields() (fields []string) {
	for _, group := range elements(p.root, "optgroup") {
		for _, option := range elements(group, "option") {
			fields = append(fields, attribute(option, "value"))
		}
	}
	return fields
}

func TestChartOfARun(t *testing.T) {
	s := newSite(t, nil)
	for _, data := range []string{`{"K\u00fcche":{"t":20.50}}`, `{"Küche":{"t":null}}`, `{"Küche":{"t":"-3"}}`, `{}`, `7`} {
		s.send("valve", "read", data)
	}
	s.send("valve", "target", `{"Küche":{"t":9007199254740993}}`)

	p := s.get("/runs/default/valve").wantLines()
	want := []string{"input:", "input:Küche.t", "state:", "state:Küche.t", "event:", "event:Küche.t"}
	if got := p.offeredFields(); !slices.Equal(got, want) {
		t.Errorf("the page offers %q, want %q", got, want)
	}

	p.wantText("Input: Küche.t").wantText("State: Küche.t").wantText("Event: Küche.t").wantText("Last 5 minutes")

	chart := func(field, more string) *page {
		return s.get("/runs/default/valve?field=" + url.QueryEscape(field) + more)
	}
	const big = "9007199254740993"
	chart("input:Küche.t", "&period=1h").wantText("Every stored value").wantLines("read 2 -3 20.50 -3", "target 1 "+big+" "+big+" "+big)
	chart("state:Küche.t", "").wantLines("State: Küche.t 3 -3 " + big + " " + big)
	chart("event:", "").wantLines("echoed 1 7 7 7")
	chart("event:", "&period=2999-01-01T00:00:00Z").wantText("No values").wantNoText("in the part").wantLines()
	chart("event:", "&period=2999-01-01T22:20").wantStatus(200).wantText("No values")
	chart("event:", "&period=2001-01-01").wantLines("echoed 1 7 7 7")
	chart("t", "").wantStatus(400).wantText("must start with input: or state: or event:")
	chart("state:a[", "").wantStatus(400).wantText("is not a path")
	chart("state:a", "&period=soon").wantStatus(400).wantText("neither a duration")
}

func TestChartLeavesOutAWorkflowsJournal(t *testing.T) {
	s := newSite(t, nil)
	s.send("order", "start", `{"postrider_journal":1}`)
	want := []string{"input:postrider_journal", "event:postrider_journal"}
	if got := s.get("/runs/default/order?fields=all").offeredFields(); !slices.Equal(got, want) {
		t.Errorf("the page offers %q", got)
	}
}

func TestChartHasALinePerTopic(t *testing.T) {
	s := newSite(t, nil)
	for i, topic := range []string{"bath/temperature", "bath/humidity", "bath/temperature"} {
		_, err := executor.Submit(t.Context(), s.Store(), executor.Input{Tenant: "default", Agent: "a", Run: "bath",
			Type: "mqtt.message", Source: "mqtt:" + topic, Data: fmt.Appendf(nil, `{"json":%d}`, i)})
		must(t, err)
	}
	s.await("/runs/default/bath", "Step 3")
	s.get("/runs/default/bath?field=input:json").wantLines("bath/humidity 1 1 1 1", "bath/temperature 2 0 2 2")
}

func TestChartFollowsTheBranch(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Dev = &node.Dev{} })
	for i := 1; i <= 20; i++ {
		s.send("valve", "read", fmt.Sprintf(`{"t":%d}`, i))
	}
	abandoned := s.show("valve").Branch
	s.await("/events?field=event:t", `{"t":20}`)
	_, err := admin.Rewinding{Tenant: "default", Run: "valve", To: 17, Reason: "test"}.Do(t.Context(), s.Store())
	must(t, err)
	s.send("valve", "read", `{"t":-1}`)

	for field, label := range map[string]string{"input:t": "read", "state:t": "State: t", "event:t": "echoed"} {
		s.get("/runs/default/valve?field=" + field).wantLines(label + " 18 -1 17 -1").wantNoText("Retention has deleted")
		s.get("/runs/default/valve?branch=" + abandoned + "&field=" + field).wantLines(label + " 20 1 20 20")
	}

	s.send("Спальня", "read", `{"t":99}`)
	s.await("/events", `{"t":99}`)
	s.await("/events?field=event:t", `{"t":-1}`)
	s.get("/events?field=event:t").wantLines("Спальня 1 99 99 99", "valve 18 -1 17 -1")
	s.get("/events?field=event:t&run=" + url.QueryEscape("Спальня")).wantLines("Спальня 1 99 99 99")
}

func TestChartFindsOlderFieldsAndReportsRetention(t *testing.T) {
	s := newSite(t, nil)
	s.send("valve", "read", `{"battery":80}`)
	for i := range 20 {
		s.send("valve", "read", fmt.Sprintf(`{"t":%d}`, i))
	}
	p := s.get("/runs/default/valve")
	if before, after := p.offeredFields(), p.follow("Look for more fields").offeredFields(); slices.Contains(before, "input:battery") ||
		strings.Count(strings.Join(after, " "), "battery") != 3 {
		t.Errorf("the page offers %q, and then %q", before, after)
	}

	must(t, s.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE run SET oldest = 12")
		if err == nil {
			_, _, err = tx.Exec(ctx, "UPDATE branch SET gone_lsn = head_lsn - 3")
		}
		return err
	}))
	s.get("/runs/default/valve?field=state:t").wantLines("State: t 10 10 19 19").wantText("Retention has deleted the steps before 2")
	s.get("/runs/default/valve?field=event:t").wantLines("echoed 3 17 19 19").wantText("Retention has deleted the records before 2")
}

func TestChartOfTheRunsThatASearchFinds(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Dev = &node.Dev{} })
	for i, run := range []string{"valve-1", "valve-2", "pump", "Спальня"} {
		s.send(run, "read", fmt.Sprintf(`{"t":%d}`, i))
		s.await("/events", fmt.Sprintf(`{"t":%d}`, i))
	}

	s.get("/events?field=event:t&run=valve").wantLines("valve-1 1 0 0 0", "valve-2 1 1 1 1").wantText("Every stored value")
	s.get("/events?field=event:t&run=" + url.QueryEscape("спальн")).wantLines("Спальня 1 3 3 3")
	s.get("/events?field=event:t&run=valve&type=other").wantLines().wantText("No values")
	s.get("/events?field=event:t&run=valve&after=default/valve-1/n1").wantNoText("Every stored value").
		wantText("Other runs may have values")
	if got := s.get("/events?run=valve").follow("Look for more fields").offeredFields(); !slices.Equal(got, []string{"event:t"}) {
		t.Errorf("the page offers %q", got)
	}
}

func TestChartTellsSimilarNamesApart(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Dev = &node.Dev{} })
	similar := []string{"Küche", "Küche ", "Ku\u0308che"}
	for i, run := range append(similar, "Bad\u202egpj") {
		s.send(run, "read", fmt.Sprintf(`{"t":%d}`, i))
		s.await("/events", fmt.Sprintf(`{"t":%d}`, i))
	}

	p := s.get("/events?field=event:t")
	legend := attribute(elements(p.root, "figure")[0], "data-plot")
	if want := `"Bad\u003cU+202E\u003egpj"`; !strings.Contains(legend, want) {
		t.Errorf("the legend lacks %s: %s", want, legend)
	}
	for _, name := range similar {
		want := "· " + record.RunName(name)
		if p.wantText(want); !strings.Contains(legend, want) {
			t.Errorf("the legend lacks %s: %s", want, legend)
		}
	}
}

func TestChartIsOfferedOnlyForASeries(t *testing.T) {
	s := newSite(t, nil)
	s.send("order", "start", `7`)
	s.get("/runs/default/order").wantNoText("Chart")
	s.get("/runs/default/order?field=input:").wantLines("start 1 7 7 7")

	s.send("order", "start", `8`)
	s.get("/runs/default/order").wantText("Chart")
}
