package sqlite

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"testing/synctest"
)

func noReserve(float64) float64 { return 0 }

func nothing(context.Context, *Tx) error { return nil }

// transact runs a statement in a turn.
func transact(t *testing.T, s *Store, reserve Reserve, query string, args ...any) error {
	turn, err := Begin(t.Context(), s, reserve)
	if err != nil {
		return err
	}
	if _, err := turn.SQL.Exec(query, args...); err != nil {
		_ = turn.Rollback()
		return err
	}
	return turn.Commit(t.Context(), nothing)
}

func newAppStore(t *testing.T, o Options) *Store {
	s := newStore(t, o)
	mustWrite(t, s, statement("CREATE TABLE item (id INTEGER PRIMARY KEY, data)"))
	return s
}

func TestTurnsShareACommitEvenIfSomeRollBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newAppStore(t, Options{})
		before := commitSeq(t, s)

		first, err := Begin(t.Context(), s, noReserve)
		if err != nil {
			t.Fatal(err)
		}
		var clients sync.WaitGroup
		for i := range 32 {
			clients.Go(func() {
				err := transact(t, s, noReserve, "INSERT INTO item (id) VALUES (?)", i/2)
				if isRepeat := i%2 == 1; errors.Is(err, ErrConstraint) != isRepeat {
					t.Errorf("turn %d: %v", i, err)
				}
			})
			synctest.Wait()
		}
		if err := first.Rollback(); err != nil {
			t.Error(err)
		}
		clients.Wait()

		if rows, commits := queryInt(t, s, "SELECT count(*) FROM item"), commitSeq(t, s)-before; rows != 16 || commits != 1 {
			t.Errorf("%d rows in %d commits", rows, commits)
		}
	})
}

func TestEndlessStatementIsInterrupted(t *testing.T) {
	t.Parallel()
	const endless = "WITH RECURSIVE c (x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) "
	for name, query := range map[string]string{
		"after its first row": endless + "SELECT x FROM c WHERE x = 1",
		"write":               endless + "INSERT INTO item (data) SELECT max(x) FROM c",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newAppStore(t, Options{})
			turn, err := Begin(t.Context(), s, noReserve)
			if err != nil {
				t.Fatal(err)
			}

			_, _ = turn.SQL.Exec("INSERT INTO item (data) VALUES ('before')") // the commit reports an error
			if err := turn.SQL.QueryRow(query).Scan(new(int)); !errors.Is(err, ErrTooSlow) {
				t.Errorf("the statement returned %v", err)
			}
			if err := turn.Commit(t.Context(), nothing); !errors.Is(err, ErrTooSlow) {
				t.Errorf("the commit returned %v", err)
			}

			if err := s.Health(t.Context()); err != nil {
				t.Errorf("the store is unhealthy: %v", err)
			}
			mustWrite(t, s, insert(1))
			if rows := queryInt(t, s, "SELECT count(*) FROM item"); rows != 0 {
				t.Errorf("%d rows were committed", rows)
			}
		})
	}
}

func TestTurnMustNotGrowIntoTheReserve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const free = 10 << 20
		s := newAppStore(t, Options{Disk: func(string) (left, size float64, err error) { return free, 1 << 30, nil }})

		for _, c := range []struct {
			reserve float64
			query   string
			want    error
		}{
			{free - 1<<20, "INSERT INTO item VALUES (1, zeroblob(500000))", nil},
			{free - 1<<20, "INSERT INTO item VALUES (2, zeroblob(2000000))", ErrReserve},
			{2 * free, "INSERT INTO item VALUES (3, zeroblob(10000))", ErrReserve},
			{2 * free, "UPDATE item SET data = randomblob(500000)", nil},
			{0, "INSERT INTO item VALUES (6, zeroblob(9000000))", nil},
			{3 * free, "UPDATE item SET data = randomblob(length(data))", ErrReserve}, // a reader could keep it in the WAL
			{3 * free, "DELETE FROM item WHERE id = 6", nil},
			{3 * free, "DELETE FROM item", nil},
			{3 * free, "INSERT INTO item VALUES (4, zeroblob(10000))", ErrReserve}, // free pages belong to the reserve too
			{free, "INSERT INTO item VALUES (5, zeroblob(400000))", nil},
		} {
			if err := transact(t, s, func(float64) float64 { return c.reserve }, c.query); !errors.Is(err, c.want) {
				t.Errorf("%s: %v", c.query, err)
			}
		}
	})
}

func TestLargeTurnIsCheckedAlthoughTheRoomWasAmple(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newAppStore(t, Options{Disk: func(string) (left, size float64, err error) { return ampleRoom, 1 << 30, nil }})
		if err := transact(t, s, noReserve, "INSERT INTO item (data) VALUES (zeroblob(?))", ampleRoom); !errors.Is(err, ErrReserve) {
			t.Errorf("the turn returned %v", err)
		}
	})
}

func TestTurnCanDeleteAgainOnceAReaderHasReleasedTheWAL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newAppStore(t, Options{})
		limit := s.LimitWAL(0)
		remove := func() error {
			synctest.Sleep(truncateBackoff.Max)
			mustWrite(t, s, nothing)
			return transact(t, s, func(float64) float64 { return math.MaxFloat64 }, "DELETE FROM item")
		}

		reader, err := AppReader(s).Begin()
		if err == nil {
			err = reader.QueryRow("SELECT count(*) FROM item").Scan(new(int))
		}
		if err != nil {
			t.Fatal(err)
		}
		mustWrite(t, s, statement("INSERT INTO item (data) VALUES (zeroblob(?))", 2*limit))
		if err := remove(); !errors.Is(err, ErrReserve) {
			t.Errorf("beside the reader: %v", err)
		}

		if err := reader.Rollback(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if size := s.WAL(t.Context(), limit); size != 0 {
			t.Fatalf("the WAL has %d bytes", size)
		}
		if err := remove(); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}

func TestTurnIsCommittedOnceIfItsLastUnitIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newAppStore(t, Options{})
		turn, err := Begin(t.Context(), s, noReserve)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := turn.SQL.Exec("INSERT INTO item (data) VALUES (1)"); err != nil {
			t.Fatal(err)
		}

		failed := turn.Commit(t.Context(), func(context.Context, *Tx) error { return ErrDamaged })
		committed := turn.Commit(t.Context(), nothing)
		repeated := turn.Commit(t.Context(), nothing)

		rows := queryInt(t, s, "SELECT count(*) FROM item")
		if !errors.Is(failed, ErrDamaged) || committed != nil || repeated == nil || rows != 1 {
			t.Errorf("%d rows after %v, %v and %v", rows, failed, committed, repeated)
		}
	})
}
