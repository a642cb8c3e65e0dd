package outbox

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

const testKeep = time.Hour

// foldsFixture is a node that has made one shipment in tenant t1 and then one in tenant t2.
type foldsFixture struct {
	*fixture
	test    *testing.T
	clock   testkit.Clock
	logged  testkit.Log
	tracker *FoldTracker
	parts   map[string]int // of each tenant's run
	cursor  control.Cursor // without Seq
}

func newFoldsFixture(t *testing.T) *foldsFixture {
	t.Parallel()
	b := &foldsFixture{test: t, parts: map[string]int{}}
	store := testkit.NewStore(t, sqlite.Options{Clocks: b.clock.Clocks()})
	b.fixture = &fixture{Outbox: New(store, "n1"), t: t, store: store, heads: map[int64]Head{}}
	for _, tenant := range []string{"t1", "t2"} {
		b.fill(b.root(tenant), 1)
		b.ship()
		var run string
		b.must(b.store.Get(t.Context(), "SELECT name FROM run WHERE tenant = ?", []any{tenant}, &run))
		b.parts[tenant] = record.Partition(tenant, run)
	}
	b.exec("UPDATE meta SET keep_shipped_us = ?", testKeep.Microseconds())
	b.exec("INSERT INTO age (seen_us, checkpoint, input, ship_seq) SELECT "+sqlite.ObservedNowSQL+", 0, 0, 2", b.store.SteadyUS())
	s, err := b.Standing(t.Context())
	b.must(err)
	b.cursor = control.Cursor{Node: b.Node(), DB: s.DB, Epoch: s.Epoch}
	b.restart()
	return b
}

func (b *foldsFixture) must(err error) {
	b.test.Helper()
	if err != nil {
		b.test.Fatal(err)
	}
}

func (b *foldsFixture) restart() { b.tracker = NewFoldTracker(b.Outbox, b.logged.Logger()) }

// confirm sends the status of a fold that consumes all partitions of scope, with the same position in each.
func (b *foldsFixture) confirm(fold, scope, tenant string, seq int64) {
	m := control.Sync{Fold: fold, Topics: record.ReadsNamed, Consumes: &control.Scope{Tenant: scope},
		Confirmed: []control.Confirmed{{Node: b.Node(), DB: b.cursor.DB, Epoch: b.cursor.Epoch}}}
	for part := range record.Partitions {
		m.Consumes.Parts, m.Confirmed[0].Seqs = append(m.Consumes.Parts, part), append(m.Confirmed[0].Seqs, seq)
	}
	b.tracker.Observe(tenant, 0, &m)
}

// poll sends a poll for a node on the shared topic of tenant t1, with the same position in all partitions.
func (b *foldsFixture) poll(fold, node string, seq, round int64) {
	m := control.Sync{Fold: fold, Topics: record.ReadsNamed, Check: 0xffff, Round: round, Nodes: &control.NameSpan{From: node, Before: node + "-"},
		Consumes:  &control.Scope{Tenant: "t1"},
		Confirmed: []control.Confirmed{{Node: node, DB: b.cursor.DB, Epoch: b.cursor.Epoch}}}
	for part := range record.Partitions {
		m.Consumes.Parts, m.Confirmed[0].Seqs = append(m.Consumes.Parts, part), append(m.Confirmed[0].Seqs, seq)
	}
	b.tracker.Observe("t1", 0, &m)
}

// ask sends a request for the heads of the tenant's run. topics is empty for a fold of an earlier version.
func (b *foldsFixture) ask(fold, topics, tenant string, seq int64) {
	b.tracker.Observe(tenant, b.parts[tenant], &control.Sync{Fold: fold, Topics: topics, After: []control.Cursor{{Node: b.Node(), Epoch: b.cursor.Epoch, Seq: seq}}})
}

