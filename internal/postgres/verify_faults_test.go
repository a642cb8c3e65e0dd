//go:build faults

package postgres

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"postrider/fold"
)

func TestVerifyFindsEachKindOfFault(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	if _, err := Verify(t.Context(), f, db.URL); err == nil || !strings.Contains(err.Error(), "the schema postrider is missing") {
		t.Errorf("empty database: %v", err)
	}
	wantRows(t, db, "SELECT nspname FROM pg_namespace WHERE nspname = 'postrider'")
	apply(t, f, slices.Concat(events("r", "A", 1, 8), events("undone", "A", 1, 3), events("later", "A", 1, 3))...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	db.Exec(t, "CREATE TABLE saved AS SELECT * FROM postrider.events WHERE run = 'undone' AND lsn > 1")
	apply(t, f, rewind("undone", 1))
	s.awaitHealthy().stop()
	wantComparison(t, f, db, Comparison{Same: 13})
	if _, err := Verify(t.Context(), newFold(t, "b"), db.URL); err == nil || !strings.Contains(err.Error(), "fold b writes no partition") {
		t.Errorf("another fold: %v", err)
	}

	apply(t, f, rewind("later", 1), event("r", "A", 9)) // two rows to delete, and two to insert
	wantComparison(t, f, db, Comparison{Same: 11, Pending: 4})

	db.Exec(t, `INSERT INTO postrider.events SELECT * FROM saved; UPDATE saved SET run = 'old'; INSERT INTO postrider.events SELECT * FROM saved;
		DELETE FROM postrider.events WHERE run = 'r' AND lsn = 1`)
	for i, change := range []string{`data = '{"n": 2}'`, "step = 0", "type = ''", "subject = 's'", "correlation = 'c'", "time = time + interval '1 microsecond'"} {
		db.Exec(t, fmt.Sprintf("UPDATE postrider.events SET %s WHERE run = 'r' AND lsn = %d", change, i+2))
	}
	got := wantComparison(t, f, db, Comparison{Same: 4, Pending: 4, OnlyPostgres: 2, Missing: 1, Different: 6, Undone: 2, Faults: 9})
	var listed []string
	for _, d := range got.Differences {
		listed = append(listed, fmt.Sprint(d.Kind[:1], " ", d.Run, " ", d.FromLSN))
	}
	if got, want := strings.Join(listed, ", "), "m r 1, d r 2, d r 3, d r 4, d r 5, d r 6, d r 7, u undone 2"; got != want {
		t.Errorf("differences: %s, want %s", got, want)
	}

	db.Exec(t, "UPDATE postrider.partitions SET cursor = ''") // the documented repair
	start(t, f, Options{URL: db.URL}).awaitHealthy()
	wantComparison(t, f, db, Comparison{Same: 13, OnlyPostgres: 2})
}

func TestVerifyCountsMoreFaultsThanItKeepsInMemory(t *testing.T) {
	t.Parallel()
	const n = maxSuspects + 2*batchSize
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, events("r", "A", 1, n)...)
	start(t, f, Options{URL: db.URL}).awaitHealthy().stop()
	db.Exec(t, "TRUNCATE postrider.events")
	if got := wantComparison(t, f, db, Comparison{Missing: n, Faults: n}); len(got.Differences) != maxDifferences {
		t.Errorf("%d differences are listed", len(got.Differences))
	}
}

func TestVerifyReportsNoFaultWhileTheFoldRuns(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ; i++ {
			run, older := fmt.Sprint("r", i), fmt.Sprint("r", max(i-10, 0))
			var arrived []fold.Arrived
			for _, r := range append(events(run, "A", 1, 6), mark(event(run, "A", 7)), event(older, "A", 7), rewind(fmt.Sprint("r", max(i-20, 0)), 3)) {
				arrived = append(arrived, fold.Arrived{Record: r})
			}
			_, err := f.Apply(t.Context(), arrived)
			if err == nil && i%25 == 0 {
				_, err = f.Prune(t.Context(), 0)
			}
			if err != nil {
				t.Error(err)
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	finish := sync.OnceFunc(func() { close(stop); wg.Wait() })
	defer finish()
	for overlapped := 0; overlapped < 25 && !t.Failed(); {
		c, err := Verify(t.Context(), f, db.URL)
		if must(t, err); c.Faults > 0 {
			t.Fatalf("%+v", c)
		}
		if c.Pending > 0 {
			overlapped++
		}
	}
	finish()
	s.awaitHealthy()
	if c, err := Verify(t.Context(), f, db.URL); err != nil || c.Faults+c.Pending > 0 {
		t.Errorf("at the end: %+v, %v", c, err)
	}
}
