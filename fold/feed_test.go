package fold

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// chain returns the events first to last of a branch, each following the one before.
func chain(letter string, first, last int64, change ...func(*record.Record)) (list []record.Record) {
	for lsn := first; lsn <= last; lsn++ {
		list = append(list, ev(letter, lsn, lsn-1, change...))
	}
	return list
}

// restoredHeads returns the heads of database a in epoch 2 for the partition of run r1.
func restoredHeads(partial bool, runs ...control.Head) Arrived {
	return headsMessage("r1", control.Heads{Node: "n1", DB: strings.Repeat("a", 12), Epoch: 2, Seq: 1 + bit(!partial), Partial: partial, Runs: runs})
}

func rootHead(letter string) control.Head {
	return control.Head{Run: "r1", Branch: ulid(letter), Gen: 1, Epoch: 1}
}

func TestFeed(t *testing.T) {
	t.Parallel()
	type step struct {
		messages []Arrived
		want     string
	}
	events := func(want string, records ...record.Record) step { return step{arrived(records), want} }
	applied := func(want string, messages ...Arrived) step { return step{messages, want} }
	start := events("+A.1 +A.2 +A.3", chain("A", 1, 3, db("a"))...)
	birth := birthMessage(control.Birth{Node: "n1", DB: strings.Repeat("a", 12), Epoch: 2, BackupEpoch: 1, Online: true})
	firstPage := control.Heads{Node: "n1", Epoch: 2, Seq: 1, Partial: true}
	for i := 0; len(firstPage.Runs) < 2; i++ {
		if run := fmt.Sprint("other-", i); record.Partition("acme", run) == record.Partition("acme", "r1") {
			firstPage.Runs = append(firstPage.Runs, control.Head{Run: run, Branch: fmt.Sprintf("%026d", i), Gen: 1, Epoch: 1})
		}
	}
	for name, steps := range map[string][]step{
		"a duplicate adds nothing":  {start, events("", ev("A", 2, 1, db("a")))},
		"a gap parks later events":  {start, events("", chain("A", 5, 6)...), events("", ev("A", 7, 6)), events("+A.4 +A.5 +A.6 +A.7", ev("A", 4, 3)), events("+A.8", ev("A", 8, 7))},
		"a hole closes a gap":       {start, events("", ev("A", 6, 5)), applied("+A.6", holeMessage("r1", control.Hole{Branch: ulid("A"), Gen: 1, Epoch: 1, From: 4, To: 5})), events("+A.5", ev("A", 5, 4))},
		"a rewind retracts a range": {start, events("-A.2-3 +B.2", opened("B", "A", 1, 1, gen(2, 1), db("a"))), events("", ev("A", 4, 3))},
		"a rewind to the end":       {start, events("+B.4", opened("B", "A", 3, 3, gen(2, 1), db("a")))},
		"an event replaces a mark":  {start, events("+A.4", mark(ev("A", 4, 3), "poison")), events("-A.4-4 +A.4", ev("A", 4, 3)), events("", mark(ev("A", 4, 3), "lost"))},
		"a missing parent retracts nothing": {start, events("", opened("C", "B", 3, 3, gen(3, 1), db("a"))),
			events("-A.3-3 +B.3 +C.4", opened("B", "A", 2, 2, gen(2, 1), db("a")))},
		"another database retracts nothing": {start, events("+B.1", ev("B", 1, 0, gen(1, 9), db("b")))},
		"a higher epoch retracts nothing": {start, applied("", birth), events("+X.1", ev("X", 1, 0, gen(1, 2), db("a"), run("r2"))),
			events("-A.3-3 +B.3", opened("B", "A", 2, 2, gen(2, 2), db("a")))},
		"complete heads retract a discarded run": {start, applied("", birth), applied("", restoredHeads(true)), applied("-A.1-3", restoredHeads(false))},
		"heads keep a removed run":               {start, applied("", birth, restoredHeads(false, rootHead("A")))},
		"heads keep the ancestors of a removed run whose name is in use again": {start, events("+B.4", opened("B", "A", 3, 3, gen(2, 1), db("a"))),
			events("", opened("D", "C", 1, 1, gen(4, 2), db("a"))),
			applied("", restoredHeads(false, control.Head{Run: "r1", Branch: ulid("B"), Gen: 2, Epoch: 1, Parent: ulid("A"), ForkLSN: 3}))},
		"a partial page": {events("+A.1", ev("A", 1, 0)), applied("", headsMessage("r1", firstPage)),
			applied("-A.1-1", headsMessage("r1", control.Heads{Node: "n1", Epoch: 2, After: 1, Seq: 2}))},
		"a restore reverses a rewind": {start, events("-A.2-3 +B.2", opened("B", "A", 1, 1, gen(2, 1), db("a"))),
			events("-B.2-2 +A.2 +A.3 +C.4", opened("C", "A", 3, 3, gen(2, 2), db("a")))},
		"partial heads do not reverse a rewind": {start, events("-A.2-3 +B.2", opened("B", "A", 1, 1, gen(2, 1), db("a"))),
			applied("", restoredHeads(true, rootHead("A"))), applied("-B.2-2 +A.2 +A.3", restoredHeads(false))},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, consumer := openNew(t, Options{}), newReplica()
			for i, s := range steps {
				applyMessages(t, f, slices.Clone(s.messages)...) // Apply writes to the list, which the cases share
				if got := consumer.follow(t, f, 2); got != s.want {
					t.Fatalf("step %d: the feed has %q, want %q", i, got, s.want)
				}
				consumer.events.mustEqual(t, "the consumer", readView(t, f))
			}
		})
	}
}

