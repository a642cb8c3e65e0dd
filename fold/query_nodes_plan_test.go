package fold

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/sqlsteps"
)

// The cost of a page of nodes must not grow with the fleet, and that of one node not with the runs of the others.
func TestNodeQueriesUseIndexes(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})

	for _, filter := range []NodeFilter{{}, {Name: "n1"}, {Search: "a b"}, {Retired: true}} {
		condition, args := filter.condition()
		plan := queryPlan(t, f, fmt.Sprintf(nodesSQL, condition), append(args, "", 1)...)
		for _, step := range []string{"SCAN", "TEMP B-TREE", "MATERIALIZE", "AUTOMATIC"} {
			if strings.Contains(plan, step) || !strings.Contains(plan, "cursor_node (node=?)") {
				t.Fatalf("the plan for %+v is:\n%s", filter, plan)
			}
		}
	}

	if plan := queryPlan(t, f, queuedOfNodesSQL, "a", "b"); strings.Count(plan, "SCAN") != 1 || !strings.HasPrefix(plan, "SCAN d") {
		t.Errorf("the plan for the queued runs is:\n%s", plan)
	}
	if plan := queryPlan(t, f, isRetiredSQL, "n1"); strings.Contains(strings.ReplaceAll(plan, "SCAN CONSTANT ROW", ""), "SCAN") {
		t.Errorf("the plan for a retirement is:\n%s", plan)
	}
}

// fillFleet stores nodes with one run and 16 cursors each. The run of every nth node has a gap.
func fillFleet(b testing.TB, f *Fold, nodes, nth int) *Fold {
	var batch []Arrived
	for i := range nodes {
		name := fmt.Sprintf("gw-%05d", i)
		batch = append(batch, birthMessage(control.Birth{Node: name, DB: monitoredDB, Epoch: 1, Online: true}))
		for lsn := int64(1); lsn <= 5; lsn++ {
			e := ev("A", lsn, lsn-1)
			e.Node, e.DB = name, monitoredDB
			if lsn != 3 || i%nth != 0 {
				batch = append(batch, Arrived{Record: e})
			}
		}
	}
	if _, err := f.Apply(b.Context(), batch); err != nil {
		b.Fatal(err)
	}

	err := f.store.Write(b.Context(), func(ctx context.Context, tx *sqlite.Tx) (err error) {
		for part := 0; part < record.Partitions && err == nil; part++ {
			_, _, err = tx.Exec(ctx, "INSERT INTO cursor (tenant, part, node, epoch, seq, db) SELECT 'acme', ?, id, 1, 1, ? FROM node",
				part, monitoredDB)
		}
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
	return f
}

// stepsOfFleetReads returns the steps of SQLite for each way to read a fleet in which every tenth node is retired with a
// gap.
func stepsOfFleetReads(t *testing.T, nodes int) map[string]int {
	counter, path := sqlsteps.New(t)
	f, err := Open(t.Context(), path, Options{Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	fillFleet(t, f, nodes, 5)
	err = f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO retired (node, at_us) SELECT id, 1 FROM node WHERE name LIKE '%0'")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	steps := map[string]int{}
	for name, read := range fleetReads(t.Context(), f) {
		counter.Take()
		if err := read(); err != nil {
			t.Fatal(err)
		}
		for _, n := range counter.Take() {
			steps[name] += n
		}
	}
	return steps
}

func fleetReads(ctx context.Context, f *Fold) map[string]func() error {
	find := func(filter NodeFilter, limit int) func() error {
		return func() error {
			_, _, err := f.FindNodes(ctx, filter, "", limit)
			return err
		}
	}

	return map[string]func() error{
		"page":    find(NodeFilter{}, 10),
		"all":     find(NodeFilter{}, math.MaxInt),
		"console": find(NodeFilter{MaxChecks: 100}, math.MaxInt),
		"search":  find(NodeFilter{Search: "GW 0001"}, 100),
		"verify":  func() error { _, err := f.Verify(ctx); return err },
	}
}

func TestReadingTheFleetIsLinear(t *testing.T) {
	t.Parallel()
	few, many := stepsOfFleetReads(t, 30), stepsOfFleetReads(t, 300)
	for name, factor := range map[string]int{"page": 2, "all": 11, "console": 11, "search": 11, "verify": 11} {
		if few[name] == 0 || many[name] > factor*few[name] {
			t.Errorf("%s takes %d steps for 30 nodes, and %d for 300", name, few[name], many[name])
		}
	}
}

func TestMaxChecksEstimatesTheOtherRuns(t *testing.T) {
	t.Parallel()
	nodes, _, err := fillFleet(t, openNew(t, Options{}), 6, 2).FindNodes(t.Context(), NodeFilter{MaxChecks: 2}, "", 10)

	var got []string
	for _, n := range nodes {
		got = append(got, fmt.Sprintf("%d/%d/%d", n.IncompleteRuns, n.Parked, n.Unchecked))
	}
	if want := "1/2/0 0/0/0 1/2/0 0/0/0 1/2/1 0/0/0"; strings.Join(got, " ") != want || err != nil {
		t.Errorf("got %v, %v; want %s", got, err, want)
	}
}

// BenchmarkFleetQueries shows how the reads of a fleet grow with its size, and with the share of nodes that lack events.
func BenchmarkFleetQueries(b *testing.B) {
	for _, size := range []struct{ nodes, nth int }{{1000, 100}, {10_000, 100}, {10_000, 1}} {
		b.Run(fmt.Sprintf("nodes=%d/gaps=%d", size.nodes, size.nodes/size.nth), func(b *testing.B) {
			f := fillFleet(b, openNew(b, Options{}), size.nodes, size.nth)
			for name, read := range fleetReads(b.Context(), f) {
				b.Run(name, func(b *testing.B) {
					for b.Loop() {
						if err := read(); err != nil {
							b.Fatal(err)
						}
					}
				})
			}
		})
	}
}
