package chain

import (
	"context"
	"slices"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/sqlsteps"
	"postrider/internal/test/testkit"
)

// fixture has branches 1 and 2 with the positions 1 to head, and branch 3, a child of 1 without rows. The row at position p
// of branch b has the ID 2p + b.
type fixture struct {
	Table
	t     *testing.T
	store *sqlite.Store
	work  *sqlsteps.Counter
}

func eachTable(t *testing.T, head int, test func(f fixture)) {
	t.Parallel()
	work, path := sqlsteps.New(t)
	f := fixture{t: t, work: work, store: testkit.OpenStore(t, path, "n1", sqlite.Options{Create: true})}

	f.exec(`INSERT INTO run (id, tenant, name, agent, live, gens, status, created_us, updated_us)
		VALUES (1, 't', 'r', 'a', 0, 0, 'idle', 0, 0)`)
	f.exec(`INSERT INTO branch (id, ulid, gen, head_id, tail_id, head_step, head_lsn, run, tenant, epoch, fork_step, fork_lsn,
			opened_us, event_lsn, head_bytes, exportable, export_bytes, shipped, shipped_bytes, shipped_us, backlog_id)
		SELECT column1, column1, column1, column2, column3, ?1, ?1, 1, 't', 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0
		FROM (VALUES (1, 2 * ?1 + 1, 2 * ?1 + 1), (2, 2 * ?1 + 2, 2 * ?1 + 2), (3, 2 * ?1 + 1, 0))`, head)

	const rows = `WITH RECURSIVE n (i) AS (SELECT 3 UNION ALL SELECT i + 1 FROM n WHERE i < 2 * ? + 2)
		SELECT i, iif(i > 4, i - 2, NULL), 2 - i % 2, (i - 1) / 2, (i - 1) / 2, 0, 0, 0, 0, 1, 'wait', x'31' FROM n`
	f.exec(`INSERT INTO outbox
		(id, prev_id, branch, lsn, step, prevlsn, bytes, occurred_us, recorded_us, kind, type, data) `+rows, head)
	f.exec(`INSERT INTO checkpoint
		(id, prev_id, branch, lsn, step, event_lsn, bytes, started_us, committed_us, codec, next, state) `+rows, head)

	for _, f.Table = range []Table{Records, Steps} {
		test(f)
	}
}

func (f fixture) exec(statement string, args ...any) {
	f.t.Helper()
	err := f.store.Write(f.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, statement, args...)
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

// expect checks that a FROM clause yields the positions of branch 1 from newest down to oldest, and returns its cost.
func (f fixture) expect(newest, oldest int64, from string, args ...any) (steps int) {
	f.t.Helper()
	var want []int64
	for p := newest; p >= oldest; p-- {
		want = append(want, 2*p+1)
	}

	query := "SELECT id FROM " + from + " LIMIT 50"
	got, err := sqlite.RowIDs(f.t.Context(), f.store, f.name, query, args...)
	if err != nil || !slices.Equal(got, want) {
		f.t.Fatalf("%s %v: got rows %v, want %v: %v", f.name, args, got, want, err)
	}
	return f.work.Take()[query]
}

func TestRangeReturnsExactlyItsRowsNewestFirst(t *testing.T) {
	eachTable(t, 35, func(f fixture) {
		edges := []int64{-1, 0, 1, 15, 16, 17, 31, 32, 33, 35, 36, 100}
		for _, after := range edges {
			for _, upTo := range edges {
				f.expect(min(upTo, 35), max(after+1, 1), f.Range("1", "?1", "?2"), after, upTo)
			}
		}
		f.expect(17, 17, f.At("1", "17"))
		f.expect(20, 9, f.Walk("41", f.alias+".step >= 10"))
	})
}

func TestBranchWithoutRowsYieldsNoneOfItsParent(t *testing.T) {
	eachTable(t, 5, func(f fixture) { f.expect(0, 1, f.Range("3", "0", "5")) })
}

func TestWalkEndsAtADamagedLink(t *testing.T) {
	eachTable(t, 12, func(f fixture) {
		for _, target := range []int{8, 10, 3, 1000} { // itself, a later row, an earlier one, none
			f.exec("UPDATE "+f.name+" SET prev_id = 2 * ? + 1 WHERE branch = 1 AND step = 8", target)
			f.expect(12, 8, f.Range("1", "0", "12"))
		}

		f.exec(f.Relink())
		f.expect(12, 1, f.Range("1", "0", "12"))
	})
}

func TestRowsBeyondTheHeadAreIgnored(t *testing.T) {
	eachTable(t, 20, func(f fixture) {
		f.exec("UPDATE branch SET head_step = 10, head_lsn = 10, head_id = 21, tail_id = 21 WHERE id = 1")
		f.expect(10, 1, f.Range("1", "0", "16"))
	})
}

func TestCostDoesNotDependOnTheLengthOfTheBranch(t *testing.T) {
	eachTable(t, 2000, func(f fixture) {
		f.exec("DELETE FROM " + f.name + " WHERE step <= 32")
		page := f.expect(2000, 1951, f.Range("1", "1950", "2000"))

		for name, steps := range map[string]int{
			"an old row":                f.expect(33, 33, f.At("1", "33")),
			"a deleted row":             f.expect(0, 1, f.At("1", "5")),
			"the start of a long range": f.expect(2000, 1951, f.Range("1", "0", "2000")),
		} {
			if steps == 0 || steps > page {
				t.Errorf("%s of %s takes %d steps, and 50 rows take %d", name, f.name, steps, page)
			}
		}
	})
}

func TestRangeCanDependOnAnOuterRow(t *testing.T) {
	eachTable(t, 20, func(f fixture) {
		got, err := sqlite.RowIDs(t.Context(), f.store, f.name, `SELECT x.id
			FROM branch b
			CROSS JOIN `+f.name+` x ON x.id IN (SELECT id FROM `+f.Range("b.id", "b.head_step - b.id", "b.head_step")+`)
			ORDER BY x.id`)
		if want := []int64{40, 41, 42}; err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got rows %v, want %v: %v", f.name, got, want, err)
		}
	})
}