// expect checks each fold's "name:confirmed" and the warning, in the tracker and as another process reads them.
func (b *foldsFixture) expect(folds, warning string) {
	b.test.Helper()
	b.must(b.tracker.Refresh(b.test.Context()))
	stored, err := New(b.store, "").Folds(b.test.Context())
	b.must(err)
	check := func(got []string, w string) {
		b.test.Helper()
		if strings.Join(got, " ") != folds || (w == "") != (warning == "") || !strings.Contains(w, warning) {
			b.test.Fatalf("got %v and warning %q, want %s and %q", got, w, folds, warning)
		}
	}

	var got []string
	for _, f := range stored {
		got = append(got, fmt.Sprintf("%s:%d", f.Name, f.ConfirmedSeq))
	}
	check(got, FoldWarning(stored))
	check(b.confirmedGauges(), b.tracker.Health())
}

func (b *foldsFixture) confirmedGauges() (list []string) {
	reg := prometheus.NewRegistry()
	b.must(reg.Register(b.tracker))
	families, err := reg.Gather()
	b.must(err)
	for _, f := range families {
		if f.GetName() == "postrider_outbox_fold_confirmed_seq" {
			for _, m := range f.GetMetric() {
				list = append(list, fmt.Sprintf("%s:%v", m.GetLabel()[0].GetValue(), m.GetGauge().GetValue()))
			}
		}
	}
	return list
}

func TestNodeWarnsBeforeAndAfterRetentionDeletesUnconfirmedRecords(t *testing.T) {
	b := newFoldsFixture(t)
	b.confirm("wall", "", "t1", 2)
	b.expect("wall:1", "")
	b.restart() // the broker may be down from here on
	b.clock.Advance(testKeep / 4)
	b.expect("wall:1", "")
	b.clock.Advance(testKeep / 2)
	b.expect("wall:1", "fold wall has not confirmed records")
	if b.logged.Count("a fold is far behind") != 1 || b.tracker.Health() == "" {
		t.Errorf("health %q, log:\n%s", b.tracker.Health(), b.logged.String())
	}
	b.must(testutil.CollectAndCompare(b.tracker, strings.NewReader(`# HELP postrider_outbox_fold_lag_shipments Shipments after that number.
# TYPE postrider_outbox_fold_lag_shipments gauge
postrider_outbox_fold_lag_shipments{fold="wall"} 1
`), "postrider_outbox_fold_lag_shipments"))

	b.exec("DELETE FROM ship_log")
	b.restart()
	b.expect("wall:2", "retention has deleted records that fold wall")
	if b.logged.Count("retention has deleted") != 1 {
		t.Errorf("log:\n%s", b.logged.String())
	}
	b.confirm("wall", "", "t2", 2)
	b.expect("wall:2", "")
}

func TestOnlyAFoldsOwnTenantsAndPartitionsCount(t *testing.T) {
	b := newFoldsFixture(t)
	b.clock.Advance(testKeep)
	b.confirm("a", "t1", "t1", 1)
	b.confirm("b", "t3", "t3", 0)
	other := 0
	for other == b.parts["t1"] || other == b.parts["t2"] {
		other++
	}
	b.tracker.Observe("t1", other, &control.Sync{Fold: "c", Consumes: &control.Scope{Parts: []int{other}}})
	b.ask("simple", "", "t2", 2)
	b.expect("a:2 b:2 c:2 simple:2", "")
	b.confirm("b", "", "t3", 0)
	b.expect("a:2 b:0 c:2 simple:2", "fold b has not")
}

func TestCursorConfirmsOnlyInARequestWithoutTopics(t *testing.T) {
	b := newFoldsFixture(t)
	b.ask("current", record.ReadsNamed, "t1", 2)
	b.ask("simple", "", "t1", 2)
	b.ask("simple", "", "t2", 0)
	b.expect("current:0 simple:1", "")
	for range 12 { // the simple consumer no longer consumes t2
		b.clock.Advance(time.Minute)
		b.ask("simple", "", "t1", 2)
		b.must(b.tracker.Refresh(t.Context()))
	}
	b.expect("current:0 simple:2", "")
}

