package sqlite

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// limitPages limits further growth of the file to the given number of pages.
func limitPages(t *testing.T, s *Store, pages int64) {
	t.Helper()
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		var n int64
		if err := tx.Get(ctx, "PRAGMA page_count", nil, &n); err != nil {
			return err
		}
		return tx.Get(ctx, fmt.Sprintf("PRAGMA max_page_count = %d", n+pages), nil, &n)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestFailingUnitNeverFailsItsNeighbours(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	before := commitSeq(t, s)
	errs := writeGroup(t, s,
		insert(1),
		insert(1), // constraint
		func(ctx context.Context, tx *Tx) error { return errors.Join(insert(2)(ctx, tx), errUnit) },
		func(ctx context.Context, tx *Tx) error { _ = insert(3)(ctx, tx); panic("a bug") },
		func(ctx context.Context, tx *Tx) error {
			_, _, err := tx.Exec(ctx, "INSERT INTO nowhere VALUES (1)")
			return err
		},
		insert(4),
	)
	wantAnswers(t, errs, isNil, IsConstraint, is(errUnit),
		func(err error) bool { return err != nil && strings.Contains(err.Error(), "panic in a write: a bug") },
		func(err error) bool { return err != nil }, isNil)
	for id, want := range map[int64]bool{1: true, 2: false, 3: false, 4: true} {
		if hasRow(t, s, id) != want {
			t.Errorf("row %d exists: got %v, want the opposite", id, !want)
		}
	}
	if n := commitSeq(t, s) - before; n != 2 { // writeGroup's blocking transaction, and the group
		t.Errorf("%d commits, want 2", n)
	}
	// A unit that runs alone has no savepoint.
	wantAnswers(t, []error{
		s.Write(t.Context(), insert(1)),
		s.Write(t.Context(), func(ctx context.Context, tx *Tx) error { _ = insert(5)(ctx, tx); panic("a bug") }),
		s.Write(t.Context(), insert(6)),
	}, IsConstraint, func(err error) bool { return err != nil }, isNil)
	if hasRow(t, s, 5) || !hasRow(t, s, 6) {
		t.Error("a unit that ran alone was not atomic")
	}
}

func TestFullDiskInOneUnitSparesTheOthers(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	limitPages(t, s, 3)
	before := commitSeq(t, s)
	errs := writeGroup(t, s, insert(1), insertBlob(2, 100_000), insert(3),
		func(ctx context.Context, tx *Tx) error { // ignores the error and continues
			_ = insertBlob(4, 100_000)(ctx, tx)
			_ = insert(5)(ctx, tx)
			return nil
		}, insert(6))
	wantAnswers(t, errs, isNil, isFull, isNil, isFull, isNil)
	for id, want := range map[int64]bool{1: true, 2: false, 3: true, 4: false, 5: false, 6: true} {
		if hasRow(t, s, id) != want {
			t.Errorf("row %d exists: got %v, want the opposite", id, !want)
		}
	}
	if n := commitSeq(t, s) - before; n != 4 { // the blocking transaction, and three units separately
		t.Errorf("%d commits, want 4", n)
	}
	if err := s.Write(t.Context(), insert(7)); err != nil {
		t.Errorf("next write: %v", err)
	}
}

// The first unit's row makes the second a duplicate and leaves no space for the third, which aborts the transaction. On the
// retry the first unit fails, so the other two must succeed.
func TestUnitsOfALostTransactionAreRetried(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	limitPages(t, s, 6)
	runs := 0
	errs := writeGroup(t, s,
		func(ctx context.Context, tx *Tx) error {
			if runs++; runs > 1 {
				return errUnit
			}
			return insertBlob(1, 16_000)(ctx, tx)
		},
		insert(1),
		insertBlob(3, 16_000))
	wantAnswers(t, errs, is(errUnit), isNil, isNil)
	if !hasRow(t, s, 1) || !hasRow(t, s, 3) || runs != 2 {
		t.Errorf("rows 1 and 3 exist: %v, %v, want both; the first unit ran %d times, want 2", hasRow(t, s, 1), hasRow(t, s, 3), runs)
	}
}

// If one unit aborts the transaction for any reason, the other units are rerun.
func TestTransactionLostInOneUnitSparesTheOthers(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	lose := func(ctx context.Context, tx *Tx) error {
		_, _, _ = tx.Exec(ctx, "INSERT OR ROLLBACK INTO row (id) VALUES (1)") // the row exists; the unit ignores the error
		return nil
	}
	errs := writeGroup(t, s, insert(1), lose, insert(2),
		func(ctx context.Context, tx *Tx) error { return errors.Join(lose(ctx, tx), errUnit) }, insert(3))
	wantAnswers(t, errs, isNil, func(err error) bool { return err != nil }, isNil, is(errUnit), isNil)
	if n := queryInt(t, s, "SELECT count(*) FROM row"); n != 3 {
		t.Errorf("%d rows, want 3", n)
	}
}

func TestCommitRefusedForOneUnitSparesTheOthers(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	errs := writeGroup(t, s, insert(1), func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO child (row) VALUES (999)") // checked by COMMIT
		return err
	}, insert(2))
	wantAnswers(t, errs, isNil, IsConstraint, isNil)
	if !hasRow(t, s, 1) || !hasRow(t, s, 2) {
		t.Error("the row of another unit in the group is missing")
	}
}

