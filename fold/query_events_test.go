package fold

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func occurredAt(us int64) func(*record.Record) { return func(r *record.Record) { r.Occurred = us } }

func onNode(tenant, node string) func(*record.Record) {
	return func(r *record.Record) { r.Key.Tenant, r.Node = tenant, node }
}

// listEvents reads all pages, and formats the events as "node/run/branch.lsn".
func listEvents(t *testing.T, f *Fold, q EventFilter, after *Event, limit int) string {
	t.Helper()
	var all []string
	for {
		list, more, err := f.Events(t.Context(), q, after, limit)
		if err != nil || len(list) > limit || len(all) > 100 {
			t.Fatalf("%d events after %q: %v", len(list), all, err)
		}
		for i, e := range list {
			all, after = append(all, fmt.Sprintf("%s/%s/%s.%d", e.Node, e.Run, short(e.Branch), e.LSN)), &list[i]
		}
		if !more {
			return strings.Join(all, " ")
		}
	}
}

func TestEventsAreFilteredAndOrderedAtEveryPageSize(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	// The clock of n1 went back before the rewind of r1. The events of r2 share a time and arrive in reverse.
	apply(t, f, ev("Z", 1, 0, occurredAt(50)), ev("Z", 2, 1, occurredAt(60)), ev("Z", 3, 2, occurredAt(70)),
		opened("B", "Z", 2, 2, gen(2, 1), occurredAt(-5)), ev("B", 4, 3, gen(2, 1), occurredAt(0)),
		ev("C", 3, 2, run("r2"), occurredAt(50)), ev("C", 2, 1, run("r2"), occurredAt(50)), ev("C", 1, 0, run("r2"), occurredAt(50)),
		ev("C", 9, 8, run("r2"), occurredAt(50)), ev("D", 1, 0, onNode("zoo", "n0"), occurredAt(55)))
	for _, c := range []struct {
		filter EventFilter
		want   string
	}{
		{EventFilter{}, "n1/r1/B.3 n1/r1/B.4 n1/r1/Z.1 n1/r2/C.1 n1/r2/C.2 n1/r2/C.3 n0/r1/D.1 n1/r1/Z.2"},
		{EventFilter{Run: "r1"}, "n1/r1/Z.1 n1/r1/Z.2 n1/r1/B.3 n1/r1/B.4 n0/r1/D.1"},
		{EventFilter{Run: "r1", Tenant: "acme", Type: "counted"}, "n1/r1/Z.2 n1/r1/B.4"},
		{EventFilter{Run: "r1", Node: "n0"}, "n0/r1/D.1"},
		{EventFilter{Run: "r1", Since: time.UnixMicro(0), Until: time.UnixMicro(55)}, "n1/r1/Z.1 n1/r1/B.4"},
		{EventFilter{Since: time.UnixMicro(55), Until: time.UnixMicro(60)}, "n0/r1/D.1"},
		{EventFilter{Since: time.UnixMicro(55).Add(1), Until: time.UnixMicro(60).Add(1)}, "n1/r1/Z.2"},
		{EventFilter{Tenant: "zoo"}, "n0/r1/D.1"},
		{EventFilter{Node: "n1", Type: record.TypeRunStarted}, "n1/r1/Z.1 n1/r2/C.1"},
		{EventFilter{Run: "none"}, ""},
	} {
		for _, limit := range []int{1, 2, 3, 100} {
			if got := listEvents(t, f, c.filter, nil, limit); got != c.want {
				t.Errorf("%+v in pages of %d:\ngot  %s\nwant %s", c.filter, limit, got, c.want)
			}
			if got := listEventsBefore(t, f, c.filter, nil, limit); got != c.want {
				t.Errorf("%+v backward in pages of %d:\ngot  %s\nwant %s", c.filter, limit, got, c.want)
			}
		}
	}
}

func TestListingOfARunContinuesAfterAnUndoneEvent(t *testing.T) {
	t.Parallel()
	f, q := openNew(t, Options{}), EventFilter{Run: "r1"}
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1), opened("B", "A", 2, 2, gen(2, 1)))
	list, _, err := f.Events(t.Context(), q, nil, 3)
	if err != nil {
		t.Fatal(err)
	}
	apply(t, f, opened("C", "A", 1, 1, gen(3, 1)))
	if got := listEvents(t, f, q, &list[2], 10); got != "n1/r1/C.2" {
		t.Errorf("got %s", got)
	}
}

func TestLargeEventsEndAPageEarly(t *testing.T) {
	t.Parallel()
	f, large := openNew(t, Options{}), data(`"`+strings.Repeat("x", maxPageBytes/8)+`"`)
	for lsn := range int64(10) {
		apply(t, f, ev("A", lsn+1, lsn, large))
	}
	for _, q := range []EventFilter{{}, {Run: "r1"}} {
		if list, more, err := f.Events(t.Context(), q, nil, 100); err != nil || len(list) != 8 || !more {
			t.Errorf("%+v: %d events, more %v, %v", q, len(list), more, err)
		}
		if list, more, err := f.EventsBefore(t.Context(), q, nil, 100); err != nil || len(list) != 8 || !more {
			t.Errorf("%+v backward: %d events, more %v, %v", q, len(list), more, err)
		}
	}
}

