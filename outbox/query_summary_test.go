package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// checkSummary compares Summary and the values of the metrics with Stats, and returns the former.
func (b *fixture) checkSummary() Summary {
	b.t.Helper()
	s, err := b.Stats(context.Background(), "")
	if err != nil {
		b.t.Fatalf("%v", err)
	}
	want := Summary{Pending: s.Pending, PendingBytes: s.PendingBytes, OldestUS: s.OldestUS, Dead: s.Dead, Unreceipted: s.Unreceipted}
	if got, err := b.Summary(context.Background()); err != nil || got != want {
		b.t.Fatalf("summary %+v, %v; want %+v", got, err, want)
	}
	stats, statsErr := b.statsByTenant(context.Background())
	gauges, err := b.gaugesByTenant(context.Background())
	if statsErr != nil || err != nil || !maps.EqualFunc(gauges, stats, func(g, s Stats) bool { g.Shipped = s.Shipped; return g == s }) {
		b.t.Fatalf("metrics %+v, %v; want %+v, %v", gauges, err, stats, statsErr)
	}
	return want
}

func TestSummaryAgreesWithStats(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.checkSummary()
	for _, tenant := range []string{"t1", "t2"} {
		// States by LSN: 1 withheld and skipped, 2 dropped, 3 expired, 4 dead, 5 unreceipted, 6 awaiting a receipt, 7 and 9
		// withheld, 8 a dead letter that the branch has not passed, 10 pending.
		branch := b.root(tenant)
		b.add(branch, slices.Repeat([]record.Record{command("r")}, 10)...)
		b.exec("UPDATE run SET name = ? WHERE id = (SELECT run FROM branch WHERE id = ?)", record.NodeRun, branch)
		b.exec("UPDATE outbox SET creator_branch = branch, creator_step = 1, withheld_us = iif(lsn IN (1, 7, 9), 1, NULL) WHERE branch = ?", branch)
		b.exec("UPDATE branch SET shipped = 6, shipped_bytes = (SELECT bytes FROM outbox WHERE branch = ?1 AND lsn = 6) WHERE id = ?1", branch)
		b.exec(`INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us, dropped_us)
			VALUES (?1, 2, 'poison', 3, 1, 1, 1), (?1, 3, 'expired', 0, 1, 1, NULL), (?1, 4, 'poison', 3, 1, 1, NULL), (?1, 8, 'poison', 3, 1, 1, NULL)`, branch)
		b.exec("INSERT INTO unreceipted (branch, lsn, receiver, since_us, sends, next_us) VALUES (?1, 5, 'n2', 0, 1, 0), (?1, 6, 'n2', 1 << 60, 1, 0)", branch)
	}
	b.root("t3") // has nothing to count
	b.exec("UPDATE meta SET rewinds = rewinds + 1")
	if s := b.checkSummary(); s.Pending != 4 || s.Dead != 2 || s.Unreceipted != 2 || s.OldestUS == 0 {
		t.Errorf("got %+v", s)
	}
	b.exec("UPDATE outbox SET withheld_us = iif(lsn = 10, 1, withheld_us)") // as if a restore had moved a withheld record
	b.exec("UPDATE meta SET epoch = epoch + 1")
	b.checkSummary()
	b.exec("DELETE FROM outbox WHERE lsn = 1") // as retention does
	b.checkSummary()
}

func TestHeldListsTheFirstPendingRecordOfHeldBranches(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for i, shipped := range []int{0, 17, 20, 5} { // r2 has no backlog, and r3 is not held
		branch := b.root("t")
		b.fill(branch, 20)
		b.exec("UPDATE branch SET shipped = ?, hold_us = iif(? < 3, 1 << 60, NULL), attempts = 2, last_error = 'closed' WHERE id = ?", shipped, i, branch)
	}
	for limit, want := range map[int]string{0: "", 1: "r0.1 ", 10: "r0.1 r1.18 "} {
		held, err := b.Held(t.Context(), limit)
		var got string
		for _, h := range held {
			got += fmt.Sprintf("%s.%d ", h.Run, h.LSN)
			if h.State != "pending" || h.Attempts != 2 || h.LastError != "closed" || h.NextUS == 0 {
				t.Errorf("limit %d: %+v", limit, h)
			}
		}
		if err != nil || got != want {
			t.Errorf("limit %d: got %q, %v; want %q", limit, got, err, want)
		}
	}
}

// These queries may scan only what holds no finished records: partial indexes, table unreceipted and their own CTEs.
func TestUnfinishedWorkIsFoundWithoutScanningHistory(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	allowed := strings.Fields("w s t ROW 1: unreceipted branch_backlog branch_held branch_withheld dead_letter")
	for _, query := range []string{backlogCountsSQL, deadLettersSQL, overdueCounter.query, pendingWithheldSQL, probationSpansSQL,
		tenantsSQL, withheldBranchesSQL, listedWithheldSQL, Filter{States: []string{"dead"}}.spansQuery()} {
		err := sqlite.EachRow(t.Context(), b.store, "explain", "EXPLAIN QUERY PLAN "+query, []any{1, 1, 1}, func(rows *sql.Rows) error {
			var step string
			err := rows.Scan(new(int), new(int), new(int), &step)
			if words := strings.Fields(step); err == nil && words[0] == "SCAN" && !slices.Contains(allowed, words[len(words)-1]) {
				t.Errorf("%s in %s", step, query)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
