//go:build faults

package postgres

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/test/pgtest"
)

// deleteOldRows runs the statements of the guide, with another age in place of its 90 days.
func deleteOldRows(t *testing.T, db *pgtest.Database, age string) {
	t.Helper()
	guide, err := os.ReadFile("../../docs/postgres.md")
	must(t, err)
	_, section, _ := strings.Cut(string(guide), "## Delete old rows\n")
	_, sql, _ := strings.Cut(section, "```sql\n")
	sql, _, _ = strings.Cut(sql, "```")
	if !strings.Contains(sql, "90 days") {
		t.Fatalf("the guide has the statements %q", sql)
	}

	for statement := range strings.SplitSeq(strings.Replace(sql, "90 days", age, 1), ";") { // as psql does
		db.Exec(t, statement)
	}
}

// recent gives events the time of yesterday. Otherwise they are from 2001.
func recent(list []record.Record) []record.Record {
	for i := range list {
		list[i].Occurred = time.Now().Add(-24*time.Hour).UnixMicro() + list[i].LSN
	}
	return list
}

const resetSQL = "UPDATE postrider.partitions SET cursor = ''"

func TestRowsBeforeTheHorizonAreNeitherMissedNorRefilled(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	pruned := slices.Concat(events("old", "A", 1, 2), events("r", "A", 1, 2), recent(events("r", "A", 3, 4)))
	held := slices.Concat(events("held", "A", 1, 2), recent(events("held", "A", 3, 3)))
	apply(t, f, pruned...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	prune(t, f, 6)
	apply(t, f, held...)
	s.awaitHealthy()
	apply(t, f, event("late", "A", 1)) // the witness is old
	s.awaitHealthy()

	const keysSQL = "SELECT string_agg(run || lsn, ' ' ORDER BY run, lsn) FROM postrider.events"
	deleteOldRows(t, db, "90 days")
	s.wantNoRefill()
	wantRows(t, db, keysSQL, "held3 r3 r4")
	wantComparison(t, f, db, Comparison{Same: 1, OnlyPostgres: 2, Deleted: 3})
	s.stop()

	db.Exec(t, resetSQL)
	s = start(t, f, Options{URL: db.URL}).awaitHealthy()
	s.wantMetric("skipped_events_total", 3)
	if s.logs.Count("before the horizon") != 1 {
		t.Error("the skipped events were not logged once")
	}
	s.stop()

	successor := newFold(t, "b")
	apply(t, successor, slices.Concat(pruned, held)...)
	start(t, successor, Options{URL: db.URL}).awaitHealthy().wantNoRefill()
	wantRows(t, db, keysSQL, "held3 r3 r4")

	deleteOldRows(t, db, "900 months") // does not move the horizon back
	wantComparison(t, successor, db, Comparison{Same: 3, Deleted: 6})
}

func TestHorizonMayEmptyTheTable(t *testing.T) {
	t.Parallel()
	db, f, s, _ := prepareLoss(t)
	prune(t, f, 3)
	apply(t, f, event("r", "A", 4))
	s.awaitHealthy()

	deleteOldRows(t, db, "90 days")
	s.wantNoRefill()
	s.stop()
	s = start(t, f, Options{URL: db.URL}).awaitHealthy()
	s.wantNoRefill()
	wantHistory(t, db, "r", "")
	wantComparison(t, f, db, Comparison{Deleted: 1})

	apply(t, f, recent(events("r", "A", 5, 5))...)
	s.awaitHealthy()
	db.Exec(t, "TRUNCATE postrider.events")
	awaitHistory(t, db, "r", "A5")
	s.awaitHealthy()
}

func TestLossAfterTheHorizonIsStillReported(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	long := slices.Concat(events("long", "A", 1, 2), recent(events("long", "A", 3, 5)))
	apply(t, f, slices.Concat(events("old", "A", 1, 2), long, recent(events("new", "A", 1, 2)))...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	prune(t, f, 9)
	apply(t, f, event("late", "A", 1)) // once the horizon has passed this witness, the sink needs another
	s.awaitHealthy()
	deleteOldRows(t, db, "90 days")
	s.wantNoRefill()

	db.Exec(t, `CREATE TABLE saved AS SELECT * FROM postrider.events;
		DELETE FROM postrider.events WHERE (run, lsn) <> ('long', 3)`)
	s.awaitDegraded("events are missing: up to 4;")
	wantRows(t, db, "SELECT run, from_lsn, to_lsn, missing, exact FROM postrider.missing ORDER BY run",
		"long|4|5|2|f", "new|1|2|2|t")
	wantComparison(t, f, db, Comparison{OnlyPostgres: 1, Deleted: 1, Missing: 4, Faults: 4, Inexact: true})
	s.stop()

	const putBack = "INSERT INTO postrider.events SELECT * FROM saved ON CONFLICT DO NOTHING"
	db.Exec(t, putBack)
	s = start(t, f, Options{URL: db.URL}).awaitHealthy()

	// Without any row of the long run, the count is an upper bound.
	db.Exec(t, "TRUNCATE postrider.events")
	s.awaitDegraded("events are missing: up to 7;")
	s.stop()
	db.Exec(t, putBack)
	s = start(t, f, Options{URL: db.URL}).awaitHealthy()

	db.Exec(t, "TRUNCATE postrider.events")
	s.awaitDegraded("events are missing: up to 7;")
	db.Exec(t, "UPDATE postrider.missing SET accepted = true")
	s.awaitHealthy().stop()
	db.Exec(t, resetSQL)
	start(t, f, Options{URL: db.URL}).awaitHealthy()
	wantComparison(t, f, db, Comparison{Deleted: 1, Accepted: 2})
}

// Once a run that began before the horizon has gone on, only postrider.missing knows of its loss.
func TestVerifyReportsALossInTheMiddleOfALongRun(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, slices.Concat(events("long", "A", 1, 2), recent(events("long", "A", 3, 5)))...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	prune(t, f, 5)
	deleteOldRows(t, db, "90 days")
	s.wantNoRefill()

	db.Exec(t, "CREATE TABLE saved AS SELECT * FROM postrider.events; TRUNCATE postrider.events")
	s.awaitDegraded("5; see the table postrider.missing")
	s.stop()
	apply(t, f, recent(events("long", "A", 6, 7))...)
	s = start(t, f, Options{URL: db.URL}).awaitWritten()
	wantHistory(t, db, "long", "A6 A7")
	prune(t, f, 2)
	s.stop()
	wantComparison(t, f, db, Comparison{OnlyPostgres: 2, Missing: 5, Faults: 5, Inexact: true})

	db.Exec(t, "UPDATE postrider.missing SET accepted = true")
	wantComparison(t, f, db, Comparison{OnlyPostgres: 2})
	db.Exec(t, "UPDATE postrider.missing SET accepted = false; INSERT INTO postrider.events SELECT * FROM saved")
	wantComparison(t, f, db, Comparison{OnlyPostgres: 5})
}

func TestHorizonCannotBeInTheFuture(t *testing.T) {
	t.Parallel()
	db := server.CreateDatabase(t)
	start(t, newFold(t, "a"), Options{URL: db.URL}).awaitHealthy()
	_, err := db.TryRows("UPDATE postrider.schema_version SET horizon = now() + interval '90 days'")
	if err == nil || !strings.Contains(err.Error(), "horizon_is_in_the_past") {
		t.Errorf("got %v", err)
	}
}
