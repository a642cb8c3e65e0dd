package fold

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func mustHaveView(t *testing.T, f *Fold, want string) {
	t.Helper()
	view := readView(t, f)
	if view.String() != want {
		t.Errorf("the view has %q, want %q", view, want)
	}
	replay(t, f, 2).mustEqual(t, "a new consumer", view)
}

func TestRetentionCountsSteadyTimeFromWhenAnEventBecameVisible(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var clock testkit.Clock
		f := openNew(t, Options{Store: sqlite.Options{Clocks: clock.Clocks()}})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go f.RunRetention(ctx, time.Hour)
		apply(t, f, ev("A", 1, 0), ev("A", 3, 2))
		clock.ShiftWall(1000 * time.Hour)
		<-time.After(50 * time.Minute)
		mustHaveView(t, f, "A.1")
		apply(t, f, ev("A", 2, 1))
		<-time.After(50 * time.Minute)
		mustHaveView(t, f, "A.2 A.3")
		<-time.After(12 * time.Minute)
		mustHaveView(t, f, "")
		stop()
		synctest.Wait()
	})
}

func TestPrunedEventsAreNeitherRequestedNorCountedAgain(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	events := []record.Record{ev("A", 1, 0), ev("A", 2, 1), ev("A", 5, 2)}
	apply(t, f, events...)
	if n := prune(t, f); n != 3 {
		t.Fatalf("pruned %d events", n)
	}
	if got := apply(t, f, append(events, mark(events[1], "lost"))...); got.Duplicates != 4 {
		t.Errorf("redelivery: %+v", got)
	}
	requests := func(shipped int64) (ranges [][2]int64) {
		head := rootHead("A")
		head.EventLSN = shipped
		applyMessages(t, f, headsMessage("r1", control.Heads{Node: "n1", Epoch: 1, Seq: shipped, Runs: []control.Head{head}}))
		missing, err := f.scanGaps(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range missing {
			ranges = append(ranges, [2]int64{m.From, m.To})
		}
		return ranges
	}
	if got, v := requests(5), verify(t, f); len(got) > 0 || !v.OK() || v.Pruned != 3 || v.Records != 0 || v.Holes != 0 {
		t.Errorf("the fold requests %v; %+v", got, v)
	}
	if runs, err := f.Runs(t.Context(), RunFilter{}, nil, 1); err != nil || runs[0].Pruned != 3 || runs[0].Events != 0 {
		t.Errorf("Runs returned %+v, %v", runs, err)
	}
	if held, err := f.Held(t.Context(), "n1", events[0].Key); held != 5 || err != nil {
		t.Errorf("Held returned %d, %v", held, err)
	}
	if got := requests(7); !slices.Equal(got, [][2]int64{{6, 7}}) {
		t.Errorf("for a missing tail, the fold requests %v", got)
	}
	apply(t, f, ev("A", 8, 7))
	if got := requests(8); !slices.Equal(got, [][2]int64{{6, 7}}) {
		t.Errorf("for a gap, the fold requests %v", got)
	}
	apply(t, f, chain("A", 6, 7)...)
	mustHaveView(t, f, "A.6 A.7 A.8")
	if s, err := f.Show(t.Context(), "acme", "r1", ""); err != nil || s.short() != "A 8: A.6 A.7 A.8" || s.PrunedLSN != 5 || len(s.Holes) > 0 {
		t.Errorf("Show returned %+v, %v", s, err)
	}
}

func TestRetentionKeepsWhatIsUnsettled(t *testing.T) {
	t.Parallel()
	f, consumer := openNew(t, Options{}), newReplica()
	applyMessages(t, f, holeMessage("r1", control.Hole{Branch: ulid("A"), Gen: 1, Epoch: 1, From: 5, To: 5}))
	apply(t, f, ev("A", 1, 0), mark(ev("A", 2, 1), "poison"), ev("A", 3, 2), conflicting(ev("A", 3, 2)), ev("A", 4, 3), ev("A", 6, 5), ev("A", 8, 7))
	consumer.follow(t, f, 10)
	prune(t, f)
	mustHaveView(t, f, "A.2 A.3")
	if v := verify(t, f); v.Marks != 1 || v.Conflicts != 1 || v.Parked != 1 {
		t.Errorf("%+v", v)
	}
	apply(t, f, ev("A", 2, 1), ev("A", 5, 4), ev("A", 7, 6))
	if got := consumer.follow(t, f, 10); got != "-A.2-2 +A.2 +A.5 +A.7 +A.8" {
		t.Errorf("the feed has %q", got)
	}
	prune(t, f)
	mustHaveView(t, f, "A.3")
	if stored := countRecords(t, f); stored > 2 {
		t.Errorf("%d records are left, want only the conflict", stored)
	}
}

func TestRewindReachesPrunedEvents(t *testing.T) {
	t.Parallel()
	f, consumer := openNew(t, Options{}), newReplica()
	apply(t, f, chain("A", 1, 4, db("a"))...)
	consumer.follow(t, f, 10)
	prune(t, f)
	apply(t, f, opened("B", "A", 2, 2, gen(2, 1), db("a")))
	if got := consumer.follow(t, f, 10); got != "-A.3-4 +B.3" {
		t.Errorf("the feed has %q", got)
	}
	var ranges []PrunedRange
	err := f.EachDatedRange(t.Context(), func(page []DatedRange) error {
		for _, r := range page {
			ranges = append(ranges, r.PrunedRange)
		}
		return nil
	})
	if want := []PrunedRange{{"acme", "n1", "r1", ulid("A"), 1, 2, 2}}; err != nil || !slices.Equal(ranges, want) {
		t.Errorf("pruned ranges %+v (%v), want %+v", ranges, err, want)
	}

	// The consumer has deleted the events that this restore brings back, so the fold needs them again.
	apply(t, f, opened("C", "A", 4, 4, gen(2, 2), db("a")))
	if missing, err := f.scanGaps(t.Context()); err != nil || len(missing) != 1 || missing[0].From != 3 || missing[0].To != 4 {
		t.Fatalf("the fold requests %+v, %v", missing, err)
	}
	apply(t, f, chain("A", 3, 4, db("a"))...)
	if consumer.follow(t, f, 10); consumer.events.String() != "A.1 A.2 A.3 A.4 C.5" {
		t.Errorf("the consumer has %s", consumer.events)
	}
}

func TestRetentionOfEventsThatARestoreBroughtBack(t *testing.T) {
	t.Parallel()
	f, sink := openNew(t, Options{}), newReplica()
	apply(t, f, chain("A", 1, 3, db("a"))...)
	apply(t, f, opened("B", "A", 1, 1, gen(2, 1), db("a")))
	sink.sync(t, f, 10)
	apply(t, f, opened("C", "A", 3, 3, gen(2, 2), db("a")))
	prune(t, f) // the first appends of A.2 and A.3, but not the second
	mustHaveView(t, f, "A.2 A.3 C.4")
	sink.sync(t, f, 10)
	prune(t, f)
	mustHaveView(t, f, "")

	sink.cursor = "" // the feed still has the rewind's retraction
	if sink.sync(t, f, 10); sink.events.String() != "A.1 A.2 A.3 C.4" {
		t.Errorf("the sink has %s", sink.events)
	}
}

func TestRetentionDeletesUndoneEventsInBatches(t *testing.T) {
	t.Parallel()
	const last = pruneBatch + 10
	f := openNew(t, Options{})
	apply(t, f, append(chain("A", 1, 2), chain("A", 4, last)...)...)
	apply(t, f, opened("B", "A", 1, 1, gen(2, 1)))
	if n, stored := prune(t, f), countRecords(t, f); n != last || stored != 0 {
		t.Errorf("pruned %d events of %d, and left %d", n, last, stored)
	}
	if got := apply(t, f, ev("A", 2, 1), ev("A", last, last-1)); got.Duplicates != 2 {
		t.Errorf("redelivery: %+v", got)
	}
}

func TestNothingIsPrunedBeforeTheSinkHasIt(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "fold.db")
	f, sink := openAt(t, path, Options{}), newReplica()
	apply(t, f, chain("A", 1, 2)...)
	sink.sync(t, f, 10)
	apply(t, f, ev("A", 3, 2))
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	f = openAt(t, path, Options{})
	defer f.Close()
	prune(t, f)
	mustHaveView(t, f, "A.3")
	if err := f.ForgetSink(t.Context()); err != nil {
		t.Fatal(err)
	}
	prune(t, f)
	mustHaveView(t, f, "")
}

