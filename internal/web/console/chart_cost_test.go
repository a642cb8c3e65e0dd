package console

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/cli/bench"
	"postrider/internal/series"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/sqlsteps"
)

// longRun is a node with the run run-0, whose states are large enough to be stored as differences.
type longRun struct {
	store  *sqlite.Store
	branch string
	work   *sqlsteps.Counter
}

func newLongRun(t *testing.T, steps int) *longRun {
	work, path := sqlsteps.New(t)
	n, err := bench.Open(t.Context(), path, sqlite.Options{})
	benchtest.Must(t, err)
	t.Cleanup(func() { benchtest.Must(t, n.Store.Close()) })

	n.Pure = true
	padding := strings.Repeat("x", 5000)
	benchtest.StepRate(t, n, agent.Func(func(_ context.Context, s agent.Step) (e agent.Effects, _ error) {
		e.Events = []agent.Event{{Type: "counted", Data: fmt.Appendf(nil, `{"n":%d}`, s.Number)}}
		if s.Number%3 != 0 {
			e.State = fmt.Appendf(nil, `{"padding":%q,"n":%d}`, padding, s.Number)
		}
		return e, nil
	}), 1, steps)

	r := &longRun{store: n.Store, work: work}
	benchtest.Must(t, n.Store.Get(t.Context(), "SELECT ulid FROM branch", nil, &r.branch))
	return r
}

func (r *longRun) cost(read func()) (steps int) {
	r.work.Take()
	read()
	for _, n := range r.work.Take() {
		steps += n
	}
	return steps
}

func TestCostOfAChartDoesNotDependOnTheRun(t *testing.T) {
	t.Parallel()
	short, long := newLongRun(t, 500), newLongRun(t, 5100)

	for _, source := range []string{"input", "state", "event"} {
		cost := func(r *longRun) int {
			return r.cost(func() {
				budget := series.Budget{Records: 200, Bytes: 1 << 20}
				c, err := query.SampleLineage(t.Context(), r.store, r.branch, source, series.Always, budget, func(series.Record) {})
				if err != nil || c.Read < 50 || c.Complete() {
					t.Errorf("%s: %+v, %v", source, c, err)
				}
			})
		}
		if got, want := cost(long), cost(short); got > want*13/10 {
			t.Errorf("%s: %d steps for the long run, and %d for the short one", source, got, want)
		}
	}

	show := func(r *longRun, parameters string, want ...string) {
		t.Helper()
		o := openOptions()
		o.Node = &Node{Name: "n1", Store: r.store}
		var tenant string
		benchtest.Must(t, r.store.Get(t.Context(), "SELECT tenant FROM run", nil, &tenant))
		page := fetch(New(o), runURL(tenant, "run-0")+parameters)
		for _, text := range want {
			if !strings.Contains(page, text) {
				t.Errorf("the page for %q lacks %q", parameters, text)
			}
		}
	}
	show(short, "?field=state:n", "Every stored value", "<div>500</div>", `&#34;497&#34;,&#34;497&#34;,&#34;499&#34;`)
	show(long, "?field=event:n", "Sampled", " of about 5,100 records", "Peaks between the samples can be missing")
	show(long, "?field=event:other", "No values in the part that was read")

	// The samples of inputs, states and events are the page's only walks from position ?3 down to ?2.
	samples := func(statement string) bool {
		return strings.Contains(statement, "> ?2 - 1") && strings.Contains(statement, "<= ?3")
	}
	if !slices.ContainsFunc(slices.Collect(maps.Keys(long.work.Take())), samples) {
		t.Error("no statement of a chart is recognized as a sample")
	}
	show(long, "", `value="state:n"`, `value="event:n"`)
	for statement := range long.work.Take() {
		if samples(statement) {
			t.Errorf("a page without a field runs %s", statement)
		}
	}
}
