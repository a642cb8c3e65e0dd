package outbox

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/internal/sqlite"
)

func TestStatsCoverOneTenantOrAll(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	one, two := b.root("t1"), b.root("t2")
	b.fill(one, 5)
	b.fill(two, 20)
	b.rewind(two, 3)
	items, err := b.Drain(t.Context(), "t1", new(Cursor), 2)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Ack(t.Context(), b.lease(), []Shipped{shippedUpTo(items[1])}); err != nil {
		t.Fatal(err)
	}
	for tenant, want := range map[string]Stats{
		"t1": {Pending: 3, Shipped: 2},
		"t2": {Pending: 4, Withheld: 17},
		"":   {Pending: 7, Shipped: 2, Withheld: 17},
		"t3": {},
	} {
		got, err := b.Stats(t.Context(), tenant)
		if err != nil {
			t.Fatal(err)
		}
		if (got.OldestUS != 0) != (want.Pending > 0) {
			t.Errorf("tenant %q: oldest %d with %d pending", tenant, got.OldestUS, got.Pending)
		}
		got.OldestUS, got.PendingBytes = 0, 0
		if got != want {
			t.Errorf("tenant %q: %+v, want %+v", tenant, got, want)
		}
	}
}

func TestBacklogIsAMetricPerTenant(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		one, two := b.root("t1"), b.root("t2")
		b.fill(one, 5)
		b.fill(two, 20)
		b.rewind(two, 3)
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(b)
		problems, err := testutil.GatherAndLint(reg)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range problems {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
		s, err := b.Stats(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		want := fmt.Sprintf(`
# HELP postrider_outbox_dead_records Dead letters in the outbox.
# TYPE postrider_outbox_dead_records gauge
postrider_outbox_dead_records 0
# HELP postrider_outbox_pending_bytes Size of the pending records' contents.
# TYPE postrider_outbox_pending_bytes gauge
postrider_outbox_pending_bytes %d
# HELP postrider_outbox_pending_records Records waiting for the broker's confirmation.
# TYPE postrider_outbox_pending_records gauge
postrider_outbox_pending_records{tenant="t1"} 5
postrider_outbox_pending_records{tenant="t2"} 4
# HELP postrider_outbox_withheld_records Records withheld from shipping by a rewind.
# TYPE postrider_outbox_withheld_records gauge
postrider_outbox_withheld_records 17
`, s.PendingBytes)
		err = testutil.GatherAndCompare(reg, strings.NewReader(want), "postrider_outbox_dead_records", "postrider_outbox_pending_bytes",
			"postrider_outbox_pending_records", "postrider_outbox_withheld_records")
		if err != nil {
			t.Error(err)
		}
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		oldest := 0.0
		for _, f := range families {
			if f.GetName() == "postrider_outbox_oldest_pending_timestamp_seconds" {
				for _, m := range f.GetMetric() {
					if m.GetLabel()[0].GetValue() == "t1" {
						oldest = m.GetGauge().GetValue()
					}
				}
			}
		}
		at := b.queryInt("SELECT min(recorded_us) FROM outbox WHERE branch = ?", one)
		if d := oldest - float64(at)/1e6; d > 1e-3 || d < -1e-3 {
			t.Errorf("oldest pending of t1 at %f s, want %d µs", oldest, at)
		}
	})
}

// The hot queries look rows up by an index and sort nothing, however big the tables are.
func TestHotQueriesScanNoTable(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	queries := map[string]string{"walk": walkQuery, "details": detailsQuery, "requeued": requeuedQuery, "retained": retainedOrderQuery}
	for name, byQueue := range map[string]map[*queue]string{
		"backlogged": backloggedQuery, "newest": newestQuery, "candidates": candidatesQuery, "latest": latestQuery, "held": probationQuery,
	} {
		for q, query := range byQueue {
			queries[name+" of "+q.table] = query
		}
	}
	for name, query := range queries {
		rows, err := b.store.Reader().QueryContext(t.Context(), "EXPLAIN QUERY PLAN "+query, 1, 1, 1, 1, 1)
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		steps := 0
		for ; rows.Next(); steps++ {
			var id, parent, unused int64
			var step string
			if err := rows.Scan(&id, &parent, &unused, &step); err != nil {
				t.Fatal(err)
			}
			scan, ok := strings.CutPrefix(step, "SCAN ")
			if ok && scan != "t" && scan != "w" && scan != "walk" || strings.Contains(step, "TEMP B-TREE") { // those are CTEs
				t.Errorf("%s: %s", name, step)
			}
		}
		if err := rows.Err(); err != nil || steps == 0 {
			t.Errorf("%s: %d steps, %v", name, steps, err)
		}
	}
}

