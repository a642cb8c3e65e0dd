package outbox

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"testing"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) {
	// These are defaults; the command line overrides them. Each case commits dozens of times.
	if err := errors.Join(flag.Set("rapid.checks", "10"), flag.Set("rapid.seed", "1")); err != nil {
		panic(err)
	}
	leaktest.Main(m)
}

// fixture is an outbox on a real database. It creates runs and branches as the executor does, but without running steps.
type fixture struct {
	*Outbox
	t     testkit.T
	store *sqlite.Store
	heads map[int64]Head
	n     int // number of branches created
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureOn(t, testkit.NewStore(t, sqlite.Options{}))
}

func newFixtureOn(t *testing.T, store *sqlite.Store) *fixture {
	return &fixture{Outbox: New(store, "n1"), t: t, store: store, heads: map[int64]Head{}}
}

func (b *fixture) write(unit sqlite.Unit) {
	b.t.Helper()
	if err := b.store.Write(context.Background(), unit); err != nil {
		b.t.Fatalf("write: %v", err)
	}
}

func (b *fixture) exec(query string, args ...any) {
	b.t.Helper()
	b.write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, query, args...)
		return err
	})
}

func (b *fixture) queryInt(query string, args ...any) (n int64) {
	b.t.Helper()
	if err := b.store.Reader().QueryRowContext(context.Background(), query, args...).Scan(&n); err != nil {
		b.t.Fatalf("%s: %v", query, err)
	}
	return n
}

// root creates a run with an empty root branch.
func (b *fixture) root(tenant string) (branch int64) {
	b.t.Helper()
	b.write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, run, err := tx.Exec(ctx, `INSERT INTO run (tenant, name, agent, live, gens, status, created_us, updated_us) VALUES (?, ?, 'a', 0, 0, 'idle', 0, 0)`,
			tenant, fmt.Sprintf("r%d", b.n))
		if err != nil {
			return err
		}
		branch, err = b.insertBranch(ctx, tx, run, tenant, nil, Head{})
		return err
	})
	b.heads[branch] = Head{Branch: branch}
	return branch
}

func (b *fixture) insertBranch(ctx context.Context, tx *sqlite.Tx, run int64, tenant string, parent any, fork Head) (int64, error) {
	b.n++
	_, id, err := tx.Exec(ctx, `INSERT INTO branch (ulid, run, tenant, gen, epoch, parent, fork_step, fork_lsn, opened_us,
		head_step, head_lsn, event_lsn, head_id, tail_id, head_bytes, exportable, export_bytes, shipped, shipped_bytes, shipped_us, backlog_id)
		VALUES (?1, ?2, ?3, (SELECT count(*) + 1 FROM branch WHERE run = ?2), 1, ?4, 0, ?5, ?6, 0, ?5, ?7, 0, 0, 0, ?5, 0, ?5, 0, ?6, 0)`,
		fmt.Sprintf("01J%023d", b.n), run, tenant, parent, fork.LSN, tx.NowUS, fork.EventLSN)
	return id, err
}

// add appends records to a live branch as a step does.
func (b *fixture) add(branch int64, records ...record.Record) {
	b.t.Helper()
	var head Head
	b.write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		head, err = b.append(ctx, tx, branch, records)
		return err
	})
	b.heads[branch] = head
}

func (b *fixture) append(ctx context.Context, tx *sqlite.Tx, branch int64, records []record.Record) (Head, error) {
	head, err := Append(ctx, tx, b.heads[branch], 1, records)
	if err != nil {
		return head, err
	}
	_, _, err = tx.Exec(ctx, `UPDATE branch SET head_lsn = ?2, event_lsn = ?3, tail_id = ?4, head_bytes = ?5, exportable = ?2, export_bytes = ?5,
		backlog_id = iif(shipped < exportable, backlog_id, ?6) WHERE id = ?1`,
		branch, head.LSN, head.EventLSN, head.TailID, head.Bytes, head.TailID-int64(len(records))+1)
	return head, err
}

// fill appends n small events at once.
func (b *fixture) fill(branch int64, n int) {
	b.t.Helper()
	records := make([]record.Record, n)
	for i := range records {
		records[i] = event(fmt.Sprintf(`{"n":%d}`, i))
	}
	b.add(branch, records...)
}

