//go:build faults

package postgres

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"postrider/internal/record"
)

const ownersSQL = "SELECT tenant, partition, owner FROM postrider.partitions ORDER BY tenant, partition"

func TestPartitionsAreReassignedAndBack(t *testing.T) {
	t.Parallel()
	db, fa, fb := server.CreateDatabase(t), newFold(t, "a"), newFold(t, "b")
	kept, moved, outside := runIn("acme", 0), runIn("acme", 1), runIn("acme", 2)
	both := Options{URL: db.URL, Partitions: []int{1, 0}}
	apply(t, fa, event(kept, "A", 1), event(moved, "A", 1), event(outside, "A", 1))
	// Without periodic checks, only the write transaction can notice the fence.
	a := start(t, fa, both, func(s *Sink) { s.timing.check = time.Hour }).awaitHealthy()
	wantHistory(t, db, outside, "")

	apply(t, fb, events(moved, "A", 1, 2)...)
	b := start(t, fb, Options{URL: db.URL, Partitions: []int{1}}).awaitHealthy()
	apply(t, fa, slices.Concat(events(moved, "A", 2, 4), events(kept, "A", 2, 2))...)
	awaitHistory(t, db, kept, "A1 A2")
	wantHistory(t, db, moved, "A1 A2")
	a.awaitDegraded("fold b has taken over partition 1")
	a.wantMetric("fenced_partitions", 1)
	if a.logs.Count(`level=ERROR msg="another fold has taken over`) != 1 || a.logs.Count("owner=b") != 1 {
		t.Error("the new owner was not logged once")
	}
	wantComparison(t, fa, db, Comparison{Same: 2, Other: 5})

	// Reconnecting takes nothing back.
	db.Exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'postrider'")
	apply(t, fa, event(kept, "A", 3))
	awaitHistory(t, db, kept, "A1 A2 A3")
	wantRows(t, db, ownersSQL, "|0|a", "|1|b")
	a.stop()
	prune(t, fa, 3) // not the events that it skipped

	start(t, fa, both).awaitHealthy()
	b.awaitDegraded("fold a has taken over partition 1") // although it is idle
	wantHistory(t, db, moved, "A1 A2 A3 A4")
	wantRows(t, db, ownersSQL, "|0|a", "|1|a")
}

func TestAddedPartitionIsWrittenFromTheStart(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	for i, partitions := range [][]int{{0, 1}, {0}, {0, 1}} {
		apply(t, f, event(runIn("acme", 0), "A", int64(i+1)), event(runIn("acme", 1), "A", int64(i+1)))
		start(t, f, Options{URL: db.URL, Partitions: partitions}).awaitHealthy().stop()
	}
	wantView(t, db, f)
}

func TestClaimsForTenantsFenceWhereTheyOverlap(t *testing.T) {
	t.Parallel()
	db, fall, fx, fy := server.CreateDatabase(t), newFold(t, "all"), newFold(t, "x"), newFold(t, "y")
	of := func(tenant string, lsn int64) record.Record {
		r := event(tenant+"-run", "A", lsn)
		r.Key.Tenant = tenant
		return r
	}
	apply(t, fall, of("x", 1), of("z", 1))
	all := start(t, fall, Options{URL: db.URL}).awaitHealthy()
	apply(t, fy, of("y", 1), of("z", 1), of("z", 2), of("z", 3))
	x, y := start(t, fx, Options{URL: db.URL, Tenant: "x"}).awaitHealthy(), start(t, fy, Options{URL: db.URL, Tenant: "y"}).awaitHealthy()
	apply(t, fall, of("x", 2), of("z", 2))
	awaitHistory(t, db, "z-run", "A1 A2")
	wantHistory(t, db, "x-run", "A1")
	wantHistory(t, db, "y-run", "A1")
	all.awaitDegraded("fold x has taken over partition 0 of tenant x")
	apply(t, fx, of("x", 1))
	x.awaitHealthy()
	y.awaitHealthy()

	all.stop()
	start(t, fall, Options{URL: db.URL}).awaitHealthy()
	wantHistory(t, db, "x-run", "A1 A2") // although its own cursor was past that event
	x.awaitDegraded("fold all has taken over partition 0")
	y.awaitDegraded("fold all has taken over partition 0")
}

func TestTokenExceedsOneFromAFasterClock(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	start(t, f, Options{URL: db.URL}).awaitHealthy().stop()
	db.Exec(t, "UPDATE postrider.partitions SET token = 9e18, owner = 'b' WHERE partition = 3")
	start(t, f, Options{URL: db.URL}).awaitHealthy()
	wantRows(t, db, "SELECT DISTINCT owner, token FROM postrider.partitions", "a|9000000000000000001")
}

func TestFrozenFoldDoesNotBlockItsSuccessor(t *testing.T) {
	t.Parallel()
	db, fa, fb := server.CreateDatabase(t), newFold(t, "a"), newFold(t, "b")
	p := newProxy(t, db)
	apply(t, fa, event("r", "A", 1))
	start(t, fa, Options{URL: p.url}, func(s *Sink) { s.timing.check, s.timing.timeout = time.Hour, time.Hour }).awaitHealthy()
	p.freezeAfter.Store(200_000)
	apply(t, fa, events("stale", "A", 1, batchSize)...)
	awaitRows(t, db, "SELECT wait_event FROM pg_stat_activity WHERE datname = current_database() AND state = 'active' AND query LIKE 'COPY%'", "ClientRead")

	apply(t, fb, events("r", "A", 1, 2)...)
	b := start(t, fb, Options{URL: db.URL}, func(s *Sink) { s.timing.timeout = 3 * time.Second }).awaitHealthy()
	wantView(t, db, fb)
	if b.logs.Count("ended a stalled PostgreSQL session") == 0 {
		t.Error("ending the session was not logged")
	}
}

func TestLostReplyToACommitRepeatsNothing(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	p := newProxy(t, db)
	s := start(t, f, Options{URL: p.url}).awaitHealthy()
	p.loseReply.Store(true)
	apply(t, f, events("r", "A", 1, 3)...)
	s.awaitHealthy()
	wantView(t, db, f)
	if got := fmt.Sprint(s.metric("failures_total"), s.metric("inserted_rows_total"), s.logs.Count("reply to a commit was lost")); got != "1 0 1" {
		t.Errorf("failures, rows known to be inserted, and warnings: %s, want 1 0 1", got)
	}
}
