package fold

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// counts is the expected result of Verify, without runs, records and duplicates.
type counts struct{ gaps, parked, conflicts, holes, abandoned int64 }

func countsOf(v *Verification) counts {
	return counts{v.Gaps, v.Parked, v.Conflicts, v.Holes, v.Abandoned}
}

func conflicting(r record.Record) record.Record {
	r.Data = []byte(`{"other": true}`)
	return r
}

// db sets a database ID that consists of one repeated hexadecimal digit.
func db(digit string) func(*record.Record) {
	return func(r *record.Record) { r.DB = strings.Repeat(digit, 12) }
}

// restored turns r into the postrider.node.restored event of its epoch.
func restored(r record.Record, backupEpoch int64) record.Record {
	r.Type, r.Data = record.TypeNodeRestored, (&record.NodeRestored{Epoch: r.Epoch, BackupEpoch: backupEpoch}).AppendData(nil)
	return r
}

// TestRule covers each clause of the fold rule. Every case is applied once as a single batch and once in reverse order, one
// record at a time. Both must give the same result.
func TestRule(t *testing.T) {
	t.Parallel()
	started := ev("A", 1, 0)
	for _, c := range []struct {
		name string
		in   []record.Record
		show string // empty if the output depends on hashes; then so do all counts except conflicts
		want counts
	}{
		{"a run in order", []record.Record{started, ev("A", 2, 1), ev("A", 3, 2)}, "A 3: A.1 A.2 A.3", counts{}},
		{"LSNs of commands are not gaps", []record.Record{started, ev("A", 4, 1), ev("A", 9, 4)}, "A 9: A.1 A.4 A.9", counts{}},
		{
			"shown up to the first gap, the rest is parked",
			[]record.Record{started, ev("A", 3, 2), ev("A", 4, 3)},
			"A 1: A.1", counts{gaps: 1, parked: 2},
		}, {
			"every gap is counted",
			[]record.Record{started, ev("A", 3, 2), ev("A", 4, 3), ev("A", 6, 5)},
			"A 1: A.1", counts{gaps: 2, parked: 3},
		}, {
			"event skipped by the next prevlsn is a gap",
			[]record.Record{started, ev("A", 2, 1), ev("A", 3, 1)},
			"A 2: A.1 A.2", counts{gaps: 1, parked: 1},
		}, {
			"branch without its first event is a gap",
			[]record.Record{ev("A", 2, 1), ev("A", 3, 2)},
			" 0:", counts{gaps: 1, parked: 2},
		}, {
			"a mark at LSN 1 is a root too",
			[]record.Record{mark(started, "lost"), ev("A", 2, 1)}, "A 2: A.1 A.2", counts{},
		}, {
			"a rewind cuts the parent at the fork",
			[]record.Record{started, ev("A", 2, 1), ev("A", 3, 2), opened("B", "A", 2, 2, gen(2, 1)), ev("B", 4, 3, gen(2, 1))},
			"B 4: A.1 A.2 B.3 B.4", counts{abandoned: 1},
		}, {
			"prevlsn crosses the fork and skips commands",
			[]record.Record{started, ev("A", 2, 1), opened("B", "A", 5, 2, gen(2, 1))},
			"B 6: A.1 A.2 B.6", counts{},
		}, {
			"a gap in the parent's kept prefix parks the child",
			[]record.Record{started, ev("A", 3, 2), opened("B", "A", 3, 3, gen(2, 1))},
			"B 1: A.1", counts{gaps: 1, parked: 2},
		}, {
			"a missing end of the kept prefix is a gap",
			[]record.Record{started, opened("B", "A", 2, 2, gen(2, 1))},
			"B 1: A.1", counts{gaps: 1, parked: 1},
		}, {
			"newest branch without its branch.opened is a gap, not abandoned",
			[]record.Record{started, ev("A", 2, 1), ev("B", 4, 3, gen(2, 1))},
			"A 2: A.1 A.2", counts{gaps: 1, parked: 1},
		}, {
			"superseded branch without its branch.opened is abandoned",
			[]record.Record{started, ev("B", 4, 3, gen(2, 1)), opened("C", "A", 1, 1, gen(3, 1))},
			"C 2: A.1 C.2", counts{abandoned: 1},
		}, {
			"branch with a missing parent has a gap before it",
			[]record.Record{opened("B", "A", 2, 2, gen(2, 1))}, "B 0:", counts{gaps: 1, parked: 1},
		}, {
			"withheld generation is not a gap",
			[]record.Record{started, opened("C", "A", 1, 1, gen(3, 1))}, "C 2: A.1 C.2", counts{},
		}, {
			"forks on ancestors: only the chain of the live branch counts",
			[]record.Record{
				started, ev("A", 2, 1), ev("A", 3, 2),
				opened("B", "A", 2, 2, gen(2, 1)), ev("B", 4, 3, gen(2, 1)),
				opened("C", "A", 1, 1, gen(3, 1)), ev("C", 3, 2, gen(3, 1)),
				opened("D", "C", 2, 2, gen(4, 1)),
			},
			"D 3: A.1 C.2 D.3", counts{abandoned: 5},
		}, {
			"a fork before the parent's own fork cuts the grandparent there",
			[]record.Record{started, ev("A", 2, 1), ev("A", 3, 2), opened("B", "A", 3, 3, gen(2, 1)), opened("C", "B", 1, 1, gen(3, 1))},
			"C 2: A.1 C.2", counts{abandoned: 3},
		}, {
			"generations are compared as numbers",
			[]record.Record{started, opened("C", "A", 1, 1, gen(9, 1)), opened("B", "A", 1, 1, gen(10, 1))},
			"B 2: A.1 B.2", counts{abandoned: 1},
		}, {
			"epoch takes precedence over generation",
			[]record.Record{started, opened("C", "A", 1, 1, gen(9, 1)), opened("B", "A", 1, 1, gen(2, 10))},
			"B 2: A.1 B.2", counts{abandoned: 1},
		}, {
			"greater ULID is live when epoch and generation are equal",
			[]record.Record{started, opened("C", "A", 1, 1, gen(2, 1)), opened("B", "A", 1, 1, gen(2, 1))},
			"C 2: A.1 C.2", counts{abandoned: 1},
		}, {
			"higher epoch of the same database abandons runs that it does not continue",
			[]record.Record{ev("A", 1, 0, db("a")), ev("A", 2, 1, db("a")), ev("R", 1, 0, run("r2"), gen(1, 2), db("a"))},
			" 0:", counts{abandoned: 2},
		}, {
			"higher epoch of another database abandons nothing",
			[]record.Record{ev("A", 1, 0, db("a")), ev("A", 2, 1, db("a")), ev("R", 1, 0, run("r2"), gen(1, 2), db("b"))},
			"A 2: A.1 A.2", counts{},
		}, {
			"restore of another database with the same first epoch abandons nothing",
			[]record.Record{ev("A", 1, 0, db("b")), ev("R", 1, 0, run("r2"), db("a")), opened("S", "R", 1, 1, run("r2"), gen(2, 2), db("a"))},
			"A 1: A.1", counts{},
		}, {
			"higher epoch without an ID or evidence of a restore abandons nothing",
			[]record.Record{started, ev("A", 2, 1), ev("R", 1, 0, run("r2"), gen(1, 2))},
			"A 2: A.1 A.2", counts{},
		}, {
			"branch with a parent of a lower epoch proves a restore",
			[]record.Record{started, ev("R", 1, 0, run("r2")), opened("S", "R", 1, 1, run("r2"), gen(2, 2))},
			" 0:", counts{abandoned: 1},
		}, {
			"node.restored proves a restore",
			[]record.Record{started, opened("S", "R", 1, 1, run("r2"), gen(2, 2)), restored(ev("S", 3, 2, run("r2"), gen(2, 2)), 1)},
			" 0:", counts{gaps: 1, parked: 2, abandoned: 1},
		}, {
			"events without an ID join the database that has their epoch",
			[]record.Record{started, ev("R", 1, 0, run("r2"), db("a")), ev("T", 1, 0, run("r3"), gen(1, 2), db("a"))},
			" 0:", counts{abandoned: 2},
		}, {
			"an event that is resent with an ID is a duplicate",
			[]record.Record{started, ev("A", 2, 1), ev("A", 2, 1, db("a")), ev("A", 3, 2, db("a"))},
			"A 3: A.1 A.2 A.3", counts{},
		}, {
			"a reused name keeps the earlier run and its rewind",
			[]record.Record{started, ev("A", 2, 1), opened("B", "A", 1, 1, gen(2, 1)), ev("C", 1, 0, gen(3, 1))},
			"C 1: C.1", counts{abandoned: 1},
		}, {
			"an earlier run of the name is checked for gaps",
			[]record.Record{started, ev("A", 3, 2), ev("C", 1, 0, gen(2, 1))},
			"C 1: C.1", counts{gaps: 1, parked: 1},
		}, {
			"a conflict that a restore has undone is not reported",
			[]record.Record{started, ev("A", 2, 1), conflicting(ev("A", 2, 1)), opened("B", "A", 1, 1, gen(2, 2))},
			"B 2: A.1 B.2", counts{abandoned: 1},
		}, {
			"lineage of a branch in the higher epoch is kept",
			[]record.Record{started, ev("A", 2, 1), ev("A", 3, 2), opened("B", "A", 2, 2, gen(2, 2)), ev("R", 1, 0, run("r2"), gen(1, 2))},
			"B 3: A.1 A.2 B.3", counts{abandoned: 1},
		}, {
			"ancestor cycle terminates",
			[]record.Record{started, opened("B", "C", 1, 1, gen(2, 1)), opened("C", "B", 1, 1, gen(3, 1))},
			"C 0:", counts{gaps: 1, parked: 1, abandoned: 2},
		}, {
			"a mark fills its event's position",
			[]record.Record{started, mark(ev("A", 2, 1), "poison"), ev("A", 3, 2)}, "A 3: A.1 A.2 A.3", counts{},
		}, {
			"a record replaces a mark",
			[]record.Record{started, mark(ev("A", 2, 1), "poison"), ev("A", 2, 1)}, "A 2: A.1 A.2", counts{},
		}, {
			"two marks are not a conflict",
			[]record.Record{started, mark(ev("A", 2, 1), "poison"), mark(ev("A", 2, 1), "lost")}, "A 2: A.1 A.2", counts{},
		}, {
			"several different versions of one key are one conflict",
			[]record.Record{started, ev("A", 2, 1), conflicting(ev("A", 2, 1)), ev("A", 2, 1, data("3"))},
			"A 2: A.1 A.2", counts{conflicts: 1},
		}, {
			"different prevlsn is a conflict",
			[]record.Record{started, ev("A", 2, 1), ev("A", 3, 2), ev("A", 3, 1)}, "", counts{conflicts: 1},
		}, {
			"conflict on an abandoned branch is reported",
			[]record.Record{started, ev("A", 2, 1), conflicting(ev("A", 2, 1)), opened("B", "A", 1, 1, gen(2, 1))},
			"B 2: A.1 B.2", counts{conflicts: 1, abandoned: 1},
		}, {
			"smaller hash wins between two branch.opened events",
			[]record.Record{started, ev("A", 2, 1), opened("B", "A", 2, 2, gen(2, 1)), opened("B", "X", 2, 2, gen(2, 1))},
			"", counts{conflicts: 1},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var dumps, shows []string
			for _, backwards := range []bool{false, true} {
				in, size := slices.Clone(c.in), len(c.in)
				if backwards {
					slices.Reverse(in)
					size = 1
				}
				f := openEmptyCopy(t)
				for part := range slices.Chunk(in, size) {
					apply(t, f, part...)
				}
				v := verify(t, f)
				if c.show != "" && countsOf(v) != c.want {
					t.Errorf("backwards %v: Verify returned %+v, want %+v", backwards, countsOf(v), c.want)
				}
				if v.Conflicts != c.want.conflicts {
					t.Errorf("conflicts: %d, want %d", v.Conflicts, c.want.conflicts)
				}
				shows = append(shows, show(t, f, "r1"))
				dumps = append(dumps, dump(t, f))
			}
			if c.show != "" && shows[0] != c.show {
				t.Errorf("shown %q, want %q", shows[0], c.show)
			}
			if dumps[0] != dumps[1] || shows[0] != shows[1] {
				t.Errorf("order of arrival matters:\n%s\n%s", dumps[0], dumps[1])
			}
		})
	}
}