func TestCursorExpires(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	start := lastCursor(t, f)
	apply(t, f, mark(ev("A", 1, 0), "poison"), ev("A", 2, 1), ev("A", 3, 2))
	before, err := f.Changes(t.Context(), "", 10)
	if err != nil {
		t.Fatal(err)
	}
	prune(t, f)
	apply(t, f, ev("A", 4, 3))
	after, err := f.Changes(t.Context(), "", 10)
	if err != nil || len(after) != 2 {
		t.Fatalf("%+v, %v", after, err)
	}
	for c, want := range map[Cursor]error{
		start: ErrCursorExpired, before[0].Cursor: ErrCursorExpired, before[1].Cursor: ErrCursorExpired,
		before[2].Cursor: nil, after[0].Cursor: nil, // the consumer of the kept mark began after the deletion
	} {
		if _, err := f.Changes(t.Context(), c, 10); !errors.Is(err, want) {
			t.Errorf("cursor %s: %v, want %v", c, err, want)
		}
	}
	prune(t, f)
	if _, err := f.Changes(t.Context(), after[0].Cursor, 10); !errors.Is(err, ErrCursorExpired) {
		t.Errorf("after a second deletion: %v", err)
	}
}

func TestFileStopsGrowingWithRetention(t *testing.T) {
	t.Parallel()
	const batch = 500
	f := openNew(t, Options{})
	var pages []int64
	for round := range int64(6) {
		apply(t, f, chain("A", round*batch+1, (round+1)*batch)...)
		prune(t, f)
		var n int64
		if err := f.Reader().QueryRow("PRAGMA page_count").Scan(&n); err != nil {
			t.Fatal(err)
		}
		pages = append(pages, n)
	}
	var rows int64
	err := f.Reader().QueryRow("SELECT (SELECT count(*) FROM pruned) + (SELECT count(*) FROM change) + (SELECT count(*) FROM record)").Scan(&rows)
	if err != nil || rows != 1 || pages[5] > pages[1] {
		t.Errorf("%d rows are left (%v), and the file had %v pages", rows, err, pages)
	}
}

func TestCompareCountsPrunedEvents(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	events := chain("A", 1, 4)
	apply(t, f, events[:2]...)
	prune(t, f)
	apply(t, f, events[2])
	_, got, err := f.VerifyAgainst(t.Context(), func(string, string) bool { return true }, func(c *Comparer) error {
		err := errors.Join(c.Begin("n1", 1), c.Branch(&record.Branch{Key: events[0].Key, Gen: 1, Epoch: 1, Live: true, HeadLSN: 4, Shipped: 4, Exportable: 4}))
		for _, e := range slices.Backward(events) {
			err = errors.Join(err, c.Event(&e, false))
		}
		return err
	})
	if err != nil || got.Pruned != 2 || got.Same != 1 || got.Faults != 1 || got.Differences[0].LSN != 4 {
		t.Errorf("%+v, %v", got, err)
	}
}
