package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/internal/salvage"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// damagePage restarts the node with one damaged page.
func (n *node) damagePage(t *testing.T, p testkit.Page) {
	t.Helper()
	testkit.Must(t, errors.Join(n.store.Close(), testkit.DamagePage(n.path, p)))
	n.open(t, n.agents, n.o)
}

// damagedRuns lists the runs that the health checks name.
func (n *node) damagedRuns(t *testing.T) (runs []string) {
	t.Helper()
	list, err := outbox.New(n.store, "n1").Damaged(t.Context())
	testkit.Must(t, err)
	for _, d := range list {
		if d.Table == "" {
			runs = append(runs, d.Run)
		}
	}
	return runs
}

// salvage follows the documented steps: it salvages the database and restores the result.
func (n *node) salvage(t *testing.T) admin.Salvaged {
	t.Helper()
	testkit.Must(t, n.store.Close())
	s, err := admin.Salvage(t.Context(), n.path, n.path+".salvaged", nil)
	if err == nil {
		_, err = sqlite.Restore(t.Context(), n.path+".salvaged", n.path, RenewRestored, sqlite.RestoreOptions{})
	}
	testkit.Must(t, err)
	n.open(t, n.agents, n.o)
	return s
}

// mixedSteps gives the runs r0, r1 and so on steps with two events each. Every third also sends a message.
func (n *node) mixedSteps(t *testing.T, runs, from, to int) {
	t.Helper()
	var batch []ingress.Inbound
	for step := from; step <= to; step++ {
		effects := fmt.Sprintf(`{"state": "%d %s", "events": [{"type": "a"}, {"type": "b"}]`, step, strings.Repeat("s", 200))
		if step%3 == 0 {
			effects += `, "messages": [{"topic": "lamp", "text": "on"}]`
		}
		for r := range runs {
			batch = append(batch, mqttInput("a", fmt.Sprint("r", r), fmt.Sprint(step), effects+"}"))
		}
	}
	n.Deliver(batch...)
	n.settle()
}

func TestDamagedStatePausesItsRun(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]string{
		"not JSON":     "UPDATE checkpoint SET state = CAST('{x' AS BLOB) WHERE id = ?",
		"bad delta":    "UPDATE checkpoint SET codec = 2, base_id = prev_id, state = x'ff' WHERE id = ?",
		"missing base": "UPDATE checkpoint SET codec = 0, base_id = -1, state = NULL WHERE id = ?",
		"its own base": "UPDATE checkpoint SET codec = 0, base_id = id, state = NULL WHERE id = ?",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log testkit.Log
			o := noBackoff
			o.Logger = log.Logger()
			n := newNode(t, singleAgent(scripted), o)
			n.Steps("r", 1, 3)
			n.Exec(damage, n.Value("SELECT head_id FROM branch"))
			n.Steps("r", 4, 4)
			n.Steps("other", 1, 1)
			n.MustBe("other", "idle", "1")
			if status := n.Value("SELECT status FROM run WHERE name = 'r'"); status != "paused" || !slices.Equal(n.damagedRuns(t), []string{"r"}) {
				t.Errorf("the run is %s, and %v are reported", status, n.damagedRuns(t))
			}
			if log.Count("stopped by damage") != 1 || !strings.Contains(log.String(), "tenant=d run=r branch=") {
				t.Errorf("log:\n%s", log.String())
			}
			if runs, err := query.DamagedRuns(t.Context(), n.store); err != nil || len(runs) != 1 || runs[0].Readable != 2 {
				t.Errorf("DamagedRuns: %+v, error %v; want step 2 as the last readable one", runs, err)
			}
			n.RewindWith(admin.Rewinding{Run: "r", To: 2, AllInputs: true})
			n.settle()
			n.MustBe("r", "idle", "4")
			if runs := n.damagedRuns(t); runs != nil {
				t.Errorf("%v are still reported", runs)
			}
		})
	}
}

func TestMissingCheckpointPausesItsRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 1)
	n.Exec("DELETE FROM checkpoint WHERE step = 1")
	n.Steps("r", 2, 2)
	if status := n.Value("SELECT status FROM run"); status != "paused" || len(n.damagedRuns(t)) != 1 {
		t.Errorf("the run is %s, and %v are reported", status, n.damagedRuns(t))
	}
}

// No record can be stored if the last page of the outbox is damaged. The runs are reported, and are not retried in a loop.
func TestDamagedLastPageMakesRunsWait(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.mixedSteps(t, 1, 1, 40)
	n.damagePage(t, testkit.Page{Of: "outbox", Type: "leaf", Percent: 100})
	n.Steps("r0", 41, 41)
	if status := n.stepStatus("r0"); status != "waiting, 0" || !slices.Equal(n.damagedRuns(t), []string{"r0"}) {
		t.Errorf("the run is %s, and %v are reported", status, n.damagedRuns(t))
	}
	n.salvage(t)
	if runs := n.damagedRuns(t); runs != nil {
		t.Errorf("after the salvage, %v are still reported", runs)
	}
	n.settle()
	if d := n.Show("r0"); d.Step != 41 || d.Status != "idle" {
		t.Errorf("after the salvage, the run is %s at step %d", d.Status, d.Step)
	}
}

// A run whose state is intact needs no rewind, so it must not stay paused after the salvage.
func TestRunContinuesAfterADamagedIndexIsRebuilt(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 1)
	n.Send("a", "r", "", `{"state": 2}`)
	testkit.Must(t, errors.Join(n.store.Close(), testkit.DamagePage(n.path, testkit.Page{Of: "inbox_pending", Type: "leaf"})))
	n.Executor = New(n.openSecondStore(t), "n1", n.agents, n.o)
	n.work(t.Context(), 1, &worker{pool: newPool(nil, 1, 1)})
	if runs := n.damagedRuns(t); !slices.Equal(runs, []string{"r"}) {
		t.Errorf("%v are reported", runs)
	}
	n.salvage(t)
	n.settle()
	n.MustBe("r", "idle", "2")
}

func TestRetentionPassesADamagedPage(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"outbox", "checkpoint"} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			var clock testkit.Clock
			n := emptyDatabase.clone(t)
			n.clocks = clock.Clocks()
			n.open(t, singleAgent(scripted), noBackoff)
			n.mixedSteps(t, 6, 1, 40)
			n.AckPending(10_000, nil)
			n.damagePage(t, testkit.Page{Of: table, Type: "leaf", Percent: 20})
			n.o.KeepShipped, n.o.KeepSteps = day, 1
			n.runRetention()
			clock.Advance(day)
			n.runRetention()
			n.WantValue("SELECT count(*) FROM ship_log", "0")
			// The rows on the damaged page and on its neighbors stay, and so do the steps of a run that cannot be pruned.
			if few := n.Value("SELECT (SELECT count(*) FROM "+table+" WHERE id > seq / 2) < seq / 6 FROM sqlite_sequence WHERE name = ?", table); few != "1" {
				t.Error("the rows after the damaged page are left")
			}
		})
	}
}

func TestSalvageOfAnIntactDatabaseLosesNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.mixedSteps(t, 3, 1, 20)
	n.Rewind("r0", 10)
	n.Rewind("r1", 20)
	n.mixedSteps(t, 3, 21, 25)
	n.Rewind("r0", 5)
	n.AckPending(100, nil)
	n.o.KeepSteps = 8
	n.runRetention()
	before := dump(t, n.store, false)
	testkit.Must(t, n.store.Close())
	s, err := admin.Salvage(t.Context(), n.path, n.path+".salvaged", nil)
	if err != nil || s.Lost != nil || s.Ended != nil {
		t.Fatalf("%+v, error %v", s, err)
	}
	after := dump(t, testkit.OpenStore(t, n.path+".salvaged", "n1", sqlite.Options{ReadOnly: true}), false)
	for _, table := range []string{"meta", "writer", "checkpoint"} { // prev_id no longer refers to pruned checkpoints
		delete(before, table)
		delete(after, table)
	}
	mustEqual(t, "the salvaged copy", after, before)
}