func TestRedeliveryChangesNothingButItsCounter(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	batch := []record.Record{ev("A", 1, 0), ev("A", 2, 1), mark(ev("A", 3, 2), "poison"), ev("A", 3, 2), conflicting(ev("A", 2, 1))}
	apply(t, f, batch...)
	before := dump(t, f)
	if res := apply(t, f, append(batch, batch...)...); res != (Result{Duplicates: 10}) {
		t.Errorf("redelivery: %+v", res)
	}
	if after := dump(t, f); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	if v := verify(t, f); v.Duplicates != 10 || v.Records != 3 {
		t.Errorf("%+v", v)
	}
}

// A record that differs only in its recordedtime is a duplicate, because the content hash does not cover that field.
func TestDifferentRecordedTimeIsADuplicate(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0))
	res := apply(t, f, ev("A", 1, 0, func(r *record.Record) { r.Recorded++ }))
	if res != (Result{Duplicates: 1}) {
		t.Errorf("%+v", res)
	}
}

func TestShownContentDoesNotDependOnOrder(t *testing.T) {
	t.Parallel()
	a, b := ev("A", 2, 1), conflicting(ev("A", 2, 1))
	m1, m2 := mark(a, "poison"), mark(a, "lost")
	least := func(x, y record.Record) record.Record {
		hx, hy := record.ContentHash(&x), record.ContentHash(&y)
		if bytes.Compare(hx[:], hy[:]) < 0 {
			return x
		}
		return y
	}
	for _, c := range []struct {
		in   []record.Record
		want record.Record
		res  Result // result for all records after the first
	}{
		{[]record.Record{a, b}, least(a, b), Result{Conflicts: 1}},
		{[]record.Record{b, a}, least(a, b), Result{Conflicts: 1}},
		{[]record.Record{m1, m2}, least(m1, m2), Result{Marks: 1}},
		{[]record.Record{m2, m1}, least(m1, m2), Result{Marks: 1}},
		{[]record.Record{m1, a}, a, Result{Marks: 1}},
		{[]record.Record{a, m1}, a, Result{Marks: 1}},
		{[]record.Record{m1, b, m2, a}, least(a, b), Result{Marks: 2, Conflicts: 1}},
	} {
		f := openNew(t, Options{})
		apply(t, f, ev("A", 1, 0), c.in[0])
		if res := apply(t, f, c.in[1:]...); res != c.res {
			t.Errorf("%+v, want %+v", res, c.res)
		}
		s, err := f.Show(t.Context(), "acme", "r1", "")
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Records[1]; got.Type != c.want.Type || string(got.Data) != string(c.want.Data) {
			t.Errorf("shown %s %s, want %s %s", got.Type, got.Data, c.want.Type, c.want.Data)
		}
		var n int
		if err := f.store.Reader().QueryRow("SELECT count(*) FROM record WHERE lsn = 2").Scan(&n); err != nil || n != len(c.in) {
			t.Errorf("got %d stored versions, want %d (%v)", n, len(c.in), err)
		}
	}
}

