package sqlite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// faults injects a configurable number of failures at each named point.
type faults struct {
	mu   sync.Mutex
	left map[string]int
	on   map[string]func()
	hits map[string]int
}

func (f *faults) set(point string, times int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left[point] = times
}

func (f *faults) at(point string) error {
	f.mu.Lock()
	f.hits[point]++
	fail := f.left[point] > 0
	if fail {
		f.left[point]--
	}
	on := f.on[point]
	f.mu.Unlock()
	if on != nil {
		on()
	}
	if fail {
		return fmt.Errorf("no luck with %s", point)
	}
	return nil
}

func (f *faults) hit(point string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hits[point]
}

func (f *faults) when(point string, do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.on[point] = do
}

func newFaults() *faults {
	return &faults{left: map[string]int{}, on: map[string]func(){}, hits: map[string]int{}}
}

func TestFailedCommitIsResolved(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		set  func(*faults)
		in   bool
	}{
		{"not committed", func(f *faults) { f.set("commit", 1) }, false},
		{"committed", func(f *faults) { f.set("committed", 1) }, true},
		{"not committed, and the next commits fail", func(f *faults) { f.set("commit", 3) }, false},
		{"not committed, and the next commits take effect despite errors", func(f *faults) { f.set("commit", 1); f.set("committed", 2) }, false},
		{"committed, and checkpointing and reconnecting fail", func(f *faults) { f.set("committed", 1); f.set("checkpoint", 2); f.set("connect", 2) }, true},
		{"not committed, and reconnecting fails", func(f *faults) { f.set("commit", 1); f.set("connect", 3) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFaults()
			path := newPath(t)
			s, err := Open(t.Context(), path, rowsSchema, Options{Create: true, fault: f.at})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Write(t.Context(), insert(1)); err != nil {
				t.Fatal(err)
			}
			c.set(f)
			errs := []error{s.Write(t.Context(), insert(2))}
			if c.in {
				wantAnswers(t, errs, isNil)
			} else {
				wantAnswers(t, errs, func(err error) bool { return err != nil && !errors.Is(err, ErrCommitUnknown) })
			}
			if hasRow(t, s, 2) != c.in {
				t.Errorf("row 2 exists: got %v, want %v", !c.in, c.in)
			}
			if err := s.Write(t.Context(), insert(3)); err != nil {
				t.Errorf("next write: %v", err)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			s = open(t, path, Options{})
			if hasRow(t, s, 2) != c.in || !hasRow(t, s, 1) || !hasRow(t, s, 3) {
				t.Errorf("after reopening, rows 1 to 3 exist: %v, %v, %v", hasRow(t, s, 1), hasRow(t, s, 2), hasRow(t, s, 3))
			}
		})
	}
}

func TestFailedUnitKeepsItsErrorWhenCommitFails(t *testing.T) {
	t.Parallel()
	f := newFaults()
	s := newStore(t, Options{fault: f.at})
	commits := 0
	f.when("committed", func() {
		if commits++; commits == 1 { // after the blocking transaction's commit, before the group's
			f.set("committed", 1)
		}
	})
	wantAnswers(t, writeGroup(t, s, insert(1), func(context.Context, *Tx) error { return errUnit }), isNil, is(errUnit))
	if !hasRow(t, s, 1) {
		t.Error("row 1 is missing")
	}
}

func TestWritesBlockWhileACommitIsUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFaults()
		s := newStore(t, Options{fault: f.at})
		f.set("commit", 1)
		f.set("connect", math.MaxInt)
		answers := make(chan error, 3)
		for i := range int64(3) {
			go func() { answers <- s.Write(context.Background(), insert(i+1)) }()
		}
		before := f.hit("connect")
		eventually(t, "the writer retries repeatedly", func() bool { return f.hit("connect") > before+4 })
		select {
		case err := <-answers:
			t.Fatalf("Write returned %v while the commit's outcome was unknown", err)
		default:
		}
		f.set("connect", 0)
		failed := 0
		for range 3 {
			if err := <-answers; err != nil {
				failed++
			}
		}
		if n := queryInt(t, s, "SELECT count(*) FROM row"); n != int64(3-failed) || failed == 0 {
			t.Errorf("got %d rows and %d failed units, want a total of 3 and at least 1 failure", n, failed)
		}
	})
}

func TestCloseDuringUnknownCommitReportsErrCommitUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFaults()
		path := newPath(t)
		s, err := Open(t.Context(), path, rowsSchema, Options{Create: true, fault: f.at})
		if err != nil {
			t.Fatal(err)
		}
		f.set("committed", 1)
		f.set("checkpoint", math.MaxInt)
		answer := make(chan error, 1)
		go func() { answer <- s.Write(context.Background(), insert(1)) }()
		before := f.hit("checkpoint")
		eventually(t, "the writer retries", func() bool { return f.hit("checkpoint") > before+2 })
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := <-answer; !errors.Is(err, ErrCommitUnknown) {
			t.Errorf("Write returned %v, want ErrCommitUnknown", err)
		}
		if s = open(t, path, Options{}); !hasRow(t, s, 1) {
			t.Error("the committed row is missing after reopening")
		}
	})
}

