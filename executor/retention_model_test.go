package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/retention"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

const day = 24 * time.Hour

// resetCleaner makes retention start from its first stage, with the current options.
func (n *node) resetCleaner() {
	n.cleaner = retention.NewCleaner(n.store, n.retentionPolicy(), n.log, n.m.expired)
}

// runRetention does one whole pass of retention.
func (n *node) runRetention() {
	n.T.Helper()
	n.resetCleaner()
	for more := true; more; {
		var err error
		if more, err = inbox.ExpireIDs(context.Background(), n.store, n.o.DedupWindow); err != nil {
			n.T.Fatalf("expire IDs: %v", err)
		}
	}
	n.finishPass()
}

// finishPass runs retention until it has nothing to do.
func (n *node) finishPass() {
	n.T.Helper()
	for more, pieces := true, 0; more; pieces++ {
		var err error
		if more, err = n.cleaner.RunBatch(context.Background()); err != nil || pieces > 10_000 {
			n.T.Fatalf("retention batch %d: %v", pieces, err)
		}
		if pause := n.cleaner.Delay(); more && pause > 0 {
			<-time.After(pause)
		}
	}
}

// runBatches starts a pass of retention, and abandons it after count batches.
func (n *node) runBatches(count int) {
	n.T.Helper()
	n.resetCleaner()
	for range count {
		if _, err := n.cleaner.RunBatch(context.Background()); err != nil {
			n.T.Fatalf("retention: %v", err)
		}
	}
}

// The model compares a node that keeps everything (all) with a node that applies retention (some). It tracks when retention
// first saw each step and each shipped record.
type (
	retentionModel struct {
		machine   *testkit.Clock
		now       time.Duration
		all, some *node
		inputs    int
		oldest    map[string]int64           // by run
		steps     map[position]time.Duration // -1: not seen yet
		records   map[position]time.Duration // likewise, for shipped records
		dead      map[position]bool          // dead and not dropped
	}
	position struct {
		run    string
		gen, n int64 // n is a step or an LSN
	}
)

var retentionRuns = []string{"r0", "r1"}

func (k *retentionModel) both(do func(n *node)) { do(k.all); do(k.some) }

// lineage lists a run's live lineage on the node that keeps everything, from step 0.
func (k *retentionModel) lineage(run string) (places []position, steps []query.StepInfo) {
	gens := map[string]int64{}
	for _, b := range k.all.Show(run).Branches {
		gens[b.Branch] = b.Gen
	}
	for _, s := range k.all.stepsFrom(run) {
		places, steps = append(places, position{run, gens[s.Branch], s.Step}), append(steps, s)
	}
	return places, steps
}

func (n *node) stepsFrom(run string) []query.StepInfo {
	n.T.Helper()
	steps, err := query.Steps(context.Background(), n.store, "d", run, 0, 10_000)
	if err != nil {
		n.T.Fatalf("steps: %v", err)
	}
	slices.Reverse(steps)
	return steps
}

func (k *retentionModel) settle() {
	k.both(func(n *node) { n.settle() })
	for _, run := range retentionRuns {
		places, _ := k.lineage(run)
		for _, p := range places {
			if _, ok := k.steps[p]; !ok {
				k.steps[p] = -1
			}
		}
	}
}

// forward advances the clock by d and runs retention. d must be between an hour and a day, because at most one day without a
// write counts toward retention.
func (k *retentionModel) forward(d time.Duration) {
	k.machine.Advance(d)
	k.now += d
	k.settle() // fire due timers
	k.both(func(n *node) { n.runRetention() })
	for _, all := range []map[position]time.Duration{k.steps, k.records} {
		for p, at := range all {
			if at < 0 {
				all[p] = k.now
			}
		}
	}
}

// pass advances the clock by an hour and the given number of days.
func (k *retentionModel) pass(days int) {
	k.forward(time.Hour)
	for range days {
		k.forward(day)
	}
	for _, run := range retentionRuns {
		places, _ := k.lineage(run)
		for _, p := range places[k.oldest[run]:] {
			if at := k.steps[p]; p.n > int64(len(places))-1-max(1, k.some.o.KeepSteps) || at < 0 || k.now-at < k.some.o.KeepFor {
				k.oldest[run] = p.n
				break
			}
		}
	}
	k.checkRecords()
	k.checkAgreement()
}

