package fold

import (
	"fmt"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/series"
	"postrider/internal/sqlite"
	"postrider/internal/test/sqlsteps"
)

// chartFold is a fold whose work is counted.
type chartFold struct {
	*Fold
	t     *testing.T
	steps *sqlsteps.Counter
}

func newChartFold(t *testing.T) *chartFold {
	t.Helper()
	steps, path := sqlsteps.New(t)
	f, err := Open(t.Context(), path, Options{Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return &chartFold{f, t, steps}
}

func (f *chartFold) store(records ...record.Record) {
	f.t.Helper()
	var batch []Arrived
	for _, r := range records {
		batch = append(batch, Arrived{Record: r})
	}
	if _, err := f.Apply(f.t.Context(), batch); err != nil {
		f.t.Fatal(err)
	}
}

// fill stores the LSNs 1 to last of a run. All but the first have the field n, unless a change removes it.
func (f *chartFold) fill(name string, last int64, change ...func(*record.Record)) {
	f.t.Helper()
	var records []record.Record
	for lsn := int64(1); lsn <= last; lsn++ {
		records = append(records, ev("A", lsn, lsn-1, append(change, run(name))...))
	}
	f.store(records...)
}

// chart describes the lines of the field n as "RUN:POINTS:LATEST", and returns the SQLite steps that they cost.
func (f *chartFold) chart(q EventFilter, records int) (lines string, c series.Coverage, steps int) {
	f.t.Helper()
	listed, _, err := f.EventsBefore(f.t.Context(), q, nil, 5)
	if err != nil {
		f.t.Fatal(err)
	}

	f.steps.Take()
	field, _ := series.ParseField("n")
	values := &series.Collector{Field: field}
	if c, err = f.SampleEvents(f.t.Context(), q, nil, listed, series.Budget{Records: records, Bytes: 1 << 20}, values); err != nil {
		f.t.Fatal(err)
	}
	for _, n := range f.steps.Take() {
		steps += n
	}

	list, omitted := values.Lines(false)
	c.Skipped += omitted
	for _, l := range list {
		name, _, _ := strings.Cut(l.Group, "/")
		lines += fmt.Sprintf("%s:%d:%s ", name, len(l.Points), l.Points[len(l.Points)-1].Text)
	}
	return strings.TrimSpace(lines), c, steps
}

func TestChartHasALinePerRunAndNoUndoneEvents(t *testing.T) {
	t.Parallel()
	f := newChartFold(t)
	f.fill("r1", 30)
	f.fill("r2", 20)
	f.fill("busy", 500, data(`{}`))
	f.store(opened("B", "A", 10, 10, gen(2, 1)), ev("B", 12, 11, gen(2, 1)))

	for _, records := range []int{5000, 300} { // by time, and run by run
		for q, want := range map[EventFilter]string{
			{}: "r1:10:12 r2:19:20", {Node: "n1", Type: "counted"}: "r1:10:12 r2:19:20", {Run: "r1"}: "r1:10:12",
			{Node: "other"}: "", {Tenant: "other"}: "", {Type: "other"}: "", {Run: "r1", Node: "other"}: "",
		} {
			if got, _, _ := f.chart(q, records); got != want {
				t.Errorf("%+v with %d records: got %q, want %q", q, records, got, want)
			}
		}
	}
	if _, c, _ := f.chart(EventFilter{}, 5000); !c.Complete() || c.Pruned {
		t.Errorf("a small fold has the coverage %+v", c)
	}

	if _, err := f.Prune(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if _, c, _ := f.chart(EventFilter{}, 5000); !c.Pruned {
		t.Errorf("a pruned fold has the coverage %+v", c)
	}
}

func TestChartReportsEventsThatHaveNotArrived(t *testing.T) {
	t.Parallel()
	f := newChartFold(t)
	f.fill("r1", 3)
	for _, c := range []struct {
		lsn     int64
		want    string
		missing bool
	}{{5, "r1:2:3", true}, {4, "r1:4:5", false}} {
		f.store(ev("A", c.lsn, c.lsn-1))
		for _, q := range []EventFilter{{}, {Run: "r1"}} {
			if got, coverage, _ := f.chart(q, 5000); got != c.want || coverage.Missing != c.missing {
				t.Errorf("%+v after LSN %d: %q, %+v", q, c.lsn, got, coverage)
			}
		}
	}
}

func TestChartCountsTheRunsThatItLeavesOut(t *testing.T) {
	t.Parallel()
	f := newChartFold(t)
	f.fill("busy", 500, data(`{}`))
	for i := range 8 {
		f.fill(fmt.Sprint("v", i), 3)
	}
	for i := range 20 {
		f.fill(fmt.Sprint("without-values-", i), 2, data(`{}`))
	}
	for _, records := range []int{5000, 300} {
		got, c, _ := f.chart(EventFilter{}, records)
		if got != "v0:2:3 v1:2:3 v2:2:3 v3:2:3 v4:2:3 v5:2:3" || c.Skipped != 2 {
			t.Errorf("with %d records: %q, %+v", records, got, c)
		}
	}
}

func TestChartGivesALargeRunTheBudgetThatSmallOnesLeave(t *testing.T) {
	t.Parallel()
	f := newChartFold(t)
	f.fill("large", 1000)
	for i := range 5 {
		f.fill(fmt.Sprint("small-", i), 3)
	}
	if got, c, _ := f.chart(EventFilter{}, 600); c.Read < 550 || c.Read > 610 || strings.Count(got, ":2:3") != 5 {
		t.Errorf("with 600 records: %q, %+v", got, c)
	}
}

func TestCostOfAChartDoesNotDependOnTheFold(t *testing.T) {
	t.Parallel()
	rare := func(r *record.Record) {
		if r.LSN == 77 {
			r.Type = "rare"
		}
	}
	small, large := newChartFold(t), newChartFold(t)
	for f, scale := range map[*chartFold]int{small: 1, large: 8} {
		f.fill("a", int64(800*scale), rare)
		f.fill("b", int64(800*scale))
		for i := range 60 * scale {
			f.fill(fmt.Sprint("order-", i), 2, data(`{}`))
		}
	}

	for _, q := range []EventFilter{{}, {Run: "a"}, {Node: "n1"}, {Tenant: "acme"}, {Type: "rare"}, {Run: "a", Type: "none"}} {
		_, _, want := small.chart(q, 200)
		lines, c, got := large.chart(q, 200)
		if got > want*13/10 || c.Complete() {
			t.Errorf("%+v: %d steps on the large fold and %d on the small one; %+v", q, got, want, c)
		}
		if q.Type == "rare" && lines != "a:1:77" {
			t.Errorf("the listed event of a rare type is not drawn: %q", lines)
		}
	}
}
