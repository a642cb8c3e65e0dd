package sqlite

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBulkWritesYieldAndAreNotStarved(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		name               string
		write              func(*Store, context.Context, Unit) error
		quiet, takes, want time.Duration
	}{
		{"yields to an occasional write", (*Store).Write, time.Second, 2 * ms, 2*ms + writeGap},
		{"yields briefly to a hung write", (*Store).Write, time.Second, time.Minute, maxPriority},
		{"yields no longer than the idle period", (*Store).Write, 6 * ms, time.Minute, 6 * ms},
		{"does not yield to back-to-back writes", (*Store).Write, ms, 2 * ms, 0},
		{"does not yield to a bulk write", (*Store).WriteBulk, time.Second, 2 * ms, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := newPath(t)
				s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				taking := func(d time.Duration) Unit {
					return func(context.Context, *Tx) error { <-time.After(d); return nil }
				}
				if err := s.Write(t.Context(), taking(time.Second)); err != nil {
					t.Fatal(err)
				}
				<-time.After(c.quiet)
				var writer sync.WaitGroup
				writer.Go(func() { err = c.write(s, t.Context(), taking(c.takes)) })
				synctest.Wait()
				begin := time.Now()
				s.GiveWay()
				got := time.Since(begin)
				if writer.Wait(); got != c.want || err != nil {
					t.Errorf("yielded for %s, want %s; write error: %v", got, c.want, err)
				}
			})
		})
	}
}

func TestWritesThatNeverPauseGetNoNewPriority(t *testing.T) {
	t.Parallel()
	for _, overlapping := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var w writePriority
			for begin := time.Now(); time.Since(begin) < 3*maxPriority; <-time.After(writeGap / 2) {
				if w.enter(); !overlapping {
					w.leave()
				}
				if taken := w.remaining() > 0; taken != (time.Since(begin) < maxPriority) {
					t.Fatalf("overlapping %t, after %s: writes have priority: got %t, want the opposite", overlapping, time.Since(begin), taken)
				}
			}
		})
	}
}
