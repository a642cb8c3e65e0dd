package executor

import (
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/executor/admin"
	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// expiryFold is a fold that receives the events and heads of an expiringNode, as they are on the wire.
type expiryFold struct {
	*fold.Fold
	t       *testing.T
	tenant  string
	n       *expiringNode
	clock   testkit.Clock
	taken   int // of n.arrived
	cursors [record.Partitions]control.Cursor
	box     *outbox.Outbox
	store   *sqlite.Store // of box
}

func newExpiryFold(t *testing.T, n *expiringNode) *expiryFold {
	f := &expiryFold{t: t, n: n, tenant: "d"}
	var err error
	f.Fold, err = fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Store: sqlite.Options{Create: true, Clocks: f.clock.Clocks()}})
	testkit.Must(f.t, err)
	t.Cleanup(func() { testkit.Must(f.t, f.Close()) })
	return f
}

func (f *expiryFold) tell(topic string, payload []byte) {
	f.t.Helper()
	a := fold.Arrive(record.Topics{}, topic, payload)
	testkit.Must(f.t, a.Err)
	_, err := f.Apply(f.t.Context(), []fold.Arrived{a})
	testkit.Must(f.t, err)
}

// sync ships the node's records, and applies its events and then its heads.
func (f *expiryFold) sync() {
	f.t.Helper()
	f.n.ship()
	f.n.apply(f.Fold, f.n.arrived[f.taken:])
	f.taken = len(f.n.arrived)
	f.syncHeads()
}

func (f *expiryFold) syncHeads() {
	f.t.Helper()
	if f.store != f.n.store {
		f.box, f.store = outbox.New(f.n.store, "n1"), f.n.store
	}
	for part := range f.cursors {
		for more := true; more; {
			h, again, err := f.box.Heads(f.t.Context(), f.tenant, part, f.cursors[part])
			if testkit.Must(f.t, err); h == nil {
				break
			}
			more, h.Partial, f.cursors[part] = again, again, control.Cursor{Node: "n1", Epoch: h.Epoch, Seq: h.Seq, DB: h.DB}
			for _, m := range h.Split() {
				f.tell(fmt.Sprintf("postrider/v1/%s/heads/%d/n1", f.tenant, part), m.Append(nil))
			}
		}
	}
}

func (f *expiryFold) value(query string) (s string) {
	f.t.Helper()
	testkit.Must(f.t, f.Reader().QueryRowContext(f.t.Context(), "SELECT coalesce(("+query+"), '')").Scan(&s))
	return s
}

// mustShow checks the agent's events in the view, as RUN:DATA, and that the fold agrees with the node.
func (f *expiryFold) mustShow(want string) {
	f.t.Helper()
	if got := f.value("SELECT group_concat(run || ':' || data, ' ' ORDER BY run, data) FROM events WHERE type = 'e'"); got != want {
		f.t.Fatalf("the view events has %q, want %q", got, want)
	}
	v, err := f.Verify(f.t.Context())
	if testkit.Must(f.t, err); !v.OK() {
		f.t.Fatalf("verify: %+v", v)
	}
	if c := f.n.compare(f.Fold); c.Faults > 0 {
		f.t.Fatalf("the fold differs from the node: %+v", c)
	}
}

// mustHaveRetracted checks the runs that have a retraction in the change feed, and in the updates for a sink.
func (f *expiryFold) mustHaveRetracted(want string) {
	f.t.Helper()
	changes, err := f.Changes(f.t.Context(), "", 10_000)
	testkit.Must(f.t, err)
	updates, _, err := f.Updates(f.t.Context(), "", 10_000)
	testkit.Must(f.t, err)
	for _, list := range [][]fold.Change{changes, updates} {
		var runs []string
		for _, c := range list {
			retracted := func(a fold.Arrived) bool { // a sink also gets the empty range after every fork
				return a.Record.Key.Branch == c.Branch && a.Record.LSN >= c.LSN && a.Record.LSN <= c.ToLSN
			}
			if c.Op == fold.Retract && slices.ContainsFunc(f.n.arrived, retracted) {
				runs = append(runs, c.Run)
			}
		}
		slices.Sort(runs)
		if got := strings.Join(slices.Compact(runs), " "); got != want {
			f.t.Fatalf("the feed retracts events of %q, want %q", got, want)
		}
	}
}

