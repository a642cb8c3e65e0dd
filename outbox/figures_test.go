package outbox

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/sqlite"
)

// Stats count by marks and by tables of exceptions, the view looks at every record: of records in every state, in two tenants,
// both come to the same, and so do the metrics.
func TestFiguresAgreeWithEveryRow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBox(t)
		fence := b.lease()
		for _, tenant := range []string{"t1", "t2", "t2"} {
			// 1 shipped, 2 dropped, 3 expired, 4 and 5 commands without a receipt, 6 dead, 7 a hand-over that is withheld, 8 pending; 9 and 10 withheld.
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
		// One command of each run has waited for too long, the other has not.
		b.exec("UPDATE unreceipted SET since_us = iif(lsn = 4, 0, unixepoch() * 1000000)")

		for _, tenant := range []string{"", "t1", "t2"} {
			rows := map[string]int64{}
			for _, state := range States {
				rows[state] = b.number("SELECT count(*) FROM record_state WHERE state = ? AND (? = '' OR tenant = ?)", state, tenant, tenant)
				if rows[state] == 0 {
					t.Errorf("tenant %q: no record is %s", tenant, state)
				}
			}
			s, err := b.Stats(t.Context(), tenant)
			if err != nil {
				t.Fatal(err)
			}
			got := map[string]int64{"pending": s.Pending, "shipped": s.Shipped, "withheld": s.Withheld, "dead": s.Dead, "dropped": s.Dropped, "expired": s.Expired, "unreceipted": s.Unreceipted}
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

// gauges are the metrics of records by state, all tenants together.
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
