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

	chart := func(field, more string) *page {
		return s.get("/runs/default/valve?field=" + url.QueryEscape(field) + more)
	}
	const big = "9007199254740993"
	chart("input:Küche.t", "&period=1h").wantText("Every stored value").wantLines("read 2 -3 20.50 -3", "target 1 "+big+" "+big+" "+big)
	chart("state:Küche.t", "").wantLines("State 3 -3 " + big + " " + big)
	chart("event:", "").wantLines("echoed 1 7 7 7")
	chart("event:", "&period=2999-01-01T00:00:00Z").wantText("No values").wantNoText("in the part").wantLines()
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

	for field, label := range map[string]string{"input:t": "read", "state:t": "State", "event:t": "echoed"} {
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
	s.get("/runs/default/valve?field=state:t").wantLines("State 10 10 19 19").wantText("Retention has deleted the steps before 2")
	s.get("/runs/default/valve?field=event:t").wantLines("echoed 3 17 19 19").wantText("Retention has deleted the records before 2")
}
