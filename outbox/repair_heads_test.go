package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// ship acknowledges everything that is pending.
func (b *fixture) ship() {
	b.t.Helper()
	fence := b.lease()
	for _, it := range b.drainAll(&Cursor{}, 1000) {
		if err := b.Ack(b.t.(*testing.T).Context(), fence, []Shipped{shippedUpTo(it)}); err != nil {
			b.t.Fatalf("ack: %v", err)
		}
	}
}

// allHeads requests heads page by page, as a consumer does.
func allHeads(t *testing.T, b *fixture, tenant string, after control.Cursor) (heads []string, next control.Cursor, pages int) {
	t.Helper()
	for part := range record.Partitions {
		for more, at := true, after; more; {
			var h *control.Heads
			var err error
			if h, more, err = b.Heads(t.Context(), tenant, part, at); err != nil {
				t.Fatal(err)
			}
			if h == nil {
				break
			}
			if want := at.Seq; at.Epoch == h.Epoch && h.After != want || h.Seq < h.After {
				t.Errorf("got heads from sequence %d to %d, requested after %d", h.After, h.Seq, want)
			}
			if _, err := control.ParseHeads(h.Append(nil)); err != nil {
				t.Error(err)
			}
			pages++
			for _, r := range h.Runs {
				heads = append(heads, fmt.Sprintf("%s gen %d from %d, %d, live %v", r.Run, r.Gen, r.ForkLSN, r.EventLSN, r.Live))
			}
			at = control.Cursor{Node: h.Node, Epoch: h.Epoch, Seq: h.Seq}
			if at.Seq > next.Seq {
				next = at
			}
		}
	}
	slices.Sort(heads)
	return heads, next, pages
}

// Heads reports the last shipped event of every branch that was shipped after the cursor, and no unshipped record.
func TestHeads(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	live := func(branch int64) {
		b.exec("UPDATE run SET live = ?1 WHERE id = (SELECT run FROM branch WHERE id = ?1)", branch)
	}
	r0, r1 := b.root("a"), b.root("a")
	live(r0)
	live(r1)
	b.fill(r0, 20)
	b.add(r0, message("x"), message("y"))
	b.fill(r1, 3)
	if heads, _, _ := allHeads(t, b, "a", control.Cursor{}); len(heads) != 0 {
		t.Errorf("before anything was shipped: %q", heads)
	}
	b.ship()
	heads, at, _ := allHeads(t, b, "a", control.Cursor{})
	if want := []string{"r0 gen 1 from 0, 20, live true", "r1 gen 1 from 0, 3, live true"}; !slices.Equal(heads, want) {
		t.Errorf("%q, want %q", heads, want)
	}
	if heads, _, _ := allHeads(t, b, "other", control.Cursor{}); len(heads) != 0 {
		t.Errorf("another tenant: got %q, want no heads", heads)
	}
	if heads, _, pages := allHeads(t, b, "a", at); pages != 0 {
		t.Errorf("nothing new: got %q, want no heads", heads)
	}
	b.add(r0, message("z")) // pending, so not reported
	child := b.rewind(r0, 7)
	live(child)
	b.add(child, message("z"), event("1"))
	if heads, _, pages := allHeads(t, b, "a", at); pages != 0 {
		t.Errorf("nothing new shipped: got %q, want no heads", heads)
	}
	b.ship()
	heads, _, _ = allHeads(t, b, "a", at)
	if want := []string{"r0 gen 2 from 7, 10, live true"}; !slices.Equal(heads, want) {
		t.Errorf("after the cursor: %q, want %q", heads, want)
	}
	at.Epoch++ // a cursor from another epoch
	heads, _, _ = allHeads(t, b, "a", at)
	if want := []string{"r0 gen 1 from 0, 7, live false", "r0 gen 2 from 7, 10, live true", "r1 gen 1 from 0, 3, live true"}; !slices.Equal(heads, want) {
		t.Errorf("from the beginning: %q, want %q", heads, want)
	}
}