func TestConfirmationCanGoBack(t *testing.T) {
	b := newFoldsFixture(t)
	b.confirm("wall", "t2", "t2", 2)
	b.expect("wall:2", "")
	b.confirm("wall", "t2", "t2", control.Unchanged)
	b.expect("wall:2", "")
	b.cursor.Epoch--
	b.confirm("wall", "t2", "t2", 2)
	b.expect("wall:1", "")
}

func TestConfirmationOfAnotherHistoryDoesNotCount(t *testing.T) {
	b := newFoldsFixture(t)
	b.confirm("ahead", "t2", "t2", 3) // of a history that was rolled back
	b.cursor.DB = record.DatabaseID("other")
	b.confirm("other", "t2", "t2", 2)
	b.expect("ahead:1 other:1", "")
}

func TestFoldsAreForgotten(t *testing.T) {
	b := newFoldsFixture(t)
	b.confirm("a", "", "t1", 0)
	b.confirm("b", "", "t1", 0)
	b.expect("a:0 b:0", "")
	b.must(b.ForgetFold(t.Context(), "a"))
	if err := b.ForgetFold(t.Context(), "a"); !errors.Is(err, ErrUnknownFold) {
		t.Errorf("got %v", err)
	}
	for range 7 {
		b.clock.Advance(24 * time.Hour)
		b.exec("UPDATE meta SET rewinds = rewinds") // time counts only while transactions observe it
		b.expect("b:0", "fold b")
	}
	b.clock.Advance(2 * testKeep)
	b.expect("b:0", "fold b") // silence alone never releases its records

	const maxKnownFolds = 32
	for i := range 3 * maxKnownFolds {
		if b.confirm(fmt.Sprint("f", i), "", "t1", 0); i%40 == 0 {
			b.must(b.tracker.Refresh(t.Context()))
		}
	}
	b.must(b.tracker.Refresh(t.Context()))
	if n := b.queryInt("SELECT count(*) FROM fold"); n != maxKnownFolds {
		t.Errorf("%d folds are stored", n)
	}
}

func TestIdleNodeRarelyWritesItsFolds(t *testing.T) {
	b := newFoldsFixture(t)
	var before int64
	for minute := range 50 {
		b.confirm("wall", "t1", "t1", 2)
		b.ask("wall", record.ReadsNamed, "t1", 2)
		b.ask("simple", "", "t1", 2)
		b.expect("simple:2 wall:2", "")
		if b.clock.Advance(time.Minute); minute == 0 {
			before = b.queryInt("SELECT commit_seq FROM meta")
		}
	}
	if n := b.queryInt("SELECT commit_seq FROM meta") - before; n != 0 {
		t.Errorf("%d writes", n)
	}
}

// A fold whose status is lost may send nothing but checks.
func TestCheckCountsAsARequestForEachOfItsPartitions(t *testing.T) {
	b := newFoldsFixture(t)
	b.tracker.Observe("t1", (b.parts["t1"]+1)%record.Partitions, &control.Sync{Fold: "wall", Topics: record.ReadsNamed, Check: 0xffff})
	b.expect("wall:0", "")
}

func TestOnlyTheNodesOwnPollsCount(t *testing.T) {
	b := newFoldsFixture(t)
	b.poll("wall", "other", 2, 0)
	b.expect("", "")
	b.poll("wall", b.Node(), 0, 0)
	b.expect("wall:0", "")
	b.poll("wall", "other", 2, 0)
	b.expect("wall:0", "")
	b.poll("wall", b.Node(), 2, 0)
	b.expect("wall:2", "")
}

func TestRetentionWarningWaitsForTheNextPoll(t *testing.T) {
	t.Parallel()
	for round, due := range map[int64]time.Duration{0: 2 * time.Minute, 111: 3 * time.Minute} {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			b := newFoldsFixture(t)
			b.exec("UPDATE meta SET keep_shipped_us = ?", (3 * time.Minute).Microseconds())
			b.poll("wall", b.Node(), 0, round)
			b.clock.Advance(due - 20*time.Second)
			b.expect("wall:0", "")
			b.clock.Advance(20 * time.Second)
			b.expect("wall:0", "fold wall has not confirmed records")
		})
	}
}