func TestConflictIsReported(t *testing.T) {
	t.Parallel()
	var lines strings.Builder
	reg := prometheus.NewPedanticRegistry()
	f := openNew(t, Options{Logger: slog.New(slog.NewTextHandler(&lines, nil)), Metrics: reg})
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1), ev("A", 2, 1))
	if verify(t, f).OK() != true || lines.Len() > 0 {
		t.Fatalf("reported too early: %s", lines.String())
	}
	apply(t, f, conflicting(ev("A", 2, 1)))
	apply(t, f, conflicting(ev("A", 2, 1))) // redeliver the stored conflict
	v := verify(t, f)
	want := Finding{What: "conflict", Tenant: "acme", Node: "n1", Run: "r1", Branch: ulid("A"), LSN: 2, Contents: 2}
	if v.OK() || v.Conflicts != 1 || len(v.Findings) != 1 || v.Findings[0] != want {
		t.Errorf("verify: %+v", v)
	}
	if s := lines.String(); strings.Count(s, "level=ERROR") != 1 || !strings.Contains(s, "branch="+ulid("A")) || !strings.Contains(s, "lsn=2") {
		t.Errorf("log: %s", s)
	}
	for name, want := range map[string]float64{"conflicts_total": 1, "duplicates_total": 2, "records_total": 2, "malformed_total": 0, "connected": 0} {
		if got := metric(t, reg, "postrider_fold_"+name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if problems, err := promlint.NewWithMetricFamilies(families).Lint(); err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
}

func TestGapIsReportedWithItsPosition(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1), opened("B", "A", 4, 4, gen(2, 1)), ev("B", 8, 6, gen(2, 1)), ev("Z", 7, 6, run("r0"), gen(2, 1)))
	want := []Finding{
		{What: "gap", Tenant: "acme", Node: "n1", Run: "r0", Branch: ulid("Z"), After: 0, Missing: 6, LSN: 7},
		{What: "gap", Tenant: "acme", Node: "n1", Run: "r1", Branch: ulid("B"), After: 2, Missing: 4, LSN: 5},
		{What: "gap", Tenant: "acme", Node: "n1", Run: "r1", Branch: ulid("B"), After: 5, Missing: 6, LSN: 8},
	}
	if v := verify(t, f); !slices.Equal(v.Findings, want) || v.Gaps != 3 || v.Parked != 3 {
		t.Errorf("%+v", v)
	}
}