// Every branch appears in one of the pages, however many there are, and the final cursor covers them all.
func TestHeadsArePaginated(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const runs = 5*maxHeads/2 + 1
	b.write(func(ctx context.Context, tx *sqlite.Tx) error {
		for n, made := 0, 0; made < runs; n++ {
			name := fmt.Sprint(n)
			if record.Partition("a", name) != 3 {
				continue
			}
			_, run, err := tx.Exec(ctx, "INSERT INTO run (tenant, name, agent, live, gens, status, created_us, updated_us) VALUES ('a', ?, 'a', 0, 0, 'idle', 0, 0)", name)
			if err != nil {
				return err
			}
			id, err := b.insertBranch(ctx, tx, run, "a", nil, Head{LSN: 1, EventLSN: 1})
			if err != nil {
				return err
			}
			made++
			if _, _, err := tx.Exec(ctx, "UPDATE branch SET fork_lsn = 0, ship_seq = ?1 WHERE id = ?2", made, id); err != nil {
				return err
			}
			if _, _, err := tx.Exec(ctx, "INSERT INTO ship_log (branch, upto, at_us) VALUES (?, 1, 0)", id); err != nil {
				return err
			}
		}
		return nil
	})
	heads, at, pages := allHeads(t, b, "a", control.Cursor{})
	if len(slices.Compact(heads)) != runs || at.Seq != runs {
		t.Errorf("%d heads on %d pages up to %d", len(heads), pages, at.Seq)
	}
}

// A page that scanned from the first branch, or sorted all later ones, would make listing all heads quadratic.
func TestHeadsPageSeeksToItsCursor(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	// The added condition raises an error if it is evaluated for a branch before the cursor.
	b.fill(b.root("a"), 1)
	b.ship()
	probe := strings.Replace(shippedQuery, "WHERE b.tenant = ?1", "WHERE iif(b.ship_seq <= ?2, json(b.tenant), 1) AND b.tenant = ?1", 1)
	if err := b.store.Get(t.Context(), probe, []any{"a", 1}, new(int64), new(string)); !errors.Is(err, sql.ErrNoRows) {
		t.Errorf("the scan visited a branch before the cursor: %v", err)
	}
	err := sqlite.EachRow(t.Context(), b.store, "explain", "EXPLAIN QUERY PLAN "+shippedQuery, []any{"a", 1}, func(rows *sql.Rows) error {
		var step string
		err := rows.Scan(new(int), new(int), new(int), &step)
		if strings.Contains(step, "SCAN") || strings.Contains(step, "TEMP B-TREE") {
			t.Errorf("query plan: %s", step)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A fold retracts the runs that the complete heads of a restored node do not list.
func TestRestoredNodeReportsHeadsOnlyWhenTheyAreComplete(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.fill(b.root("a"), 1)
	b.ship()
	b.fill(b.root("a"), 1) // pending in the backup
	b.exec("UPDATE run SET live = (SELECT id FROM branch WHERE run = run.id)")
	b.exec("UPDATE meta SET epoch = epoch + 1")
	heads := func(tenant, run string, after control.Cursor) *control.Heads {
		h, _, err := b.Heads(t.Context(), tenant, record.Partition(tenant, run), after)
		if err != nil {
			t.Fatal(err)
		}
		return h
	}
	shipped := heads("a", "r0", control.Cursor{})
	if pending := heads("a", "r1", control.Cursor{}); shipped == nil || len(shipped.Runs) != 1 || pending != nil {
		t.Fatalf("the shipped run has heads %+v, and the pending one %+v", shipped, pending)
	}
	b.ship()
	if h := heads("a", "r1", control.Cursor{}); h == nil || len(h.Runs) != 1 {
		t.Errorf("after it was shipped: %+v", h)
	}

	if h := heads("gone", "r0", control.Cursor{}); h != nil {
		t.Errorf("a tenant that the node never had: %+v", h)
	}
	if h := heads("gone", "r0", control.Cursor{DB: shipped.DB, Epoch: shipped.Epoch - 1}); h == nil || h.After != 0 || len(h.Runs) != 0 {
		t.Errorf("a tenant whose runs the restore discarded: %+v", h)
	}
}