// After a salvage, every record ships with its original content or as a mark, and the events form an unbroken chain.
func TestSalvageReplacesLostRecords(t *testing.T) {
	t.Parallel()
	for _, page := range []testkit.Page{{Percent: 0}, {Percent: 30, Garbage: true}, {Percent: 80}, {Percent: 100}} {
		t.Run(fmt.Sprint(page.Percent), func(t *testing.T) {
			t.Parallel()
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.mixedSteps(t, 3, 1, 20)
			n.Rewind("r0", 18)
			n.mixedSteps(t, 3, 21, 26)
			type key struct {
				run string
				lsn int64
			}
			original := map[key]outbox.Item{}
			for _, it := range n.Pending() {
				original[key{it.Key.Run, it.LSN}] = it
			}
			n.Exec("UPDATE outbox SET type = 'changed' WHERE type = ?", record.TypeBranchOpened)
			page.Of, page.Type = "outbox", "leaf"
			n.damagePage(t, page)
			var unshipped, replaced int64
			for _, l := range n.salvage(t).Lost {
				unshipped += l.Unshipped
			}
			// Read the salvaged file, because the restore gives pending records new keys.
			salvaged := testkit.OpenStore(t, n.path+".salvaged", "n1", sqlite.Options{ReadOnly: true})
			items, err := outbox.New(salvaged, "n1").Drain(t.Context(), "", new(outbox.Cursor), 1000)
			if err != nil || len(n.Pending()) <= len(items) {
				t.Errorf("%d records are pending after the salvage, and %d after the restore; error %v", len(items), len(n.Pending()), err)
			}
			lastEvent := map[string]int64{}
			for _, it := range items {
				was, existed := original[key{it.Key.Run, it.LSN}]
				delete(original, key{it.Key.Run, it.LSN})
				switch {
				case it.IsMark() || it.Withheld:
					replaced++
					if it.IsMark() != (was.Kind == record.Event) || it.Step != was.Step {
						t.Errorf("%+v replaces %+v", it, was)
					}
				case existed && record.ContentHash(&it.Record) != record.ContentHash(&was.Record):
					t.Errorf("record %d of %s has changed", it.LSN, it.Key.Run)
				}
				if it.Kind == record.Event {
					if it.PrevLSN != lastEvent[it.Key.Run] {
						t.Errorf("event %d of %s has prevlsn %d, want %d", it.LSN, it.Key.Run, it.PrevLSN, lastEvent[it.Key.Run])
					}
					lastEvent[it.Key.Run] = it.LSN
				}
			}
			if len(original) > 0 || replaced == 0 || replaced != unshipped-1 { // postrider.branch.opened is rebuilt
				t.Errorf("%d records did not ship, %d were replaced, and %d were reported", len(original), replaced, unshipped)
			}
			if bad := n.Value("SELECT count(*) FROM outbox WHERE prev_id >= id"); bad != "0" {
				t.Errorf("%s IDs are out of order", bad)
			}
		})
	}
}

func TestSalvageLetsRunsRewindPastLostCheckpoints(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const runs, steps = 9, 3 // a page holds at least three checkpoints, and so the last step of a run
	n.mixedSteps(t, runs, 1, steps)
	n.damagePage(t, testkit.Page{Of: "checkpoint", Type: "leaf", Percent: 50})
	n.mixedSteps(t, runs, steps+1, steps+1)
	paused := n.damagedRuns(t)
	if len(paused) == 0 || len(paused) == runs {
		t.Fatalf("%v are reported, want some of the runs", paused)
	}
	n.salvage(t)
	damaged, err := query.DamagedRuns(t.Context(), n.store)
	if err != nil || len(damaged) != len(paused) || !slices.Equal(n.damagedRuns(t), paused) {
		t.Fatalf("after the salvage, %+v are damaged and %v are reported, want %v; error %v", damaged, n.damagedRuns(t), paused, err)
	}
	for _, r := range damaged {
		n.RewindWith(admin.Rewinding{Run: r.Run, To: r.Readable, AllInputs: true})
	}
	n.settle()
	for r := range runs {
		if d := n.Show(fmt.Sprint("r", r)); d.Step != steps+1 || d.Status != "idle" {
			t.Errorf("run %s is %s at step %d", d.Run, d.Status, d.Step)
		}
	}
}