// checkRecords checks that shipped records are kept as long as required, and no longer.
func (k *retentionModel) checkRecords() {
	there, blocks := map[position]bool{}, map[position]bool{}
	for _, p := range slices.Concat(k.some.recordsInState("shipped"), k.some.recordsInState("dead"), k.some.recordsInState("dropped")) {
		there[p] = true
	}
	block := func(p position) position { return position{p.run, p.gen, (p.n - 1) / 16} }
	for p := range k.dead {
		blocks[block(p)] = true
	}
	for p, at := range k.records {
		young := k.now-at < k.some.o.KeepShipped
		if (young || k.dead[p]) && !there[p] || !young && !blocks[block(p)] && there[p] {
			k.some.T.Fatalf("record %v (dead letter: %v, shipped %v ago) was kept or deleted wrongly: present = %v", p, k.dead[p], k.now-at, there[p])
		}
	}
}

// tailEvents lists the last steps and rewinds of a run.
func (n *node) tailEvents(run string, last int) (list []string) {
	n.T.Helper()
	at, err := query.TailFrom(context.Background(), n.store, "d", run, last)
	testkit.Must(n.T, err)
	out, err := query.Tail(context.Background(), n.store, "d", run, &at, last+10, true)
	if err != nil || out.More {
		n.T.Fatalf("%v", err)
	}
	for _, e := range out.Events {
		if e.Kind != "dead" {
			list = append(list, fmt.Sprint(e.Kind, e.Gen, ":", e.Step, " ", e.Input, " ", string(e.State)))
		}
	}
	return list
}

// recordsInState lists the records that are in the given state.
func (n *node) recordsInState(state string) (places []position) {
	n.T.Helper()
	list, more, err := outbox.New(n.store, "n1").List(context.Background(), outbox.Filter{Tenant: "d", States: []string{state}, Limit: 10_000})
	if err != nil || more {
		n.T.Fatalf("list: %v", err)
	}
	for _, l := range list {
		places = append(places, position{l.Run, l.Gen, l.LSN})
	}
	return places
}

// checkAgreement checks that the node with retention matches the other node in everything that it must keep.
func (k *retentionModel) checkAgreement() {
	t := k.some.T
	for _, run := range retentionRuns {
		all, some := k.all.Show(run), k.some.Show(run)
		if fmt.Sprint(all.Status, all.Step, all.LSN, all.Gen, string(all.State), all.Pending, all.Dead) !=
			fmt.Sprint(some.Status, some.Step, some.LSN, some.Gen, string(some.State), some.Pending, some.Dead) {
			t.Fatalf("run %s is\n%+v\nwant\n%+v", run, some, all)
		}
		if oldest := k.some.Value("SELECT oldest FROM run WHERE name = ?", run); oldest != fmt.Sprint(k.oldest[run]) {
			t.Fatalf("run %s: got oldest step %s, want %d; the head is step %d", run, oldest, k.oldest[run], all.Step)
		}
		_, want := k.lineage(run)
		want = want[k.oldest[run]:]
		got := k.some.stepsFrom(run)
		if !slices.EqualFunc(got, want, func(a, b query.StepInfo) bool {
			return fmt.Sprint(a.Step, a.Input, a.InputType, a.LSN, a.Next) == fmt.Sprint(b.Step, b.Input, b.InputType, b.LSN, b.Next)
		}) {
			t.Fatalf("run %s has the steps\n%+v\nwant\n%+v", run, got, want)
		}
		// The oldest kept step is most at risk, because its state may be a delta against a pruned step.
		for _, i := range slices.Compact([]int{0, len(got) - 1}) {
			some, err := query.EffectsOf(context.Background(), k.some.store, got[i].Branch, got[i].Step)
			testkit.Must(t, err)
			all, err := query.EffectsOf(context.Background(), k.all.store, want[i].Branch, want[i].Step)
			testkit.Must(t, err)
			if string(some.State) != string(all.State) || (some.In == nil) != (all.In == nil) || some.In != nil && string(some.In.Data) != string(all.In.Data) {
				t.Fatalf("step %d of run %s is\n%+v\nwant\n%+v", got[i].Step, run, some, all)
			}
		}
	}
	// A run's tail omits the pruned steps and nothing else.
	for _, run := range retentionRuns {
		all, some := k.all.tailEvents(run, 1000), k.some.tailEvents(run, 5)
		for _, e := range some {
			i := slices.Index(all, e)
			if i < 0 {
				t.Fatalf("the tail of run %s has the unknown or misplaced event %s", run, e)
			}
			all = all[i+1:]
		}
		if len(all) > 0 {
			t.Fatalf("the tail of run %s is %q, and lacks the later events %q", run, some, all)
		}
	}
	pending := func(n *node) (list []string) {
		for _, it := range n.Pending() {
			list = append(list, fmt.Sprint(it.Key.Run, " ", it.Gen, " ", it.LSN, it.PrevLSN, it.Bytes, it.Type, len(it.Data)))
		}
		return list
	}
	if all, some := pending(k.all), pending(k.some); !slices.Equal(all, some) {
		t.Fatalf("got pending records\n%q\nwant\n%q", some, all)
	}
	if all, some := k.all.recordsInState("pending"), k.some.recordsInState("pending"); !slices.Equal(all, some) {
		t.Fatalf("List returns the pending records\n%v\nwant\n%v", some, all)
	}
	dead := k.some.recordsInState("dead")
	for p := range k.dead {
		if !slices.Contains(dead, p) {
			t.Fatalf("dead letter %v is not listed", p)
		}
	}
	stats, err := outbox.New(k.some.store, "n1").Stats(context.Background(), "d")
	testkit.Must(t, err)
	if has, want := fmt.Sprint(stats.Shipped, stats.Dead), fmt.Sprint(len(k.some.recordsInState("shipped")), len(dead)); has != want {
		t.Fatalf("shipped and dead are counted as %s, want %s", has, want)
	}
}