// bulk appends n events in one statement, for backlogs that are too large for fill.
func (b *fixture) bulk(branch int64, n int64) {
	b.t.Helper()
	b.write(func(ctx context.Context, tx *sqlite.Tx) error {
		var base int64
		if err := tx.Get(ctx, "SELECT COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'outbox'), 0)", nil, &base); err != nil {
			return err
		}
		_, last, err := tx.Exec(ctx, `INSERT INTO outbox (prev_id, branch, lsn, step, kind, prevlsn, bytes, occurred_us, recorded_us, type, data)
			WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
			SELECT iif(i = 1, NULL, ?2 + i - 1), ?3, i, 1, 1, i - 1, i * 2, 1, ?4, 'e', x'30' FROM n`, n, base, branch, tx.NowUS)
		if err != nil {
			return err
		}
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET unchecked_id = ?", last); err != nil { // they have no checksums
			return err
		}
		b.heads[branch] = Head{Branch: branch, LSN: n, EventLSN: n, TailID: last, Bytes: 2 * n}
		_, _, err = tx.Exec(ctx, `UPDATE branch SET head_lsn = ?2, event_lsn = ?2, tail_id = ?3, head_bytes = 2 * ?2, exportable = ?2,
			export_bytes = 2 * ?2, backlog_id = ?4 WHERE id = ?1`, branch, n, last, base+1)
		return err
	})
}

// rewind forks branch at one of its own LSNs and returns the child. The branches in below are abandoned entirely.
func (b *fixture) rewind(branch, lsn int64, below ...int64) (child int64) {
	b.t.Helper()
	b.write(func(ctx context.Context, tx *sqlite.Tx) error {
		var bytes, run, event int64
		var tenant string
		if err := tx.Get(ctx, "SELECT bytes, max(iif(kind = 1, lsn, 0), prevlsn) FROM outbox WHERE branch = ? AND lsn = ?", []any{branch, lsn}, &bytes, &event); err != nil {
			return err
		}
		if err := tx.Get(ctx, "UPDATE branch SET exportable = ?, export_bytes = ? WHERE id = ? RETURNING run, tenant", []any{lsn, bytes, branch}, &run, &tenant); err != nil {
			return err
		}
		for _, id := range below {
			if _, _, err := tx.Exec(ctx, "UPDATE branch SET exportable = fork_lsn, export_bytes = 0 WHERE id = ?", id); err != nil {
				return err
			}
		}
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET rewinds = rewinds + 1 WHERE id = 1"); err != nil {
			return err
		}
		var err error
		if child, err = b.insertBranch(ctx, tx, run, tenant, branch, Head{LSN: lsn, EventLSN: event}); err != nil {
			return err
		}
		b.heads[child] = Head{Branch: child, LSN: lsn, EventLSN: event}
		head, err := b.append(ctx, tx, child, []record.Record{eventOfType("opened")})
		b.heads[child] = head
		return err
	})
	return child
}

func (b *fixture) drain(c *Cursor, limit int) []Item {
	b.t.Helper()
	items, err := b.Drain(context.Background(), "", c, limit)
	if err != nil {
		b.t.Fatalf("drain: %v", err)
	}
	if len(items) > limit {
		b.t.Fatalf("drained %d items with limit %d", len(items), limit)
	}
	return items
}

// drainAll calls Drain until it returns no more records.
func (b *fixture) drainAll(c *Cursor, limit int) (all []Item) {
	b.t.Helper()
	for {
		items := b.drain(c, limit)
		if len(items) == 0 {
			return all
		}
		all = append(all, items...)
	}
}

func (b *fixture) lease() int64 {
	b.t.Helper()
	fence, err := b.Lease(context.Background(), "test")
	if err != nil {
		b.t.Fatalf("lease: %v", err)
	}
	return fence
}

func shippedUpTo(it Item) Shipped {
	return Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
}

func event(data string) record.Record {
	return record.Record{Kind: record.Event, Type: "e", Data: []byte(data), Occurred: 1}
}

func eventOfType(typ string) record.Record {
	return record.Record{Kind: record.Event, Type: typ, Data: []byte("null"), Occurred: 1}
}

func message(topic string) record.Record {
	return record.Record{Kind: record.Message, Topic: topic, Data: []byte{0xff}, Occurred: 1}
}

func command(run string) record.Record {
	return record.Record{Kind: record.Command, Type: "c", ToNode: "n2", ToAgent: "b", ToRun: run, InputID: "pr:x", Hops: 1, Data: []byte("{}"), Occurred: 1}
}

// lsns returns the LSNs of the items that belong to branch.
func lsns(items []Item, branch int64) (list []int64) {
	for _, it := range items {
		if it.Branch == branch {
			list = append(list, it.LSN)
		}
	}
	return list
}

func upTo(from, to int64) (list []int64) {
	for n := from; n <= to; n++ {
		list = append(list, n)
	}
	return list
}