// prune lets some hours pass, and applies a retention of one hour.
func (f *expiryFold) prune(hours int) {
	f.t.Helper()
	f.exec("DELETE FROM doubt") // as a Subscriber does when it finds no gap
	f.clock.Advance(time.Duration(hours) * time.Hour)
	_, err := f.Prune(f.t.Context(), time.Hour)
	testkit.Must(f.t, err)
}

func (f *expiryFold) exec(statement string) {
	f.t.Helper()
	db, err := sql.Open("sqlite", f.value("SELECT file FROM pragma_database_list WHERE name = 'main'"))
	testkit.Must(f.t, err)
	defer db.Close()
	_, err = db.ExecContext(f.t.Context(), statement)
	testkit.Must(f.t, err)
}

func (f *expiryFold) mustHaveBranchesOf(want string) {
	f.t.Helper()
	if got := f.value("SELECT group_concat(name, ' ' ORDER BY name) FROM run r LEFT JOIN branch b ON b.run = r.id WHERE name NOT LIKE 'tick%'"); got != want {
		f.t.Fatalf("the fold has branches of the runs %q, want %q", got, want)
	}
}

// tick ships a new run in every partition, so that the node has heads to send.
func (f *expiryFold) tick() {
	f.t.Helper()
	var batch []ingress.Inbound
	for seen := map[int]bool{}; len(seen) < record.Partitions; f.n.serial++ {
		run := fmt.Sprint("tick", f.n.serial)
		if part := record.Partition("d", run); !seen[part] {
			seen[part], batch = true, append(batch, mqttInput("a", run, "in1", finish))
		}
	}
	f.n.Deliver(batch...)
	f.n.settle()
	f.sync()
}

func event(n int, rest string) string {
	return fmt.Sprintf(`{"events": [{"type": "e", "data": %d}]%s}`, n, rest)
}

const andFinish = `, "next": "done"`

func TestExpiryRetractsNothing(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.do("done", "in1", event(1, andFinish))
	n.do("idle", "in1", event(2, ""))
	n.Rewind("idle", 1)
	n.do("reused", "in1", event(3, andFinish))
	n.do("removed", "in1", event(4, andFinish))
	f.sync()
	_, err := admin.RemoveRun(t.Context(), n.store, "d", "removed", "")
	testkit.Must(f.t, err)
	n.age(1)
	n.mustHaveRuns("")
	n.do("reused", "in2", event(5, ""))
	f.sync()
	const all = "done:1 idle:2 removed:4 reused:3 reused:5"
	f.mustShow(all)
	if c := n.compare(f.Fold); c.Removed != 12 {
		t.Errorf("%d events count as removed, want 12: %+v", c.Removed, c)
	}

	n.takeBackup(t)
	n.do("lost", "in1", event(6, andFinish))
	n.do("done", "in2", event(7, andFinish))
	f.sync()
	n.age(1) // a restore also discards the later runs that have expired
	n.restore(t)
	f.sync()
	f.mustShow(all)
	f.mustHaveRetracted("done lost")

	// The greatest expired ID passes those of the discarded runs, and the next backup has no runs at all.
	n.age(1)
	n.mustHaveRuns("")
	n.takeBackup(t)
	n.restore(t)
	f.sync()
	f.mustShow(all)
	if v, err := f.Verify(t.Context()); err != nil || v.Abandoned != 6 {
		t.Errorf("want only the 6 discarded events abandoned: %+v, %v", v, err)
	}
}

// The broker delivers the events of an expired run after the heads of the restored node.
func TestLateEventsOfAnExpiredRunAreShown(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.do("late", "in1", event(1, andFinish))
	n.ship()
	n.age(1)
	n.do("r", "in1", event(2, ""))
	n.takeBackup(t)
	n.restore(t)
	n.ship()
	f.syncHeads()
	f.sync()
	f.mustShow("late:1 r:2")
	f.mustHaveRetracted("")
}

// The fold knows a branch only from heads, and requests its events after the run has expired.
func TestHoleOfAnExpiredBranchRetractsNothing(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.do("r", "in1", event(1, ""))
	f.sync()
	child := n.Rewind("r", 1).Branch
	n.settle()
	n.ship()
	f.syncHeads()
	n.age(1)
	n.mustHaveRuns("")
	a, err := f.box.Answer(t.Context(), "d", control.Range{Run: "r", Branch: child, From: 3, To: 3})
	testkit.Must(f.t, err)
	f.tell(record.Topics{}.Resend("d", f.Name(), "n1", "r"), a.Hole.Append(nil))
	if accepted, err := f.Accept(t.Context(), "n1"); err != nil || accepted != (fold.Accepted{Lost: 1}) {
		t.Fatalf("accepted %+v, %v; want only the loss of the branch's first event", accepted, err)
	}
	f.mustShow("r:1")
	f.mustHaveRetracted("")
}

