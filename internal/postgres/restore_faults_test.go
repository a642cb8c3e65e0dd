//go:build faults

package postgres

import (
	"fmt"
	"slices"
	"testing"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
)

const missingSQL = "SELECT run, from_lsn, to_lsn, expected, missing, accepted FROM postrider.missing ORDER BY run"

func TestRebuiltFoldKeepsWhatNodesNoLongerHold(t *testing.T) {
	t.Parallel()
	db, lost, rebuilt := server.CreateDatabase(t), newFold(t, "a"), newFold(t, "a")
	apply(t, lost, slices.Concat(events("r", "A", 1, 6), events("gone", "A", 1, 2), events("whole", "A", 1, 2))...)
	start(t, lost, Options{URL: db.URL}).awaitHealthy().stop()
	const versionsSQL = "SELECT xmin, ctid FROM postrider.events WHERE run = 'whole' ORDER BY lsn"
	versions := db.Rows(t, versionsSQL)

	// Meanwhile, the node has rewound r to 4 and deleted its first three events.
	s := start(t, rebuilt, Options{URL: db.URL}).awaitHealthy()
	apply(t, rebuilt, event("new", "A", 1)) // nothing to merge, so the sink returns to plain COPY
	s.awaitHealthy()
	apply(t, rebuilt, slices.Concat(events("whole", "A", 1, 3), []record.Record{event("r", "A", 4), rewind("r", 4)})...)
	hole, topics := control.Hole{Branch: event("r", "A", 1).Key.Branch, Gen: 1, Epoch: 1, From: 1, To: 3}, record.Topics{}
	_, err := rebuilt.Apply(t.Context(), []fold.Arrived{fold.Arrive(topics, topics.Resend("acme", "a", "n1", "r"), hole.Append(nil))})
	must(t, err)
	s.awaitHealthy().wantMetric("failures_total", 0)
	wantHistory(t, db, "r", "A1 A2 A3 A4 B5")
	wantHistory(t, db, "gone", "A1 A2")
	wantHistory(t, db, "whole", "A1 A2 A3")
	wantRows(t, db, versionsSQL+" LIMIT 2", versions...)
	db.Exec(t, "UPDATE postrider.events SET database = 'another label'")
	wantComparison(t, rebuilt, db, Comparison{Same: 6, OnlyPostgres: 5})
}

func TestRestoredPostgresIsRefilled(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, events("r", "A", 1, 4)...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	backup := db.Dump(t)
	apply(t, f, rewind("r", 2), event("r", "B", 4))
	s.awaitHealthy()
	const want = "A1 A2 B3 B4"

	db.Restore(t, backup) // under the running fold, which has nothing new to write
	awaitHistory(t, db, "r", want)
	s.awaitHealthy().stop()

	db.Restore(t, backup)
	s = start(t, f, Options{URL: db.URL}).awaitHealthy()
	wantHistory(t, db, "r", want)
	s.wantMetric("inserted_rows_total", 2)

	db.Restore(t, backup) // to the token of an earlier process
	awaitHistory(t, db, "r", want)
	for _, damage := range []string{"DROP SCHEMA postrider CASCADE", "DROP TABLE postrider.events", "TRUNCATE postrider.partitions, postrider.events",
		"DELETE FROM postrider.events; UPDATE postrider.partitions SET cursor = ''"} {
		s.awaitHealthy()
		db.Exec(t, damage)
		awaitHistory(t, db, "r", want)
	}
	s.awaitHealthy()
	wantView(t, db, f)
}

func TestRestoreLowersTheRetentionLimitAtOnce(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, event("r", "A", 1))
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	db.Exec(t, "ALTER TABLE postrider.events ADD CONSTRAINT small CHECK (lsn < 2)")
	backup := db.Dump(t)
	db.Exec(t, "ALTER TABLE postrider.events DROP CONSTRAINT small")
	apply(t, f, events("r", "A", 2, 3)...)
	s.awaitHealthy()
	db.Restore(t, backup)
	s.awaitDegraded(`constraint "small"`)
	prune(t, f, 1)
}