// checkFullCleanup lets retention delete everything that it may. Only the last step of each run and the bases of its state
// remain.
func (k *retentionModel) checkFullCleanup() {
	n := k.some
	for _, run := range retentionRuns { // abandoned steps are pruned with the step that their rewind returned to
		k.both(func(n *node) { n.Send("a", run, "last", "{}") })
	}
	k.settle()
	n.Exec("UPDATE dead SET dropped_us = 1")
	for len(n.AckPending(1000, nil)) > 0 {
	}
	n.o.KeepSteps, n.o.KeepFor = 1, 0
	for range 10 {
		k.forward(day)
	}
	for _, table := range []string{"outbox", "dead", "ship_log", "remains", "seen"} {
		if rows := n.Value("SELECT count(*) FROM " + table); rows != "0" {
			n.T.Errorf("%s rows of %s are left", rows, table)
		}
	}
	steps := n.Value(`SELECT group_concat(id || ': ' || branch || '/' || step, ', ') FROM checkpoint WHERE id NOT IN (
		SELECT b.head_id FROM run r JOIN branch b ON b.id = r.live UNION SELECT c.base_id FROM run r JOIN branch b ON b.id = r.live JOIN checkpoint c ON c.id = b.head_id WHERE c.base_id IS NOT NULL)`)
	inputs := n.Value(`SELECT group_concat(id || ' ' || input_id, ', ') FROM inbox WHERE id NOT IN (SELECT input FROM checkpoint WHERE input IS NOT NULL)
		AND (cancelled_branch, cancelled_step) NOT IN (SELECT branch, step FROM checkpoint)`)
	if steps != "" || inputs != "" {
		n.T.Errorf("steps %s and inputs %s are left", steps, inputs)
	}
}

const partlyShippedPrunedStep = `SELECT b.id FROM branch b JOIN run r ON r.id = b.run
	JOIN outbox o ON o.branch = b.id AND o.lsn = b.shipped JOIN outbox n ON n.prev_id = o.id
	WHERE n.lsn <= b.exportable AND n.step = o.step AND n.step < r.oldest`

