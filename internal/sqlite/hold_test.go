package sqlite

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// writeHeld inserts a row under a Hold, and returns once the writer waits. written receives the result of the write.
func writeHeld(t *testing.T, s *Store, row int64) (h *Hold, written chan error) {
	written = make(chan error, 1)
	holds := make(chan *Hold, 3)
	go func() {
		written <- s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
			holds <- tx.Hold()
			return insert(row)(ctx, tx)
		})
	}()
	synctest.Wait()
	return <-holds, written
}

func TestLateSuccessorEndsNoHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const fsync = SuccessorTimeout / 2
		s := newStore(t, Options{})
		late, written := writeHeld(t, s, 1)
		if err := <-written; err != nil {
			t.Fatal(err)
		}

		// It waits for the other chain, but no longer than a commit takes. Its later writes are no part of a chain.
		for i, want := range []time.Duration{fsync, 0} {
			_, written = writeHeld(t, s, int64(10+i))
			begin := time.Now()
			err := s.WriteAfter(t.Context(), late, func(context.Context, *Tx) error {
				s.writer.commitTook = fsync
				return nil
			})
			if err := errors.Join(err, <-written); err != nil || time.Since(begin) != want {
				t.Errorf("write %d: got %v after %s, want nil after %s", i+1, err, time.Since(begin), want)
			}
		}
	})
}

func TestHoldEnds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end   func(s *Store, h *Hold) error
		after time.Duration
	}{
		"with its successor": {end: func(s *Store, h *Hold) error { return s.WriteAfter(context.Background(), h, insert(2)) }},
		"with another write": {end: func(s *Store, _ *Hold) error { return s.Write(context.Background(), insert(2)) }},
		"with Settle":        {end: func(_ *Store, h *Hold) error { return h.Settle() }},
		"if nobody comes":    {end: func(*Store, *Hold) error { return nil }, after: SuccessorTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t, Options{})
				before, begin := commitSeq(t, s), time.Now()
				deferred := s.Defer(insert(9))
				h, written := writeHeld(t, s, 1)
				if len(written) > 0 || hasRow(t, s, 1) || h.Committed() {
					t.Fatal("a held write has returned or is visible")
				}

				if err := errors.Join(c.end(s, h), <-written); err != nil {
					t.Fatal(err)
				}
				if n, took := commitSeq(t, s)-before, time.Since(begin); n != 1 || took != c.after || !deferred.Finish() {
					t.Errorf("%d commits after %s, want one with the deferred unit after %s", n, took, c.after)
				}
				if err := s.WriteAfter(t.Context(), h, insert(3)); err != nil {
					t.Errorf("a late successor: %v", err)
				}
			})
		})
	}
}

func TestHoldIsLostWithItsTransaction(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fault        string
		lost, stored bool
	}{{"unit", true, true}, {"commit", true, false}, {"committed", false, true}} {
		t.Run(c.fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var armed atomic.Bool
				fault := func(point string) error {
					if point == c.fault && armed.Swap(false) {
						return errors.New("injected")
					}
					return nil
				}
				s := newStore(t, Options{fault: fault})
				h, written := writeHeld(t, s, 1)

				armed.Store(true)
				called := 0
				_ = s.Write(t.Context(), func(_ context.Context, tx *Tx) error {
					tx.AfterCommit(func() { called++ })
					return fault("unit")
				})
				if err := <-written; (err == nil) != c.stored || hasRow(t, s, 1) != c.stored || (called == 1) != c.stored {
					t.Errorf("the held write returned %v, and AfterCommit ran %d times", err, called)
				}

				err := s.WriteAfter(t.Context(), h, insert(2))
				if stored := hasRow(t, s, 2); stored == c.lost {
					t.Errorf("the successor's row is stored: %t", stored)
				}
				if errors.Is(err, ErrLost) != c.lost || errors.Is(h.Settle(), ErrLost) != c.lost || h.Committed() == c.lost {
					t.Errorf("the successor got %v, and Settle %v", err, h.Settle())
				}

				for i, want := range []bool{!c.lost, true} {
					next, written := writeHeld(t, s, int64(3+i))
					if <-written; (next != nil) != want {
						t.Errorf("after %d pauses, Hold returned %v", i, next)
					}
					<-time.After(rollbackPause)
				}
			})
		})
	}
}

func TestHeldTransactionsLetOtherProcessesWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, Options{})
		other := open(t, s.Path(), Options{BusyTimeout: 2 * waitPerGap})

		result := make(chan error, 1)
		time.AfterFunc(time.Nanosecond, func() { result <- other.Write(t.Context(), insert(1)) })
		for len(result) == 0 {
			if err := s.Write(t.Context(), func(_ context.Context, tx *Tx) error { tx.Hold(); return nil }); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