func TestHoleClosesTheGapItCovers(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 9, 8), opened("B", "A", 12, 12, gen(2, 1)), ev("B", 14, 13, gen(2, 1)))
	hole := func(branch string, lo, hi int64) {
		if err := f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "INSERT INTO hole (branch, lo, hi, at_us) SELECT id, ?, ?, 0 FROM branch WHERE ulid = ?", lo, hi, ulid(branch))
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		branch string
		lo, hi int64
		show   string
		want   counts
	}{
		{"A", 2, 7, "B 1: A.1", counts{gaps: 2, parked: 3, holes: 1}}, // the hole does not cover LSN 8
		{"A", 8, 8, "B 9: A.1 A.9", counts{gaps: 1, parked: 2, holes: 2}},
		{"B", 12, 12, "B 9: A.1 A.9", counts{gaps: 1, parked: 2, holes: 3}}, // LSN 12 of the lineage is on A
		{"A", 10, 20, "B 14: A.1 A.9 B.13 B.14", counts{holes: 4}},
	} {
		hole(step.branch, step.lo, step.hi)
		if v := verify(t, f); countsOf(v) != step.want {
			t.Errorf("after hole %s %d-%d: %+v, want %+v", step.branch, step.lo, step.hi, countsOf(v), step.want)
		}
		if got := show(t, f, "r1"); got != step.show {
			t.Errorf("after hole %s %d-%d: %q, want %q", step.branch, step.lo, step.hi, got, step.show)
		}
	}
}