func TestFoldForgetsOnlyExpiredRuns(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.policy.KeepIdle = 0
	f := newExpiryFold(t, n)
	n.do("idle", "in1", event(1, ""))
	n.do("reused", "in1", event(2, andFinish))
	n.do("rewound", "in1", event(3, ""))
	f.sync()
	n.Rewind("rewound", 0)
	n.do("rewound", "in2", finish)
	f.sync()
	n.age(1)
	n.do("reused", "in2", event(4, ""))
	f.sync()
	f.prune(2)
	f.mustHaveBranchesOf("idle reused rewound rewound") // no heads have said yet that "rewound" is gone
	f.tick()
	f.prune(0)
	f.mustHaveBranchesOf("idle reused rewound rewound") // the period starts when the fold hears of the expiry
	f.prune(1)
	f.mustHaveBranchesOf("idle reused")
	v, err := f.Verify(t.Context())
	if testkit.Must(f.t, err); v.Pruned != int64(len(n.arrived)) {
		t.Errorf("%d events count as pruned, want %d", v.Pruned, len(n.arrived))
	}

	// A rewind still reaches the pruned events of a run that has not expired.
	n.Rewind("idle", 0)
	f.sync()
	f.mustHaveRetracted("idle")
}

// More runs of one partition stay than a message can name.
func TestFoldForgetsRunsBetweenManyThatStay(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.policy.KeepIdle = 0
	f := newExpiryFold(t, n)
	var batch []ingress.Inbound
	var idle []string
	for i := 0; len(batch) < 20; i++ {
		switch run := fmt.Sprint("r", i); {
		case record.Partition("d", run) != 0:
		case len(batch)%2 == 0:
			batch, idle = append(batch, mqttInput("a", run, "in1", "{}")), append(idle, run)
		default:
			batch = append(batch, mqttInput("a", run, "in1", finish))
		}
	}
	n.Deliver(batch...)
	n.settle()
	f.sync()
	n.age(1)
	for range 3 {
		f.tick()
	}
	f.prune(2)
	slices.Sort(idle)
	f.mustHaveBranchesOf(strings.Join(idle, " "))
}

// The backup still has a run that the fold has marked as gone.
func TestRestoreBringsBackAnExpiredRun(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.do("r", "in1", event(1, andFinish))
	f.sync()
	_, err := admin.RemoveRun(t.Context(), n.store, "d", "r", "")
	testkit.Must(f.t, err)
	n.takeBackup(t)
	n.age(1)
	f.tick()
	n.restore(t)
	f.sync()
	f.prune(2)
	f.mustHaveBranchesOf("r")
}

func TestFoldKeepsWhatASinkOrAConsumerNeeds(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.do("r", "in1", event(1, ""))
	f.sync()
	beforeRewind, err := f.LastCursor(t.Context())
	testkit.Must(f.t, err)
	testkit.Must(f.t, f.SetSinkCursor(t.Context(), beforeRewind))
	n.Rewind("r", 0)
	n.settle()
	n.ship()
	f.taken = len(n.arrived) // the fold learns of the rewind from heads, so the retraction is the last entry of its feed
	f.syncHeads()
	n.age(1)
	n.do(otherRunInPartitionOf("r"), "in1", "{}")
	n.ship()
	f.syncHeads()
	f.prune(2)
	f.mustHaveBranchesOf("r r")
	testkit.Must(f.t, f.ForgetSink(t.Context()))
	f.prune(0)
	f.mustHaveBranchesOf("")
	if list, err := f.Changes(t.Context(), beforeRewind, 10); !errors.Is(err, fold.ErrCursorExpired) {
		t.Errorf("a consumer that missed the deleted retraction got %v, %v", list, err)
	}
}

func otherRunInPartitionOf(run string) string {
	for i := 0; ; i++ {
		if other := fmt.Sprint("tick", i); record.Partition("d", other) == record.Partition("d", run) {
			return other
		}
	}
}

// A copy of an event arrives after its run was forgotten, while the fold still has the branch in its cache.
func TestForgottenBranchIsNotCached(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.do("r", "in1", event(1, andFinish))
	f.sync()
	events := n.arrived
	n.age(1)
	f.tick()
	f.prune(2)
	f.mustHaveBranchesOf("")
	n.apply(f.Fold, events)
	f.mustShow("r:1")
}