// Stats counts from each branch's LSNs and the tables of exceptions, while view record_state examines every record. Stats, the
// view and the metrics must agree for records in every state, in two tenants.
func TestStatsAgreeWithEveryRow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		fence := b.lease()
		for _, tenant := range []string{"t1", "t2", "t2"} {
			// States by LSN: 1 shipped, 2 dropped, 3 expired, 4 and 5 commands without a receipt, 6 dead, 7 a withheld
			// hand-over, 8 pending, 9 and 10 withheld.
			root := b.root(tenant)
			b.add(root, event("1"), event("2"), message("a/b"), command("r"), command("r"), message("c/d"), command("r"), event("8"), event("9"), event("10"))
			b.write(func(ctx context.Context, tx *sqlite.Tx) error {
				var id int64
				if err := tx.Get(ctx, "SELECT id FROM outbox WHERE branch = ? AND lsn = 7", []any{root}, &id); err != nil {
					return err
				}
				if err := SetCreator(ctx, tx, id, Creator{Branch: root, Step: 1}); err != nil {
					return err
				}
				_, _, err := WithholdCreated(ctx, tx, root, 0, 1, false)
				return err
			})
			b.rewind(root, 8)
			b.exec(`INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us, dropped_us)
			VALUES (?1, 2, 'poison', 3, 1, 1, 1), (?1, 6, 'poison', 3, 1, 1, NULL)`, root)
			for _, it := range b.drainAll(&Cursor{}, 100) {
				if it.Branch != root || it.LSN != 6 {
					continue
				}
				s := shippedUpTo(it)
				s.Expired, s.Commands = []int64{3}, []Awaited{{4, "n2"}, {5, "n2"}}
				if err := b.Ack(t.Context(), fence, []Shipped{s}); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, tenant := range []string{"t1", "t2"} { // a second run, with a superseded message
			root := b.root(tenant)
			b.add(root, retainedMessage("e/f"))
			s := shippedUpTo(b.pendingOf(root)[0])
			s.Superseded = []int64{1}
			if err := b.Ack(t.Context(), fence, []Shipped{s}); err != nil {
				t.Fatal(err)
			}
		}
		// In each run, one command's receipt is overdue and the other's is not.
		b.exec("UPDATE unreceipted SET since_us = iif(lsn = 4, 0, unixepoch() * 1000000)")

		for _, tenant := range []string{"", "t1", "t2"} {
			rows := map[string]int64{}
			for _, state := range States {
				rows[state] = b.queryInt("SELECT count(*) FROM record_state WHERE state = ? AND (? = '' OR tenant = ?)", state, tenant, tenant)
				if rows[state] == 0 {
					t.Errorf("tenant %q: no record is %s", tenant, state)
				}
			}
			s, err := b.Stats(t.Context(), tenant)
			if err != nil {
				t.Fatal(err)
			}
			got := map[string]int64{"pending": s.Pending, "shipped": s.Shipped, "withheld": s.Withheld, "dead": s.Dead, "dropped": s.Dropped, "expired": s.Expired, "unreceipted": s.Unreceipted,
				"superseded": s.Superseded}
			if !maps.Equal(got, rows) {
				t.Errorf("tenant %q: counted %v, the rows are %v", tenant, got, rows)
			}
			if tenant == "" {
				if shown := gauges(t, b.Outbox); shown["pending"] != rows["pending"] || shown["withheld"] != rows["withheld"] || shown["dead"] != rows["dead"] ||
					shown["expired"] != rows["expired"] || shown["unreceipted"] != rows["unreceipted"] {
					t.Errorf("metrics %v, the rows are %v", shown, rows)
				}
			}
		}
	})
}

// gauges returns the record count metrics by state, summed over all tenants.
func gauges(t *testing.T, c prometheus.Collector) map[string]int64 {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(c)
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	shown := map[string]int64{}
	for _, f := range families {
		for _, state := range States {
			if f.GetName() == "postrider_outbox_"+state+"_records" {
				for _, m := range f.GetMetric() {
					shown[state] += int64(m.GetGauge().GetValue())
				}
			}
		}
	}
	return shown
}
