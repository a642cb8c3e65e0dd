package fold

import (
	"context"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/sqlite"
)

// checkGaps verifies that Gaps returns the findings of Verify for exactly the runs that Runs and Nodes report as incomplete.
func (f *rapidFold) checkGaps(t *rapid.T) {
	ctx := context.Background()
	nodes, _, err := f.Nodes(ctx, "", 100)
	if err != nil {
		t.Fatal(err)
	}
	findings := verifyRapid(t, f.Fold).Findings
	for _, n := range nodes {
		runs, err := f.Runs(ctx, RunFilter{Node: n.Node}, nil, 100)
		if err != nil {
			t.Fatal(err)
		}
		want := slices.DeleteFunc(slices.Clone(findings), func(g Finding) bool {
			return g.What != "gap" || !slices.ContainsFunc(runs, func(r RunInfo) bool { return r.Missing && r.Node == g.Node && r.Run == g.Run })
		})
		got, err := f.Gaps(ctx, n.Node, maxFindings)
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("gaps of %s: %v\ngot  %+v\nwant %+v", n.Node, err, got, want)
		}
		if incomplete := slices.CompactFunc(got, func(a, b Finding) bool { return a.Run == b.Run }); int64(len(incomplete)) != n.IncompleteRuns {
			t.Fatalf("%d runs have gaps, but the node is %+v", len(incomplete), n)
		}
	}
}

func TestGapsAreThoseOfVerify(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, run("middle")), ev("A", 3, 2, run("middle")), ev("A", 6, 5, run("middle")), ev("B", 5, 4, run("headless")),
		ev("C", 1, 0, run("complete")), ev("D", 1, 0, run("tail"), onNode("acme", "n2")), ev("E", 1, 0, run("hole")), ev("E", 3, 2, run("hole")), ev("E", 5, 4, run("hole")))
	for _, statement := range []string{
		"UPDATE branch SET heads_lsn = 4 WHERE ulid LIKE '%D'",
		"INSERT INTO hole (branch, lo, hi, at_us) SELECT id, 2, 2, 0 FROM branch WHERE ulid LIKE '%E'",
		"INSERT OR IGNORE INTO doubt (run, times) SELECT id, 1 FROM run",
	} {
		err := f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, statement)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	all := verify(t, f).Findings
	if len(all) != 5 {
		t.Fatalf("%+v", all)
	}
	for _, c := range []struct {
		node  string
		limit int
		want  []Finding
	}{{"", 10, all}, {"", 3, all[:3]}, {"n1", 10, all[:4]}, {"n2", 10, all[4:]}, {"n3", 10, nil}} {
		if got, err := f.Gaps(t.Context(), c.node, c.limit); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("node %q, limit %d: %v\ngot  %+v\nwant %+v", c.node, c.limit, err, got, c.want)
		}
	}
}

func TestGapStartsAfterThePrunedEvents(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 4, 1))
	if n := prune(t, f); n != 2 {
		t.Fatalf("pruned %d events", n)
	}
	apply(t, f, ev("A", 9, 8))

	want := []Finding{{What: "gap", Tenant: "acme", Node: "n1", Run: "r1", Branch: ulid("A"), After: 4, Missing: 8, LSN: 9}}
	if got, err := f.Gaps(t.Context(), "n1", 10); err != nil || !slices.Equal(got, want) {
		t.Errorf("Gaps: %+v, %v", got, err)
	}
	if got := verify(t, f).Findings; !slices.Equal(got, want) {
		t.Errorf("Verify: %+v", got)
	}
}