// A COMMIT that took effect despite an error may depend on unwritten pages that the kernel has marked clean. Write returns
// only after those pages are checkpointed, which has to wait for readers of the WAL.
func TestUnknownCommitThatSucceededWaitsForReaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFaults()
		s := newStore(t, Options{fault: f.at})
		if err := s.Write(t.Context(), insert(1)); err != nil {
			t.Fatal(err)
		}
		rows, err := s.Reader().QueryContext(t.Context(), "SELECT id FROM row UNION ALL SELECT id FROM row")
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		if !rows.Next() {
			t.Fatal(rows.Err())
		}
		f.set("committed", 1)
		answer := make(chan error, 1)
		go func() { answer <- s.Write(context.Background(), insert(2)) }()
		before := f.hit("checkpoint")
		eventually(t, "the writer retries", func() bool { return f.hit("checkpoint") > before+3 })
		select {
		case err := <-answer:
			t.Fatalf("Write returned %v while a reader blocked the checkpoint", err)
		default:
		}
		if err := rows.Close(); err != nil {
			t.Error(err)
		}
		if err := <-answer; err != nil || !hasRow(t, s, 2) {
			t.Errorf("Write returned %v, want nil and row 2 committed", err)
		}
	})
}

// While a COMMIT's outcome is unknown, another process commits and advances the shared commit_seq past the number in doubt.
func TestOtherProcessCommitIsNotMistakenForTheUnknownCommit(t *testing.T) {
	t.Parallel()
	f := newFaults()
	s := newStore(t, Options{fault: f.at})
	other := open(t, s.Path(), Options{})
	f.when("connect", func() {
		for i := range int64(5) {
			if err := other.Write(context.Background(), insert(i+10)); err != nil {
				t.Error(err)
			}
		}
	})
	f.set("commit", 1)
	if err := s.Write(t.Context(), insert(1)); err == nil || errors.Is(err, ErrCommitUnknown) {
		t.Errorf("Write returned %v, want an error other than ErrCommitUnknown", err)
	}
	f.when("connect", nil)
	if hasRow(t, s, 1) || !hasRow(t, s, 14) {
		t.Error("row 1 exists or row 14 is missing")
	}
}

// A COMMIT that took effect is recognized even if another process has since replaced the writer ID in meta.
func TestUnknownCommitIsFoundAfterAnotherProcessCommits(t *testing.T) {
	t.Parallel()
	f := newFaults()
	s := newStore(t, Options{fault: f.at})
	other := open(t, s.Path(), Options{})
	f.when("connect", func() {
		if err := barrier(t, other); err != nil {
			t.Error(err)
		}
	})
	f.set("committed", 1)
	if err := s.Write(t.Context(), insert(1)); err != nil || !hasRow(t, s, 1) {
		t.Errorf("Write returned %v, want nil and row 1 committed", err)
	}
}

func TestBrokenConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	breaks := func(_ context.Context, tx *Tx) error { return tx.conn.Close() }
	if err := s.Write(t.Context(), breaks); err == nil || errors.Is(err, ErrCommitUnknown) {
		t.Errorf("unit that closed its connection: got %v, want an error other than ErrCommitUnknown", err)
	}
	wantAnswers(t, writeGroup(t, s, insert(1), breaks, insert(2)), isNil, func(err error) bool { return err != nil }, isNil)
	if !hasRow(t, s, 1) || !hasRow(t, s, 2) {
		t.Error("the row of another unit in the group is missing")
	}
}

func TestStaleWriterRowsAreDeleted(t *testing.T) {
	t.Parallel()
	wall := time.Now()
	o := Options{Create: true, Clocks: Clocks{Wall: func() time.Time { return wall }}}
	path := newPath(t)
	s := open(t, path, o)
	if err := open(t, path, o).Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE meta SET commit_seq = commit_seq + 2000")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	count := func() int64 { return queryInt(t, s, "SELECT count(*) FROM writer") }
	wall = wall.Add(25 * time.Hour)
	other := open(t, path, o)
	if n := count(); n != 1 {
		t.Errorf("%d writers, want only the most recent earlier writer", n)
	}
	if err := barrier(t, s); err != nil { // the old writer is still alive
		t.Error(err)
	}
	if err := barrier(t, other); err != nil {
		t.Error(err)
	}
	if n := count(); n != 3 {
		t.Errorf("%d writers, want 3", n)
	}
}
