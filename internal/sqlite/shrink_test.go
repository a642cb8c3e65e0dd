package sqlite

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

func mustWrite(t testing.TB, s *Store, unit Unit) {
	t.Helper()
	if err := s.Write(t.Context(), unit); err != nil {
		t.Fatal(err)
	}
}

func statement(query string, args ...any) Unit {
	return func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, query, args...)
		return err
	}
}

// shrinkFully returns the size of the main file once Shrink has nothing left to do.
func shrinkFully(t testing.TB, s *Store, maxBytes int64) int64 {
	t.Helper()
	for more := true; more; {
		var err error
		if more, err = s.Shrink(t.Context(), maxBytes); err != nil {
			t.Fatal(err)
		}
	}

	file, err := os.Stat(s.Path())
	if err != nil {
		t.Fatal(err)
	}
	return file.Size()
}

func TestShrinkKeepsFreePagesOnlyWithinTheLimit(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	mustWrite(t, s, insertBlob(1, 8<<20))
	mustWrite(t, s, insertBlob(2, 512<<10))
	mustWrite(t, s, statement("DELETE FROM row WHERE id = 1"))

	for _, c := range []struct{ limit, least, most int64 }{
		{math.MaxInt64, 4 << 20, 5 << 20},
		{2 << 20, 2<<20 - 16<<10, 2 << 20},
		{0, 512 << 10, 600 << 10},
	} {
		if size := shrinkFully(t, s, c.limit); size < c.least || size > c.most {
			t.Errorf("limit %d: the file has %d bytes, want %d to %d", c.limit, size, c.least, c.most)
		}
	}
}

func TestLimitWALShrinksAndBoundsTheFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, Options{})
		mustWrite(t, s, insertBlob(0, 1<<20))
		if got := s.LimitWAL(1 << 30); got != MaxWALLimit {
			t.Errorf("the limit rose to %d", got)
		}

		limit := s.LimitWAL(250_000)
		synctest.Wait()
		for i := range int64(50) {
			if size := walSize(t, s); size > limit {
				t.Fatalf("the WAL has %d bytes after %d commits", size, i)
			}
			mustWrite(t, s, insertBlob(i+1, 16<<10))
		}
	})
}

// BenchmarkShrink deletes and releases the oldest nine tenths of a file with a node's page size, 4 MiB at a time.
func BenchmarkShrink(b *testing.B) {
	for _, mib := range []int64{64, 1024} {
		b.Run(fmt.Sprint(mib, "MiB"), func(b *testing.B) {
			schema := rowsSchema
			schema.AppID = nodeAppID
			s, err := Open(b.Context(), filepath.Join(b.TempDir(), "test.db"), schema, Options{Create: true})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()

			b.SetBytes(mib << 20 * 9 / 10)
			for b.Loop() {
				b.StopTimer()
				mustWrite(b, s, statement("DELETE FROM row"))
				for i := range mib {
					mustWrite(b, s, insertBlob(i, 1<<20))
				}
				b.StartTimer()

				for i := int64(4); i <= mib*9/10; i += 4 {
					mustWrite(b, s, statement("DELETE FROM row WHERE id < ?", i))
					shrinkFully(b, s, 0)
				}
			}
		})
	}
}
