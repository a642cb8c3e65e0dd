package fold

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"pgregory.net/rapid"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// showAll returns every history of a run name, oldest first.
func showAll(t interface{ Fatal(...any) }, f *Fold, run, node string) (list []*Shown) {
	for {
		s, err := f.ShowHistory(context.Background(), "acme", run, node, len(list)+1)
		if errors.Is(err, ErrNotFound) {
			return list
		}
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, s)
	}
}

// headsMessage, birthMessage and holeMessage return control messages about tenant acme as they arrive from the broker.
func headsMessage(run string, h control.Heads) Arrived {
	where := record.Topic{Kind: record.HeadsTopic, Tenant: "acme", Part: record.Partition("acme", run)}
	return Arrived{control: &controlMessage{topic: where, heads: &h}}
}

func birthMessage(b control.Birth) Arrived { return Arrived{control: &controlMessage{birth: &b}} }

func holeMessage(run string, h control.Hole) Arrived {
	return Arrive(record.Topics{}, record.Topics{}.Resend("acme", "f", "n1", run), h.Append(nil))
}

func applyMessages(t interface{ Fatal(...any) }, f *Fold, list ...Arrived) {
	if res, err := f.Apply(context.Background(), list); err != nil || res.Malformed > 0 {
		t.Fatal(res, err)
	}
}

// messages returns everything that a database sends. Until its upgrade, which happens at a random point or never, it sends no ID.
func (h *history) messages() (list []Arrived) {
	sent := h.sent()
	for _, l := range h.all { // without an ID, a restore retracts nothing unless there is evidence of it
		if l.parent != nil && l.parent.epoch < l.epoch {
			sent = append(sent, l.parent.events[0], l.events[0])
		}
	}
	upgraded := h.draw(3, "version") > 0
	from := h.draw(len(sent)+1, "upgrade")
	if h.draw(2, "created by this version") == 0 {
		from = 0
	}
	for i, r := range sent {
		if upgraded && i >= from {
			r.DB = h.db
		}
		list = append(list, Arrived{Record: r})
	}
	heads := control.Heads{Node: h.node, Epoch: h.epoch, Seq: 1}
	if upgraded {
		heads.DB = h.db
	}
	list = append(list, birthMessage(control.Birth{Node: h.node, DB: heads.DB, Epoch: h.epoch, Online: true}))
	for _, r := range slices.SortedFunc(slices.Values(h.visible()), func(a, b runState) int { return strings.Compare(a.live.key.Branch, b.live.key.Branch) }) {
		heads.Runs = nil
		branches, _ := r.lineage()
		for _, l := range branches {
			head := control.Head{Run: l.key.Run, Branch: l.key.Branch, Gen: l.gen, Epoch: l.epoch, ForkLSN: l.fork.lsn}
			if l.parent != nil {
				head.Parent = l.parent.key.Branch
			}
			heads.Runs = append(heads.Runs, head)
		}
		list = append(list, headsMessage(r.live.key.Run, heads))
	}
	return list
}

// TestEveryHistoryStaysVisible delivers the messages of two databases that use one node name and the same run names. Each
// rewinds, removes runs and is restored. In any order of arrival, the fold must show exactly the runs that they have or removed.
func TestEveryHistoryStaysVisible(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		var list []Arrived
		var want []string
		for i, id := range []string{"aaaaaaaaaaaa", "bbbbbbbbbbbb"} {
			h := (&history{t: t, node: "n1", db: id, epoch: 7 + 1000*int64(i), serial: 1000 * i}).generate(true)
			list = append(list, h.messages()...)
			for _, r := range h.visible() {
				s := Shown{Branch: r.live.key.Branch}
				for _, e := range r.events() {
					s.Records = append(s.Records, ShownRecord{e.Key.Branch, e.LSN, e.Type, e.Data, e.Subject, time.UnixMicro(e.Occurred)})
				}
				want = append(want, string(s.AppendJSON(nil)))
			}
		}
		slices.Sort(want)
		var dumps []string
		for _, order := range [][]Arrived{list, rapid.Permutation(list).Draw(t, "order")} {
			f := tempFold(t, dir)
			defer f.remove()
			for part := range slices.Chunk(order, rapid.IntRange(1, 12).Draw(t, "batch")) {
				applyMessages(t, f.Fold, part...)
			}
			var got []string
			for _, s := range append(showAll(t, f.Fold, "r1", "n1"), showAll(t, f.Fold, "r2", "n1")...) {
				got = append(got, string((&Shown{Branch: s.Branch, Records: s.Records}).AppendJSON(nil)))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Fatalf("the fold shows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			if v := verifyRapid(t, f.Fold); !v.OK() {
				t.Fatalf("%+v", v)
			}
			dumps = append(dumps, f.dump(t))
		}
		if dumps[0] != dumps[1] {
			t.Fatalf("in order:\n%s\nshuffled:\n%s", dumps[0], dumps[1])
		}
	})
}

