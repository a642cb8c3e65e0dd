package executor

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// formatComparison formats a Comparison as its non-zero counts, and "kind LSN detail" for each difference.
func formatComparison(c *fold.Comparison) string {
	var list []string
	for _, n := range []struct {
		name string
		n    int64
	}{{"same", c.Same}, {"marks", c.Marks}, {"pending", c.Pending}, {"withheld", c.Withheld}, {"removed", c.Removed}, {"undone", c.Undone}, {"faults", c.Faults}} {
		if n.n > 0 {
			list = append(list, fmt.Sprint(n.n, " ", n.name))
		}
	}
	for _, d := range c.Differences {
		list = append(list, fmt.Sprint(d.Kind, " ", d.Run, " ", d.LSN, " ", d.Detail))
	}
	return fmt.Sprintf("%q", list)
}

// Each case alters one thing in the records on their way to the fold.
func TestCompareNamesEachDifference(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	defer j.store.Close()
	j.step("r1", 2)
	j.step("r1", 1, aCommand)
	j.ship()
	j.rewindTo("r1", 1)
	j.step("r2", 0)
	j.step("r1", 1)
	j.ship()
	// r1: started 1, events 2 and 3, fork, event 4, command 5; then branch.opened 4, event 5. r2: started 1.
	at := func(list []fold.Arrived, run string, gen, lsn int64) *record.Record {
		i := slices.IndexFunc(list, func(a fold.Arrived) bool {
			return a.Record.Key.Run == run && a.Record.Gen == gen && a.Record.LSN == lsn
		})
		if i < 0 {
			t.Fatalf("%s has no event %d of generation %d", run, lsn, gen)
		}
		return &list[i].Record
	}
	without := func(list []fold.Arrived, run string, lsn int64) []fold.Arrived {
		return slices.DeleteFunc(list, func(a fold.Arrived) bool { return a.Record.Key.Run == run && a.Record.LSN == lsn })
	}
	for _, c := range []struct {
		what   string
		change func(list []fold.Arrived) []fold.Arrived
		want   string
	}{
		{"nothing", func(list []fold.Arrived) []fold.Arrived { return list }, `["7 same"]`},
		{"record lost", func(list []fold.Arrived) []fold.Arrived { return without(list, "r1", 2) }, `["6 same" "1 faults" "missing r1 2 "]`},
		{"run lost", func(list []fold.Arrived) []fold.Arrived { return without(list, "r2", 1) }, `["6 same" "2 faults" "lineage r2 0 the fold does not have this branch" "missing r2 1 "]`},
		{
			"record replaced by a mark", func(list []fold.Arrived) []fold.Arrived {
				r := at(list, "r1", 1, 2)
				*r = r.Mark(record.Dead{Attempts: 5, Reason: "lost"})
				return list
			}, `["6 same" "1 faults" "missing r1 2 the fold has a mark instead of the event"]`,
		}, {
			"other data", func(list []fold.Arrived) []fold.Arrived { at(list, "r1", 1, 2).Data = []byte("0"); return list },
			`["6 same" "1 faults" "content r1 2 data"]`,
		}, {
			"another type", func(list []fold.Arrived) []fold.Arrived { at(list, "r1", 1, 2).Type = "f"; return list },
			`["6 same" "1 faults" "content r1 2 type"]`,
		}, {
			"another subject", func(list []fold.Arrived) []fold.Arrived { at(list, "r1", 1, 2).Subject = "s"; return list },
			`["6 same" "1 faults" "content r1 2 subject"]`,
		}, {
			"another time", func(list []fold.Arrived) []fold.Arrived { at(list, "r1", 1, 2).Occurred++; return list },
			`["6 same" "1 faults" "content r1 2 time"]`,
		}, {
			"another PrevLSN", func(list []fold.Arrived) []fold.Arrived { at(list, "r1", 1, 3).PrevLSN = 1; return list },
			`["6 same" "1 faults" "lineage r1 3 prevlsn"]`,
		}, {
			"event unknown to the node", func(list []fold.Arrived) []fold.Arrived {
				more := *at(list, "r1", 1, 4)
				more.LSN, more.PrevLSN = 9, 4
				return append(list, fold.Arrived{Record: more})
			}, `["7 same" "1 faults" "extra r1 9 "]`,
		}, {
			"run unknown to the node", func(list []fold.Arrived) []fold.Arrived {
				more := *at(list, "r1", 1, 1)
				more.Key.Run = "r9"
				return append(list, fold.Arrived{Record: more})
			}, `["7 same" "1 faults" "extra r9 1 "]`,
		}, {
			"branch unknown to the node", func(list []fold.Arrived) []fold.Arrived {
				more := *at(list, "r1", 2, 4)
				more.Key.Branch, more.Gen = "01ZZZZZZZZZZZZZZZZZZZZZZZZ", 3
				return append(list, fold.Arrived{Record: more})
			}, `["7 same" "2 faults" "lineage r1 0 another branch is live" "extra r1 4 "]`,
		},
	} {
		f := j.openFold(t)
		j.Must(f.Apply(t.Context(), c.change(slices.Clone(j.arrived))))
		if got := formatComparison(j.compare(f)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.what, got, c.want)
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Records that are not yet shipped, withheld by a rewind, dead or removed are not differences.
func TestCompareIgnoresExpectedDifferences(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	defer func() { j.store.Close() }()
	f := j.openFold(t)
	defer f.Close()
	must := func(what, want string) {
		t.Helper()
		j.apply(f, j.arrived)
		if got := formatComparison(j.compare(f)); got != want {
			t.Errorf("%s: got %s, want %s", what, got, want)
		}
	}
	j.step("r1", 2)
	must("nothing was shipped", `["3 pending"]`)
	j.ship()
	j.step("r1", 3)
	j.rewindTo("r1", 1)
	must("rewound before it was shipped", `["3 same" "1 pending" "3 withheld"]`)
	j.ship()
	must("shipped", `["4 same" "3 withheld"]`)

	// A dead letter is replaced by a mark.
	j.step("r2", 1)
	j.Exec("INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us) SELECT live, 2, 'poison', 3, 0, 0 FROM run WHERE name = 'r2'")
	j.session()
	j.drain(100)
	dead := j.out[1]
	if dead.Key.Run != "r2" || dead.LSN != 2 {
		t.Fatalf("got record %s %d, want the dead letter r2 2", dead.Key.Run, dead.LSN)
	}
	j.ack(len(j.out))
	j.arrived[len(j.arrived)-1].Record = dead.Mark(record.Dead{Attempts: 3, Reason: "poison"})
	must("a dead letter", `["5 same" "1 marks" "3 withheld"]`)

	// Retention has removed the first two records, and an operator has removed the other run.
	j.Exec("UPDATE branch SET gone_lsn = 2 WHERE gen = 1 AND run = (SELECT id FROM run WHERE name = 'r1')")
	j.Exec("DELETE FROM outbox WHERE lsn <= 2 AND branch = (SELECT id FROM branch WHERE gone_lsn = 2)")
	must("after retention", `["3 same" "1 marks" "3 withheld" "2 removed"]`)
	j.Exec("INSERT INTO tombstone (tenant, name, gens, removed_us) SELECT tenant, name, gens, 0 FROM run WHERE name = 'r2'")
	j.Exec("UPDATE run SET live = 0 WHERE name = 'r2'")
	j.Exec("DELETE FROM branch WHERE run = (SELECT id FROM run WHERE name = 'r2')")
	j.Exec("DELETE FROM inbox WHERE run_name = 'r2'")
	j.Exec("DELETE FROM run WHERE name = 'r2'")
	must("a removed run", `["2 same" "3 withheld" "4 removed"]`)
	delete(j.decided, "r2")
	j.step("r3", 1)
	j.ship()
	must("a new run after the removal", `["4 same" "3 withheld" "4 removed"]`)

	// A restore discards everything after the backup.
	j.takeBackup(t)
	j.step("r1", 2)
	j.step("r4", 0)
	j.ship()
	must("before the restore", `["7 same" "3 withheld" "4 removed"]`)
	j.restore(t)
	if c := j.compare(f); c.Faults != 0 || c.Undone != 3 {
		t.Errorf("restored: %s", formatComparison(c))
	}
}

// An event reached the fold, its PUBACK was lost, and a rewind abandoned its step. After retention deletes the withheld
// record, the comparison must count the event as removed, not as one that the node never had.
func TestCompareAccountsForRetention(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	defer j.store.Close()
	j.step("r1", 1)
	j.ship()
	j.step("r1", 1)
	j.session()
	j.drain(100)
	j.arrive(j.out...)
	j.rewindTo("r1", 1)
	j.step("r1", 1)
	j.ship()
	f := j.openFold(t)
	defer f.Close()
	j.apply(f, j.arrived)
	if got, want := formatComparison(j.compare(f)), `["5 same"]`; got != want {
		t.Errorf("before retention: got %s, want %s", got, want)
	}
	j.o.KeepSteps = 1
	j.runRetention()
	if got, want := formatComparison(j.compare(f)), `["4 same" "1 removed"]`; got != want {
		t.Errorf("after retention: got %s, want %s", got, want)
	}
}

// Records that are shipped while the history is being read are not reported as missing.
func TestCompareWhileTheNodeKeepsShipping(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	defer j.store.Close()
	j.step("r1", 1)
	j.ship()
	f := j.openFold(t)
	defer f.Close()
	j.apply(f, j.arrived)
	_, c, err := f.VerifyAgainst(t.Context(), func(string, string) bool { return true }, func(c *fold.Comparer) error {
		return outbox.History(context.Background(), j.store, hookedComparer{c, func() {
			j.step("r1", 1)
			j.step("r2", 1)
			j.rewindTo("r1", 1)
			j.ship()
		}})
	})
	if err != nil || formatComparison(c) != `["2 same" "3 pending" "1 withheld"]` {
		t.Errorf("%s, %v", formatComparison(c), err)
	}
}

// The counts and the comparison describe the same moment, even if the fold stores events in between.
func TestVerifyAgainstWhileTheFoldCatchesUp(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	defer j.store.Close()
	j.step("r1", 1)
	j.ship()
	f := j.openFold(t)
	defer f.Close()
	v, c, err := f.VerifyAgainst(t.Context(), func(string, string) bool { return true }, func(c *fold.Comparer) error {
		j.apply(f, j.arrived)
		return outbox.History(t.Context(), j.store, hookedComparer{c, func() {
			j.step("r1", 1)
			j.ship()
			j.apply(f, j.arrived)
		}})
	})
	testkit.Must(t, err)
	if got := formatComparison(c); got != `["2 same" "1 pending"]` || v.Records != 2 {
		t.Errorf("the fold has %d records, and the comparison is %s", v.Records, got)
	}
}

// hookedComparer calls act after the snapshot of the fold's records has begun.
type hookedComparer struct {
	*fold.Comparer
	act func()
}

func (d hookedComparer) Begin(node string, epoch int64) error {
	err := d.Comparer.Begin(node, epoch)
	d.act()
	return err
}