// After any mix of steps, shipping, rewinds, restores, clock changes and interrupted retention passes, the retained data
// matches a node that keeps everything, and expired data is deleted.
func TestRetentionAgreesWithItsModel(t *testing.T) {
	t.Parallel()
	agents := singleAgent(agent.Func(scripted))
	rapid.Check(t, func(t1 *rapid.T) {
		k := &retentionModel{machine: &testkit.Clock{}, oldest: map[string]int64{}, steps: map[position]time.Duration{}, records: map[position]time.Duration{}, dead: map[position]bool{}}
		open := func(o Options) *node {
			n := withFixture(t1, &node{path: filepath.Join(t.TempDir(), "node.db"), clocks: k.machine.Clocks()})
			n.open(t, agents, o)
			return n
		}
		o := noBackoff
		o.DedupWindow = 5 * day
		k.all = open(o)
		o.KeepShipped = day * time.Duration(rapid.IntRange(1, 3).Draw(t1, "keep shipped"))
		o.KeepSteps = rapid.Int64Range(1, 20).Draw(t1, "keep steps")
		o.KeepFor = day * time.Duration(rapid.IntRange(0, 3).Draw(t1, "keep for"))
		k.some = open(o)
		defer func() { k.all.store.Close(); k.some.store.Close() }()
		for _, run := range retentionRuns {
			k.both(func(n *node) { n.Send("a", run, "first", "{}") })
		}
		k.settle()
		run := func(t *rapid.T) string { return rapid.SampledFrom(retentionRuns).Draw(t, "run") }
		t1.Repeat(map[string]func(*rapid.T){
			"steps": func(t *rapid.T) {
				run := run(t)
				for range rapid.IntRange(1, 12).Draw(t, "inputs") {
					k.inputs++
					s := mScript{Events: rapid.IntRange(0, 5).Draw(t, "events")}
					if rapid.IntRange(0, 2).Draw(t, "command") == 0 {
						s.Commands = []mCommand{{ID: fmt.Sprint("c", rapid.IntRange(0, 2).Draw(t, "id")), To: rapid.IntRange(0, 1).Draw(t, "to"), Timer: rapid.Bool().Draw(t, "timer")}}
					}
					if rapid.IntRange(0, 3).Draw(t, "cancels") == 0 {
						s.Cancel = []string{`"c0"`, `"c1"`}
					}
					data := s.json(&model{runs: []*mRun{{name: retentionRuns[0]}, {name: retentionRuns[1]}}})
					k.both(func(n *node) { n.Send("a", run, fmt.Sprint("i", k.inputs), data) })
				}
				k.settle()
			},
			"ship": func(t *rapid.T) {
				count := rapid.IntRange(1, 60).Draw(t, "count")
				dead := rapid.SliceOfN(rapid.IntRange(0, 59), 0, 2).Draw(t, "dead")
				dies := func(i int) bool { return slices.Contains(dead, i) }
				k.all.AckPending(count, dies)
				for i, it := range k.some.AckPending(count, dies) {
					p := position{it.Key.Run, it.Gen, it.LSN}
					if k.records[p] = -1; dies(i) {
						k.dead[p] = true
					}
				}
			},
			"rewind": func(t *rapid.T) {
				run := run(t)
				to := rapid.Int64Range(k.oldest[run], k.all.Show(run).Step).Draw(t, "to")
				all, some := k.all.Rewind(run, to), k.some.Rewind(run, to)
				if has, want := fmt.Sprint(some.Gen, some.ForkLSN, some.Withheld, some.Shipped, some.Restored, some.Removed),
					fmt.Sprint(all.Gen, all.ForkLSN, all.Withheld, all.Shipped, all.Restored, all.Removed); has != want {
					t.Fatalf("got rewind result %s, want %s", has, want)
				}
				k.settle()
			},
			"restore in place": func(t *rapid.T) {
				// This is a precondition: rapid's Skip draws another action, and does not skip the test.
				if k.some.Value("SELECT id FROM branch WHERE gone_lsn = shipped AND gone_lsn > 0 AND shipped < exportable") != "" ||
					k.some.Value(partlyShippedPrunedStep) != "" {
					t.Skip("the two nodes may fork at different LSNs; see TestRestoreForksInsideAStepWhoseStartIsDeleted")
				}
				before := map[string][]position{}
				for _, run := range retentionRuns {
					before[run], _ = k.lineage(run)
				}
				k.both((*node).renewAfterRollback)
				for _, run := range retentionRuns { // a step that has moved to another branch keeps its age
					after, _ := k.lineage(run)
					for i, p := range after {
						k.steps[p] = k.steps[before[run][i]]
					}
				}
			},
			"drop dead letters": func(*rapid.T) {
				k.both(func(n *node) { n.Exec("UPDATE dead SET dropped_us = 1") })
				clear(k.dead)
			},
			"time passes": func(t *rapid.T) { k.pass(rapid.IntRange(0, 3).Draw(t, "days")) },
			"clock jumps": func(*rapid.T) { k.machine.ShiftWall(1000 * day) },
			"kill in a pass": func(t2 *rapid.T) {
				k.some.runBatches(rapid.IntRange(0, 12).Draw(t2, "batches"))
				k.some.restart(t, agents, k.some.o)
				k.pass(0)
			},
		})
		k.pass(4)
		k.checkFullCleanup()
	})
}