// The placeholder for step 0 of run b gets the row ID of the lost checkpoint on which the state of run a builds.
func TestSalvagedStateDoesNotBuildOnAnotherRunsPlaceholder(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("a", 1, 1)
	n.Steps("b", 1, 1)
	n.Steps("a", 2, 2)
	n.Exec("UPDATE checkpoint SET codec = 0, base_id = prev_id, state = NULL WHERE step = 2")
	n.Exec("DELETE FROM checkpoint WHERE id IN (2, 3)") // step 1 of a, and step 0 of b
	n.salvage(t)
	if runs, err := query.DamagedRuns(t.Context(), n.store); err != nil || len(runs) != 1 || runs[0].Run != "a" || runs[0].Readable != 0 {
		t.Errorf("DamagedRuns: %+v, error %v; want run a, readable at step 0", runs, err)
	}
}

func TestSalvageEndsARunWithoutAnyState(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 3)
	n.AckPending(100, nil)
	n.o.KeepSteps = 1
	n.runRetention()
	n.Exec("DELETE FROM checkpoint")
	if s := n.salvage(t); !slices.Equal(s.Ended, []string{"d/r"}) {
		t.Errorf("%+v", s)
	}
	n.checkRunCounts(t)
	n.AckPending(100, nil)
	if _, err := admin.RemoveRun(t.Context(), n.store, "d", "r", ""); err != nil {
		t.Error(err)
	}
}

// A damaged interior page loses the records of many runs at once.
func TestSalvageTakesAFixedNumberOfStatementsPerLostRecord(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const runs = 100
	n.SendMany(runs, runs)
	n.Exec("DELETE FROM outbox")
	statements := 0
	n.before = func(string) error { statements++; return nil }
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := salvage.Repair(ctx, tx, &sqlite.LeftOut{})
		return err
	})
	if records := n.Value("SELECT count(*) FROM outbox"); records != fmt.Sprint(runs) || statements > 20*runs {
		t.Errorf("%s records were replaced with %d statements", records, statements)
	}
}

func TestDamagedRuleCountsStopNoInput(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.damagePage(t, testkit.Page{Of: "rule_count", Type: "leaf"})

	in := []ingress.Inbound{{
		Tenant: "d", Agent: "a", Run: "r", ID: "1", Type: "t", Source: "mqtt:x", Data: []byte(`{"state": 1}`),
		Match: ingress.Match{Keys: []string{"subscribe x=a/r"}, Topic: "x"},
	}}
	if out, err := Receive(t.Context(), n.store, in); err != nil || out[0] == record.Duplicate {
		t.Fatalf("got %v, %v; want a new input", out, err)
	}
	n.settle()
	n.MustBe("r", "idle", "1")
}

// The next stored checkpoint of a pending record may belong to a much later step.
func TestSalvageReplacesARecordOfAPrunedStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for range 5 {
		n.Send("a", "r", "", `{"events": [{"type": "e"}, {"type": "e"}]}`)
	}
	n.settle()
	n.o.KeepSteps = 1
	n.runRetention()

	n.Exec("UPDATE outbox SET type = 'changed' WHERE lsn = 2")
	if lost := n.salvage(t).Lost; len(lost) != 1 {
		t.Errorf("lost %+v, want one record", lost)
	}
	var steps []int64
	for _, it := range n.Pending() {
		steps = append(steps, it.Step)
	}
	if got, want := fmt.Sprint(steps), "[0 0 0 1 1 2 2 3 3 4 4 5 5]"; got != want {
		t.Errorf("the pending records have the steps %s, want %s", got, want)
	}
}