// The test sets the heads columns directly, to check how the views use them.
func TestHeadsKeepALowerEpochAndRevealALostTail(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, db("a")), ev("A", 2, 1), ev("R", 1, 0, run("r2"), gen(1, 2), db("a")))
	set := func(assign string) {
		if err := f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "UPDATE branch SET "+assign+" WHERE ulid = ?", ulid("A"))
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	if got := show(t, f, "r1"); got != " 0:" {
		t.Errorf("before heads: got %q, want nothing shown", got)
	}
	set("kept_epoch = 2, heads_seq = 7, heads_live = 1, heads_lsn = 2")
	if got, v := show(t, f, "r1"), verify(t, f); got != "A 2: A.1 A.2" || !v.OK() {
		t.Errorf("branch kept by heads: got %q, %+v", got, v)
	}
	// A branch kept by heads ranks below every branch of the epoch that kept it, regardless of its generation.
	apply(t, f, ev("C", 1, 0, run("r3"), gen(9, 1)), ev("B", 1, 0, run("r3"), gen(2, 2)))
	if err := f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE branch SET kept_epoch = 2 WHERE ulid = ?", ulid("C"))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if got := show(t, f, "r3"); got != "B 1: B.1" {
		t.Errorf("kept branch against a branch of the current epoch: got %q, want B", got)
	}
	set("heads_lsn = 5")
	v := verify(t, f)
	want := Finding{What: "gap", Tenant: "acme", Node: "n1", Run: "r1", Branch: ulid("A"), After: 2, Missing: 5}
	if v.Gaps != 1 || v.Parked != 0 || v.Findings[0] != want {
		t.Errorf("lost tail: %+v", v)
	}
}

// The same run and branch names under a different tenant or node belong to different runs.
func TestTenantsAndNodesAreIsolated(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 1, 0, data("1"), func(r *record.Record) { r.Key.Tenant = "other" }),
		ev("A", 1, 0, data("2"), func(r *record.Record) { r.Node = "n2" }), ev("A", 1, 0, data("3"), run("r2")))
	if v := verify(t, f); v.Runs != 4 || v.Records != 4 || !v.OK() {
		t.Errorf("%+v", v)
	}
}
