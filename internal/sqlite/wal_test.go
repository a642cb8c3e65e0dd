package sqlite

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/test/testsize"
)

// forceWALCheck wraps a unit so that truncateWAL checks the WAL after it, regardless of the check interval and backoff.
// Units run on the writer's goroutine, so they may set its fields.
func forceWALCheck(s *Store, unit Unit) Unit {
	return func(ctx context.Context, tx *Tx) error {
		s.writer.nextWALCheck = time.Time{}
		return unit(ctx, tx)
	}
}

func walSize(t *testing.T, s *Store) int64 {
	t.Helper()
	fi, err := os.Stat(s.Path() + "-wal")
	if err != nil {
		t.Fatal(err)
	}
	return fi.Size()
}

func TestWriterCheckpointsInAPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.Context(), newPath(t), rowsSchema, Options{Create: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		// sizeAfter writes until the WAL has reached walBytes, pauses, and returns the size of the main file.
		sizeAfter := func(walBytes int64, pause time.Duration) int64 {
			for walSize(t, s) < walBytes {
				err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
					_, _, err := tx.Exec(ctx, "CREATE TABLE IF NOT EXISTS filler (data BLOB); INSERT INTO filler VALUES (zeroblob(65536))")
					return err
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(pause)
			synctest.Wait()
			fi, err := os.Stat(s.Path())
			if err != nil {
				t.Fatal(err)
			}
			return fi.Size()
		}
		const pauseCheckpointBytes = DefaultWALLimit * 5 / 8
		empty := sizeAfter(0, time.Minute)
		if size := sizeAfter(pauseCheckpointBytes*7/8, time.Minute); size != empty {
			t.Errorf("a short WAL was checkpointed: the file grew from %d to %d bytes", empty, size)
		}
		if size := sizeAfter(pauseCheckpointBytes+128<<10, writeGap/2); size != empty {
			t.Errorf("the WAL was checkpointed without a pause: the file grew from %d to %d bytes", empty, size)
		}
		if size := sizeAfter(0, writeGap/2); size < pauseCheckpointBytes*3/4 {
			t.Errorf("the WAL was not checkpointed in a pause: the file has %d bytes", size)
		}
	})
}

// overlappingReaders always hold a snapshot: a new one opens before the oldest closes. They rotate only while they have
// the token.
type overlappingReaders struct {
	s     *Store
	token chan struct{} // contains the token while it is free
	held  []*sql.Rows
}

func (r *overlappingReaders) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.token:
		}
		err := r.rotate()
		r.token <- struct{}{}
		if err != nil {
			return err
		}
		<-time.After(200 * time.Microsecond) // duration of a read
	}
}

func (r *overlappingReaders) rotate() error {
	rows, err := r.s.Reader().Query("SELECT id FROM row ORDER BY id DESC LIMIT 500")
	if err != nil {
		return err
	}
	r.held = append(r.held, rows)
	if !rows.Next() {
		return fmt.Errorf("no row: %w", rows.Err())
	}
	if len(r.held) <= 3 {
		return nil
	}
	rows, r.held = r.held[0], r.held[1:]
	return rows.Close()
}

// At all times some reader holds a short-lived snapshot. The readers pause during each COMMIT, so SQLite's automatic
// checkpoint always meets older snapshots and never restarts the WAL. They rotate between commits. The test does not depend
// on timing: truncateWAL runs after every commit, and 80 consecutive attempts would have to fail for the WAL to exceed the
// bound.
func TestWALStaysBoundedWithActiveReaders(t *testing.T) {
	commits := int64(testsize.Full(250, 600))
	if testing.Short() {
		t.Skip("hundreds of commits of 64 KiB")
	}
	f := newFaults()
	s := newStore(t, Options{fault: f.at})
	if err := s.Write(t.Context(), insert(0)); err != nil {
		t.Fatal(err)
	}
	readers := &overlappingReaders{s: s, token: make(chan struct{}, 1)}
	for range 3 {
		if err := readers.rotate(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := readers.run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
		for _, rows := range readers.held {
			if err := rows.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	f.when("begin", func() { <-readers.token })
	f.when("committed", func() { readers.token <- struct{}{} })
	readers.token <- struct{}{}

	var size, largest int64
	emptied, before := 0, f.hit("checkpoint")
	for i := range commits {
		if err := s.Write(t.Context(), forceWALCheck(s, insertBlob(i+1, 64<<10))); err != nil {
			t.Fatal(err)
		}
		previous := size
		if size = walSize(t, s); size < previous {
			emptied++
		}
		largest = max(largest, size)
	}
	t.Logf("largest WAL %d KiB, truncated %d times in %d attempts", largest>>10, emptied, f.hit("checkpoint")-before)
	if largest > 2*DefaultWALLimit { // without truncateWAL, the WAL grows by 64 KiB per commit
		t.Errorf("the WAL grew to %d KiB", largest>>10)
	}
}

// While a long-running reader is active, each truncation attempt blocks writers for 50 ms, so attempts back off until one
// succeeds. Truncation runs after Write returns. The next unit therefore checks its result and sets whether another is due.
func TestWALTruncationBacksOffDuringALongRead(t *testing.T) {
	t.Parallel()
	f := newFaults()
	s := newStore(t, Options{fault: f.at})
	if err := s.Write(t.Context(), insert(0)); err != nil {
		t.Fatal(err)
	}
	long := &overlappingReaders{s: s}
	if err := long.rotate(); err != nil {
		t.Fatal(err)
	}
	before := f.hit("checkpoint")
	if err := s.Write(t.Context(), forceWALCheck(s, insertBlob(1, DefaultWALLimit))); err != nil {
		t.Fatal(err)
	}
	look := func(due bool, tries int, delay time.Duration) {
		t.Helper()
		err := s.Write(t.Context(), func(context.Context, *Tx) error {
			var got time.Duration
			if s.writer.truncateFailures > 0 {
				got = truncateBackoff.Limit(s.writer.truncateFailures - 1)
			}
			if n := f.hit("checkpoint") - before; n != tries || got != delay {
				t.Errorf("got %d attempts and a backoff of %v, want %d and %v", n, got, tries, delay)
			}
			s.writer.nextWALCheck = time.Now().Add(time.Hour)
			if due {
				s.writer.nextWALCheck = time.Time{}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for i, ms := range []int{100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000} {
		delay := time.Duration(ms) * time.Millisecond
		look(false, i+1, delay)
		look(true, i+1, delay)
	}
	look(false, 10, 10*time.Second)
	if err := long.held[0].Close(); err != nil {
		t.Fatal(err)
	}
	look(true, 10, 10*time.Second)
	look(false, 11, 0)
	if size := walSize(t, s); size > DefaultWALLimit {
		t.Errorf("the WAL has %d KiB", size>>10)
	}
}