func TestAcceptingALossAppendsTheParkedEvents(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "fold.db")
	f, other, consumer := openAt(t, path, Options{}), openAt(t, path, Options{}), newReplica()
	defer f.Close()
	defer other.Close()
	apply(t, f, ev("A", 1, 0), ev("A", 3, 2))
	if _, err := other.Accept(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	apply(t, f, ev("A", 4, 3), ev("A", 6, 5)) // f must not rely on what it knew before
	if got := consumer.follow(t, f, 10); got != "+A.1 +A.3 +A.4" {
		t.Errorf("the feed has %q", got)
	}
	consumer.events.mustEqual(t, "the consumer", readView(t, f))
}

func TestConcurrentBatchesAppendEachEventOnce(t *testing.T) {
	t.Parallel()
	const workers, each = 4, 50
	f := openNew(t, Options{})
	var group sync.WaitGroup
	for w := range int64(workers) {
		group.Go(func() {
			for lsn := w + 1; lsn <= workers*each; lsn += workers {
				if _, err := f.Apply(t.Context(), arrived(chain("A", lsn, lsn))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	group.Wait()
	if got := replay(t, f, 64); len(got) != workers*each {
		t.Errorf("the feed has %d events, want %d", len(got), workers*each)
	}
}

func TestFailedBatchLeavesTheFeedUnchanged(t *testing.T) {
	t.Parallel()
	fail := false
	f, consumer := openNew(t, Options{Store: failOn("UPDATE feed", func() bool { return fail })}), newReplica()
	apply(t, f, chain("A", 1, 2)...)
	fail = true
	if _, err := f.Apply(t.Context(), arrived(chain("A", 3, 4))); !errors.Is(err, errDiskFull) {
		t.Fatal(err)
	}
	fail = false
	apply(t, f, ev("A", 5, 4))
	if got := consumer.follow(t, f, 10); got != "+A.1 +A.2" {
		t.Errorf("the feed has %q", got)
	}
}

func TestLongGapAppendsInOrder(t *testing.T) {
	t.Parallel()
	const last = 2*maxEntries + 7
	f := openNew(t, Options{})
	apply(t, f, chain("A", 2, last)...)
	apply(t, f, ev("A", 1, 0))
	list, err := f.Changes(t.Context(), "", 2*last)
	if err != nil || len(list) != last || !slices.IsSortedFunc(list, func(a, b Change) int { return int(a.LSN - b.LSN) }) {
		t.Errorf("%d changes, want %d in order: %v", len(list), last, err)
	}
}

func TestLargeEventsEndAPage(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, chain("A", 1, 6, data(`"`+strings.Repeat("x", maxPageBytes/4)+`"`))...)
	if list, err := f.Changes(t.Context(), "", 100); err != nil || len(list) != 4 {
		t.Errorf("%d changes in a page, want 4: %v", len(list), err)
	}
}

func TestChangeJSON(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, db("a")), ev("A", 2, 1, db("a"), data(`{"b": 9007199254740993, "a":1}`), func(r *record.Record) { r.Subject, r.Correlation = `<"s">`, "c" }))
	apply(t, f, opened("B", "A", 1, 1, gen(2, 1), db("a")))
	list, err := f.Changes(t.Context(), "", 10)
	if err != nil {
		t.Fatal(err)
	}
	branch := `"tenant":"acme","node":"n1","database":"aaaaaaaaaaaa","run":"r1","branch":"` + ulid("A") + `",`
	for i, want := range []string{
		`{"op":"append","cursor":"` + string(list[1].Cursor) + `",` + branch +
			`"lsn":2,"step":2,"type":"counted","subject":"<\"s\">","time":"2001-09-09T01:46:40.000002Z","correlation":"c","data":{"b": 9007199254740993, "a":1}}`,
		`{"op":"retract","cursor":"` + string(list[2].Cursor) + `",` + branch + `"from_lsn":2,"to_lsn":2}`,
	} {
		if got := string(list[i+1].AppendJSON(nil)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func lastCursor(t *testing.T, f *Fold) Cursor {
	t.Helper()
	c, err := f.LastCursor(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCursorIsRefusedByAnotherDatabase(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, copied := filepath.Join(dir, "fold.db"), filepath.Join(dir, "copy.db")
	f := openAt(t, path, Options{Name: "f"})
	empty := lastCursor(t, f)
	apply(t, f, ev("A", 1, 0))
	early := lastCursor(t, f)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(path); err != nil || os.WriteFile(copied, content, 0o600) != nil {
		t.Fatal("cannot copy the database", err)
	}
	f = openAt(t, path, Options{})
	defer f.Close()
	apply(t, f, ev("A", 2, 1))
	late := lastCursor(t, f)

	rebuilt, restored := openNew(t, Options{Name: "f"}), openAt(t, copied, Options{})
	defer restored.Close()
	apply(t, rebuilt, chain("A", 1, 2)...)
	check := func(what string, f *Fold, c Cursor, changes int, want error) {
		t.Helper()
		if list, err := f.Changes(t.Context(), c, 10); !errors.Is(err, want) || len(list) != changes {
			t.Errorf("%s: %d changes and error %v, want %d and %v", what, len(list), err, changes, want)
		}
	}
	check("the cursor of the empty feed", f, empty, 2, nil)
	check("with a line break", f, early+"\r\n", 1, nil)
	check("a rebuilt database", rebuilt, empty, 0, ErrForeignCursor)
	check("an older copy", restored, late, 0, ErrForeignCursor)
	apply(t, restored, ev("X", 1, 0, run("r2")))
	check("an older copy that has gone on", restored, late, 0, ErrForeignCursor)
	check("a cursor from before the copy", restored, early, 1, nil)
	check("a truncated cursor", f, late[:len(late)-1], 0, ErrForeignCursor)
	check("a number", f, "2", 0, ErrInvalidCursor)
}

func FuzzCursor(f *testing.F) {
	for _, seed := range []string{"0123456789ab-17-9f3c", " a-0-0\n", "a--1-0", "-1-1", "a-9223372036854775808-0", "a-1-100000000", "a-1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := Cursor(text).parse()
		if err != nil {
			if !errors.Is(err, ErrInvalidCursor) {
				t.Fatal(err)
			}
			return
		}
		if again, err := p.cursor().parse(); err != nil || again != p || p.seq < 0 {
			t.Fatalf("%q is %+v, and then %+v: %v", text, p, again, err)
		}
	})
}

func TestFollowWaitsForChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "fold.db")
		f := openAt(t, path, Options{})
		defer f.Close()
		apply(t, f, ev("A", 1, 0))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var got []int64
		err := f.Follow(ctx, "", func(list []Change) error {
			for _, c := range list {
				got = append(got, c.LSN)
			}
			if len(got) == 1 {
				time.AfterFunc(time.Second, func() { apply(t, f, chain("A", 2, 3)...) })
				return nil
			}
			return os.Remove(path)
		})
		if !slices.Equal(got, []int64{1, 2, 3}) || err == nil || ctx.Err() != nil {
			t.Errorf("Follow passed %v, and returned %v after its file was deleted", got, err)
		}
	})
}

func TestUpdatesStateWhatIsTrueNow(t *testing.T) {
	t.Parallel()
	f, sink := openNew(t, Options{}), newReplica()
	apply(t, f, chain("A", 1, 6)...)
	sink.sync(t, f, 10)

	// The fold is rebuilt after a rewind, and the node has deleted the first two events and cannot deliver the third.
	f, sink.cursor = openNew(t, Options{}), ""
	applyMessages(t, f, holeMessage("r1", control.Hole{Branch: ulid("A"), Gen: 1, Epoch: 1, From: 1, To: 2}))
	apply(t, f, mark(ev("A", 3, 2), "a"), ev("A", 4, 3), opened("B", "A", 4, 4, gen(2, 1)))
	for _, reason := range []string{"b", "c", "d", "e"} { // one of these replaces the first mark
		apply(t, f, mark(ev("A", 3, 2), reason))
	}
	if changes := newReplica().follow(t, f, 10); !strings.Contains(changes, "-A.3-3") || strings.Contains(changes, "-A.5") {
		t.Fatalf("the feed has %q", changes)
	}
	sink.sync(t, f, 10)
	if got := sink.events.String(); got != "A.1 A.2 A.3 A.4 B.5" || len(sink.retracted) != 2 {
		t.Errorf("the sink has %s, and lost %v", got, sink.retracted)
	}
}

func TestSinkBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, sink := openNew(t, Options{Store: sqlite.Options{Clocks: new(testkit.Clock).Clocks()}}), newReplica()
		check := func(want *Backlog) {
			t.Helper()
			got, err := f.SinkBacklog(t.Context())
			if err != nil || (got == nil) != (want == nil) || got != nil && (got.Changes != want.Changes || !got.Since.Equal(want.Since)) {
				t.Errorf("backlog %+v (%v), want %+v", got, err, want)
			}
		}
		apply(t, f, ev("A", 1, 0))
		check(nil)
		sink.sync(t, f, 10)
		check(&Backlog{})
		<-time.After(time.Minute)
		since := time.Now()
		apply(t, f, chain("A", 2, 3)...)
		<-time.After(time.Minute)
		apply(t, f, ev("A", 4, 3))
		check(&Backlog{Changes: 3, Since: since})
	})
}