func TestLossAfterARestoreIsReportedUntilAccepted(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, slices.Concat(events("r", "A", 1, 2), events("complete", "A", 1, 2), []record.Record{event("marked", "A", 1), mark(event("marked", "A", 2))})...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	backup := db.Dump(t)
	apply(t, f, append(events("r", "A", 3, 5), event("marked", "A", 2))...)
	s.awaitHealthy()
	db.Exec(t, "CREATE TABLE saved AS SELECT * FROM postrider.events WHERE run = 'marked' AND lsn = 2")
	prune(t, f, 9)
	apply(t, f, event("r", "A", 6))
	s.awaitHealthy()

	db.Restore(t, backup)
	s.awaitDegraded("events are missing: 4;")
	awaitHistory(t, db, "r", "A1 A2 A6")
	s.awaitWritten().wantMetric("missing_events", 4)
	wantRows(t, db, missingSQL, "marked|1|2|2|1|f", "r|1|5|5|3|f")
	wantComparison(t, f, db, Comparison{Same: 1, OnlyPostgres: 6, Missing: 4, Faults: 4})
	if s.logs.Count(`level=ERROR msg="events are missing`) != 1 {
		t.Error("the loss was not logged once")
	}

	// The report outlasts a restart, even without the fold's file, and drops what has been put back.
	s.stop()
	db.Exec(t, "DELETE FROM postrider.events WHERE run = 'marked' AND lsn = 2; INSERT INTO postrider.events SELECT * FROM saved")
	other := start(t, newFold(t, "b"), Options{URL: db.URL})
	testkit.Eventually(t, "the loss is reported", func() bool {
		if other.health() == "" {
			t.Fatal("the sink was healthy")
		}
		return other.metric("missing_events") == 3
	})
	other.stop()
	wantRows(t, db, missingSQL, "r|1|5|5|3|f")

	s = start(t, f, Options{URL: db.URL})
	s.awaitDegraded("events are missing: 3;")
	db.Exec(t, "UPDATE postrider.missing SET accepted = true")
	s.awaitHealthy().stop()
	wantComparison(t, f, db, Comparison{Same: 1, OnlyPostgres: 6, Accepted: 3})
	db.Exec(t, "UPDATE postrider.partitions SET cursor = ''")
	s = start(t, f, Options{URL: db.URL}).awaitHealthy()

	db.Exec(t, "DELETE FROM postrider.events WHERE run = 'r' AND lsn = 1; UPDATE postrider.partitions SET cursor = ''")
	s.awaitDegraded("events are missing: 4;") // more than was accepted
}

func TestUndoneEventsAreNoLongerMissing(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, event("r", "A", 1), mark(event("r", "A", 2)), event("r", "A", 3))
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	prune(t, f, 2)
	db.Exec(t, "DELETE FROM postrider.events WHERE lsn = 3; UPDATE postrider.partitions SET cursor = ''")
	s.awaitDegraded("events are missing: 1;")
	apply(t, f, rewind("r", 1))
	s.awaitHealthy()
	wantHistory(t, db, "r", "A1 B2")
}

// A restore locks the tables one by one, in its own order. PostgreSQL would end the deadlock by aborting the restore.
func TestSinkYieldsToARestoreInsteadOfDeadlocking(t *testing.T) {
	t.Parallel()
	db := server.CreateDatabase(t)
	s := start(t, newFold(t, "a"), Options{URL: db.URL}).awaitHealthy()
	db.Exec(t, `DO $$ BEGIN
		LOCK postrider.missing;
		WHILE NOT EXISTS (SELECT FROM pg_locks WHERE relation = 'postrider.missing'::regclass AND NOT granted) LOOP PERFORM pg_sleep(0.01); END LOOP;
		LOCK postrider.partitions;
	END $$`)
	s.awaitHealthy()
	if s.logs.Count("deadlock") > 0 {
		t.Error("the sink was in a deadlock")
	}
}

// Such a fold has no update to write, but must still store a cursor. Otherwise it could not notice when that is reset.
func TestFoldThatHasPrunedEverythingNoticesALoss(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, events("r", "A", 1, 3)...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	prune(t, f, 3)
	for lsn := 1; lsn <= 2; lsn++ {
		db.Exec(t, fmt.Sprintf("DELETE FROM postrider.events WHERE lsn = %d; UPDATE postrider.partitions SET cursor = ''", lsn))
		s.awaitDegraded(fmt.Sprintf("events are missing: %d;", lsn))
		s.awaitWritten()
		if wantRows(t, db, "SELECT DISTINCT cursor <> '' FROM postrider.partitions", "t"); t.Failed() {
			return
		}
	}
}

func TestCursorResetDuringAWriteIsNotOverwritten(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, events("r", "A", 1, 2)...)
	s := start(t, f, Options{URL: db.URL}).awaitHealthy()
	db.Exec(t, `DELETE FROM postrider.events WHERE lsn = 1;
		CREATE FUNCTION await_reset() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			WHILE EXISTS (SELECT FROM postrider.partitions WHERE cursor <> '') LOOP PERFORM pg_sleep(0.01); END LOOP; RETURN NULL;
		END $$; CREATE TRIGGER await_reset AFTER INSERT ON postrider.events EXECUTE FUNCTION await_reset()`)
	apply(t, f, event("r", "A", 3))
	awaitRows(t, db, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND state = 'active' AND query LIKE 'COPY%'", "1")
	db.Exec(t, "UPDATE postrider.partitions SET cursor = ''")
	s.awaitHealthy()
	wantHistory(t, db, "r", "A1 A2 A3")
}