func TestFailedBeginChangesNothing(t *testing.T) {
	t.Parallel()
	f := newFaults()
	s := newStore(t, Options{fault: f.at})
	before := commitSeq(t, s)
	f.set("begin", 1)
	if err := s.Write(t.Context(), insert(1)); err == nil {
		t.Error("no error")
	}
	if err := s.Write(t.Context(), insert(2)); err != nil {
		t.Error(err)
	}
	if hasRow(t, s, 1) || !hasRow(t, s, 2) || commitSeq(t, s) != before+1 {
		t.Error("the failed transaction changed the database, or the next one was not committed")
	}
}

func TestGoexitInAUnitClosesTheStore(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	err = s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		_ = insert(1)(ctx, tx)
		runtime.Goexit() // as t.FailNow does
		return nil
	})
	if !errors.Is(err, ErrClosed) {
		t.Errorf("Write returned %v, want ErrClosed", err)
	}
	if err := s.Write(t.Context(), insert(2)); !errors.Is(err, ErrClosed) {
		t.Errorf("the next Write returned %v, want ErrClosed", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if s = open(t, path, Options{}); hasRow(t, s, 1) {
		t.Error("row 1 was committed")
	}
}

func TestBusyWriterFailsWithoutAChange(t *testing.T) {
	path := newPath(t)
	f := newFaults()
	s := open(t, path, Options{Create: true, BusyTimeout: 30 * time.Millisecond, fault: f.at})
	lines, cmd, resume := startProgram(t, "hold", path)
	wantLine(t, lines, "holding")
	before := commitSeq(t, s)
	if err := s.Write(t.Context(), insert(1)); !errors.Is(err, ErrBusy) {
		t.Errorf("Write returned %v, want ErrBusy", err)
	}
	if _, err := Open(t.Context(), path, rowsSchema, Options{BusyTimeout: time.Millisecond}); !errors.Is(err, ErrBusy) {
		t.Errorf("Open: %v", err)
	}
	if hasRow(t, s, 1) || commitSeq(t, s) != before {
		t.Error("the failed write changed the database")
	}
	// Close does not wait for the other process.
	patient, err := Open(t.Context(), path, rowsSchema, Options{BusyTimeout: time.Hour, ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := patient.Write(t.Context(), insert(1)); err == nil {
		t.Error("Write succeeded on a read-only store")
	}
	if err := patient.Close(); err != nil {
		t.Error(err)
	}
	s.writer.o.BusyTimeout = time.Hour
	begun := f.hit("begin")
	waiting := make(chan error, 1)
	go func() { waiting <- s.Write(context.Background(), insert(1)) }()
	eventually(t, "the unit is in flight", func() bool { return f.hit("begin") > begun })
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := <-waiting; !errors.Is(err, ErrClosed) {
		t.Errorf("Write returned %v, want ErrClosed", err)
	}
	resume()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if s = open(t, path, Options{}); hasRow(t, s, 1) {
		t.Error("row 1 was committed")
	}
}

func TestBusyWriterWaitsForTheBusyTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 30 * time.Millisecond
		s := newStore(t, Options{BusyTimeout: timeout})
		other := open(t, s.Path(), Options{})
		start := time.Now()
		err := other.Write(t.Context(), func(ctx context.Context, _ *Tx) error { return s.Write(ctx, insert(1)) })
		if took := time.Since(start); !errors.Is(err, ErrBusy) || took < timeout || took > timeout+2*time.Millisecond {
			t.Errorf("after %v: %v", took, err)
		}
	})
}
