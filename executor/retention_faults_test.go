//go:build faults

package executor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/internal/test/testkit"
)

// addExpiredRows creates every kind of row that retention deletes, and advances the clock by ten days.
func (n *node) addExpiredRows(m *testkit.Clock) {
	n.T.Helper()
	for i := range 18 {
		n.Send("a", "r", fmt.Sprint("in", i), `{"events": [{"type": "e"}], "commands": [{"type": "t", "in": "9999h", "id": "timer", "data": {}}], "cancel": ["timer"]}`)
	}
	n.Send("a", "over", "end", `{"events": [{"type": "e"}], "next": "done"}`)
	n.settle()
	n.Rewind("r", 15)
	for i := range 3 {
		n.Send("a", "r", fmt.Sprint("more", i), "{}")
	}
	n.settle()
	n.AckPending(1000, func(i int) bool { return i == 3 })
	n.Send("a", "r", "dropped", `{"events": [{"type": "e"}]}`)
	n.Must(admin.Drop(context.Background(), n.store, admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "dropped")}}, ""))
	n.settle()
	n.AckPending(1000, nil)
	n.runRetention()
	for range 10 {
		m.Advance(day)
		n.runRetention()
	}
	testkit.Must(n.T, n.removeWithoutSweep("over"))
}

// If a process is killed before any statement of a retention pass, the next process finishes the pass with the same result.
func TestKilledRetentionIsFinishedByTheNextProcess(t *testing.T) {
	t.Parallel()
	m := &testkit.Clock{}
	template := withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db"), clocks: m.Clocks()})
	template.open(t, singleAgent(scripted), noBackoff)
	template.addExpiredRows(m)
	o := noBackoff
	o.KeepShipped, o.KeepSteps = day, 2
	finished := func(n *node) map[string]string {
		n.open(t, singleAgent(scripted), o)
		n.runRetention()
		all := dump(t, n.store, true)
		testkit.Must(t, n.store.Close())
		left := map[string]string{}
		for _, table := range []string{"run", "branch", "checkpoint", "outbox", "inbox", "seen", "dead", "remains", "ship_log"} {
			left[table] = all[table]
		}
		return left
	}
	image := template.snapshot(t)
	want := finished(image.clone(t))
	if lines := strings.Count(want["checkpoint"], "\n"); lines != 1 || strings.Count(want["outbox"], "\n") != 15 {
		t.Fatalf("the fixture left unexpected rows after retention: %v", want)
	}
	killAtEach(t, template, "retention", func(n *node, when string) { mustEqual(t, when, finished(n), want) })
}

// After an error at any statement of a retention pass, the same process finishes the work with the same result.
func TestFaultBetweenAnyTwoStatementsOfRetention(t *testing.T) {
	t.Parallel()
	m := &testkit.Clock{}
	agents, o := singleAgent(scripted), noBackoff
	template := withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db"), clocks: m.Clocks()})
	template.open(t, agents, o)
	template.addExpiredRows(m)
	image := template.snapshot(t)
	o.KeepShipped, o.KeepSteps = day, 2
	var want map[string]string
	var err error
	for k := 0; ; k++ {
		n := image.clone(t)
		n.clocks = m.Clocks()
		n.open(t, agents, o)
		killed, i := errors.New("killed"), 0
		n.before = func(string) error {
			if i++; i == k {
				return killed
			}
			return nil
		}
		n.resetCleaner()
		for more := true; more && err == nil; {
			more, err = n.cleaner.RunBatch(t.Context())
		}
		n.before = nil
		if k > 0 && !errors.Is(err, killed) {
			if err != nil || k < 50 {
				t.Fatalf("at statement %d: %v", k, err)
			}
			t.Logf("%d statements", k-1)
			n.store.Close()
			return
		}
		err = nil
		n.runRetention()
		if got := dump(t, n.store, true); k == 0 {
			want = got
			if lines := strings.Count(got["checkpoint"], "\n"); lines != 1 || got["remains"] == "" || strings.Count(got["outbox"], "\n") != 15 {
				t.Fatalf("the fixture left unexpected rows after retention: %v", got)
			}
		} else {
			mustEqual(t, fmt.Sprintf("killed at statement %d", k), got, want)
		}
		testkit.Must(t, n.store.Close())
		if t.Failed() {
			return
		}
	}
}