// A page must start at its key. A scan, or a sort of everything that follows, would make a long listing quadratic.
func TestListingsUseIndexes(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	check := func(query string, args []any, want ...string) {
		t.Helper()
		var plan strings.Builder
		err := sqlite.EachRow(t.Context(), f.store, "explain", "EXPLAIN QUERY PLAN "+query, args, func(rows *sql.Rows) error {
			var step string
			err := rows.Scan(new(int), new(int), new(int), &step)
			if step != "SCAN u" { // the page of runs
				plan.WriteString(step + "\n")
			}
			return err
		})
		if err != nil || strings.Contains(plan.String(), "SCAN ") || strings.Contains(plan.String(), "AUTOMATIC") ||
			slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(plan.String(), s) }) {
			t.Errorf("want %q: %v\n%s", want, err, &plan)
		}
	}
	unset := func(n int) []any { return slices.Repeat([]any{1}, n) }
	check(eventsByTimeSQL+forwardByTimeSQL, unset(12), "record_time (<expr>>? AND <expr><?)", "TEMP B-TREE FOR LAST 5 TERMS")
	check(eventsByTimeSQL+backwardByTimeSQL, unset(12), "record_time (<expr>>? AND <expr><?)", "TEMP B-TREE FOR LAST 5 TERMS")
	for runs, want := range map[string]string{runsOfNodeSQL: "run_node (node=?)", runsOfTenantSQL: "(tenant=?)"} {
		check(eventsOfRunsSQL(runs)+backwardByTimeSQL, unset(12), want, "record_key (branch=?")
	}
	check(historyBranchesSQL, unset(5), "run_name (name=?)")
	check(branchEventsSQL, unset(11), "record_key (branch=? AND lsn>? AND lsn<?)")
	check(branchEventsSQL+" DESC", unset(11), "record_key (branch=? AND lsn>? AND lsn<?)")
	for filter, want := range map[RunFilter]string{{}: "((tenant,name)>(?,?))", {Tenant: "t"}: "(tenant=? AND name>? AND name<?)", {Node: "n"}: "run_node (node=?)"} {
		query, args := filter.summaryQuery(filter.pageSQL(), nil, 10)
		check(query, args, want, "record_key (branch=? AND lsn>? AND lsn<?)")
	}
}

func TestCatchUpEndsWhileChangesKeepArriving(t *testing.T) {
	t.Parallel()
	f, seen := openNew(t, Options{}), int64(0)
	apply(t, f, events(followPage+1)...)
	last := int64(followPage + 1)
	err := f.CatchUp(t.Context(), "", func(list []Change) error {
		if seen, last = seen+int64(len(list)), last+1; last > followPage+10 {
			return errors.New("still reading")
		}
		apply(t, f, ev("A", last, last-1))
		return nil
	})
	if err != nil || seen < followPage+1 {
		t.Errorf("%d changes: %v", seen, err)
	}
}

// An older file must list the same before and after its upgrade, and listing must not be what upgrades it.
func TestOlderFilesAreListedUnchanged(t *testing.T) {
	t.Parallel()
	for _, version := range []int{3, 4} {
		name := fmt.Sprint("testdata/stored/schema/fold-", version)
		path := oldDatabase(t, version, readRepositoryFile(t, name+".sql"), readRepositoryFile(t, name+"-rows.sql"))
		list := func(o sqlite.Options) (text string, feedErr error) {
			f, err := Open(t.Context(), path, Options{Store: o})
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			runs, runsErr := f.Runs(t.Context(), RunFilter{}, nil, 100)
			nodes, _, nodesErr := f.Nodes(t.Context(), "", 100)
			if text = listEvents(t, f, EventFilter{}, nil, 2); text == "" || len(runs) == 0 || len(nodes) == 0 || runsErr != nil || nodesErr != nil {
				t.Fatalf("version %d: %q, %v, %v, %v, %v", version, text, runs, nodes, runsErr, nodesErr)
			}
			gaps, err := f.Gaps(t.Context(), "", 100)
			if backward := listEventsBefore(t, f, EventFilter{}, nil, 2); backward != text || err != nil {
				t.Errorf("version %d: %v\nforward:  %s\nbackward: %s", version, err, text, backward)
			}
			text += fmt.Sprint(gaps) + listEvents(t, f, EventFilter{Node: nodes[0].Node}, nil, 2)
			for _, r := range runs {
				text += "\n" + listEvents(t, f, EventFilter{Run: r.Run}, nil, 2)
			}
			return fmt.Sprint(text, runs, nodes), f.CatchUp(t.Context(), "", func([]Change) error { return nil })
		}
		before, err := os.ReadFile(path)
		older, feedErr := list(sqlite.Options{ReadOnly: true})
		after, errAfter := os.ReadFile(path)
		if err := errors.Join(err, errAfter); err != nil || !slices.Equal(before, after) || !errors.Is(feedErr, sqlite.ErrOlder) {
			t.Errorf("version %d: the file has changed, or the feed was not refused: %v, %v", version, err, feedErr)
		}
		if upgraded, feedErr := list(sqlite.Options{}); upgraded != older || feedErr != nil {
			t.Errorf("version %d: %v\nbefore the upgrade: %s\nafter: %s", version, feedErr, older, upgraded)
		}
	}
}

// BenchmarkEvents reads a page from the middle of folds of two sizes. The times should be about equal.
func BenchmarkEvents(b *testing.B) {
	for _, n := range []int{20_000, 200_000} {
		b.Run(fmt.Sprint("events=", n), func(b *testing.B) {
			f := openNew(b, Options{})
			for _, batch := range chunk(arrived(stream(n, 1000)), 1024) {
				applyMessages(b, f, batch...)
			}
			b.ReportAllocs()
			for b.Loop() {
				if list, _, err := f.Events(b.Context(), EventFilter{Since: time.UnixMicro(int64(n / 2))}, nil, 1000); err != nil || len(list) != 1000 {
					b.Fatal(len(list), err)
				}
			}
		})
	}
}