func recordedAt(us int64) func(*record.Record) { return func(r *record.Record) { r.Recorded = us } }

func TestShowSelectsTheHistoryWithTheNewestEvent(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	for _, step := range []struct {
		what  string
		event record.Record
		want  string
	}{
		{"the original", ev("A", 1, 0, db("a"), recordedAt(10)), "A 1: A.1"},
		{"another database", ev("B", 1, 0, db("b"), gen(1, 5), recordedAt(20)), "B 1: B.1"},
		{"the original returns", ev("A", 2, 1, db("a"), recordedAt(30)), "A 2: A.1 A.2"},
		{"its name is used again after the clock was set back", ev("C", 1, 0, db("a"), gen(2, 1), recordedAt(25)), "C 1: C.1"},
	} {
		apply(t, f, step.event)
		if got := show(t, f, "r1"); got != step.want {
			t.Errorf("%s: shown %q, want %q", step.what, got, step.want)
		}
	}
	apply(t, f, opened("D", "C", 1, 1, db("a"), gen(3, 9))) // a restore does not renumber the histories
	applyMessages(t, f, headsMessage("r1", control.Heads{Node: "n1", DB: "aaaaaaaaaaaa", Epoch: 9, Seq: 1,
		Runs: []control.Head{{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1}, {Run: "r1", Branch: ulid("C"), Gen: 2, Epoch: 1}}}))
	var got []string
	for _, s := range showAll(t, f, "r1", "") {
		got = append(got, fmt.Sprint(s.History, " ", s.Histories[s.History-1].DB[:1], " ", s.short()))
	}
	if want := []string{"1 a A 2: A.1 A.2", "2 a D 2: C.1 D.2", "3 b B 1: B.1"}; !slices.Equal(got, want) {
		t.Errorf("histories: %q, want %q", got, want)
	}
}

func TestSecondDatabaseIsReported(t *testing.T) {
	t.Parallel()
	var lines strings.Builder
	reg := prometheus.NewPedanticRegistry()
	f := openNew(t, Options{Logger: slog.New(slog.NewTextHandler(&lines, nil)), Metrics: reg})
	apply(t, f, ev("A", 1, 0))
	applyMessages(t, f, birthMessage(control.Birth{Node: "n1", DB: "aaaaaaaaaaaa", Epoch: 1}))                 // upgraded
	applyMessages(t, f, birthMessage(control.Birth{Node: "n1", DB: "aaaaaaaaaaaa", Epoch: 2, BackupEpoch: 1})) // restored
	apply(t, f, opened("B", "A", 1, 1, db("a"), gen(2, 2)))
	if v := verify(t, f); v.Databases != nil || lines.Len() > 0 {
		t.Fatalf("one database is reported as several: %+v\n%s", v, &lines)
	}
	applyMessages(t, f, birthMessage(control.Birth{Node: "n1", DB: "bbbbbbbbbbbb", Epoch: 3}))
	v := verify(t, f)
	if want := []Database{{"n1", "aaaaaaaaaaaa", 2, 1}, {"n1", "bbbbbbbbbbbb", 3, 0}}; !slices.Equal(v.Databases, want) || !v.OK() {
		t.Errorf("got %+v, want the databases %+v", v, want)
	}
	if !strings.Contains(lines.String(), "node=n1 databases=2") || metric(t, reg, "postrider_fold_shared_node_names") != 1 {
		t.Errorf("not in the log or the metric: %s", &lines)
	}
}

// A 0.1.0 node lists only the last removed run of a name. The runs before it were in the backup too.
func TestRestoreKeepsRunsThatPrecedeAKeptRun(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("B", 1, 0, gen(2, 1)), ev("C", 1, 0, gen(3, 1)))
	applyMessages(t, f, headsMessage("r1", control.Heads{Node: "n1", Epoch: 2, Seq: 1, Runs: []control.Head{{Run: "r1", Branch: ulid("B"), Gen: 2, Epoch: 1}}}))
	if all := showAll(t, f, "r1", ""); len(all) != 2 || all[0].Branch != ulid("A") || all[1].Branch != ulid("B") {
		t.Errorf("got %d histories, want A and B, and not C, which began after the backup", len(all))
	}
}

// A node answers a request for an unknown branch with a hole. From another database, that must not close a gap.
func TestHoleFromAnotherDatabaseIsIgnored(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, events, hole string }{{"both current", "a", "b"}, {"earlier version answers", "a", ""}, {"earlier version asked", "", "b"}, {"both earlier", "", ""}} {
		f := openNew(t, Options{})
		apply(t, f, ev("A", 1, 0, db(c.events)), ev("A", 3, 2, db(c.events)), ev("R", 1, 0, run("r2"), gen(1, 5), db(c.hole)))
		applyMessages(t, f, holeMessage("r1", control.Hole{Branch: ulid("A"), Gen: 1, From: 2, To: 2, DB: strings.Repeat(c.hole, 12)}))
		if v := verify(t, f); v.Gaps != 1 || v.Holes != 0 {
			t.Errorf("%s: %+v", c.name, v)
		}
	}
}

func TestOnlyTheOnlineDatabaseIsAsked(t *testing.T) {
	t.Parallel()
	current, earlier := missingRange{DB: "a"}, missingRange{}
	for _, c := range []struct {
		state control.Birth
		m     missingRange
		want  bool
	}{
		{control.Birth{DB: "a", Epoch: 1, Online: true}, current, true},
		{control.Birth{DB: "a", Epoch: 1}, current, false},
		{control.Birth{DB: "b", Epoch: 1, Online: true}, current, false},
		{control.Birth{DB: "b", Epoch: 2, Online: true}, earlier, false},
	} {
		if got := (&presence{Birth: c.state}).canResend(c.m); got != c.want {
			t.Errorf("state %+v, range of %q: got %v", c.state, c.m.DB, got)
		}
	}
}

// A hole creates the row of its branch, but records less about the epoch than an event does.
func TestEventAfterAHoleOfItsBranchRecordsItsEpoch(t *testing.T) {
	t.Parallel()
	for _, epoch := range []int64{0, 5} {
		hole := holeMessage("r1", control.Hole{Branch: ulid("A"), Gen: 1, Epoch: epoch, From: 1, To: 1})
		event := Arrived{Record: ev("A", 2, 1, gen(1, epoch))}
		holeFirst, eventFirst := openNew(t, Options{}), openNew(t, Options{})
		applyMessages(t, holeFirst, hole, event)
		applyMessages(t, eventFirst, event, hole)
		if got, want := dump(t, holeFirst), dump(t, eventFirst); got != want {
			t.Errorf("epoch %d, hole first:\n%s\nevent first:\n%s", epoch, got, want)
		}
	}
}

// A cursor counts the shipments of one database. The will of a replaced database may arrive late, so only a birth drops it.
func TestBirthOfAnotherDatabaseDropsTheCursor(t *testing.T) {
	t.Parallel()
	f, first, second := openNew(t, Options{}), record.DatabaseID("first"), record.DatabaseID("second")
	applyMessages(t, f, headsMessage("r1", control.Heads{Node: "n1", DB: first, Epoch: 1, Seq: 7}))
	for _, step := range []struct {
		birth   control.Birth
		cursors int
	}{
		{control.Birth{Node: "n1", DB: first, Epoch: 1, Online: true}, 1},
		{control.Birth{Node: "n1", DB: second, Epoch: 2}, 1},
		{control.Birth{Node: "n1", DB: second, Epoch: 2, Online: true}, 0},
	} {
		applyMessages(t, f, birthMessage(step.birth))
		var cursors int
		if err := f.store.Get(t.Context(), "SELECT count(*) FROM cursor", nil, &cursors); err != nil || cursors != step.cursors {
			t.Errorf("after %+v: got %d cursors, %v; want %d", step.birth, cursors, err, step.cursors)
		}
	}
}
