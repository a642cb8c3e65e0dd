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
		{"to a write now and then", (*Store).Write, time.Second, 2 * ms, 2*ms + writeGap},
		{"not for long to one that hangs", (*Store).Write, time.Second, time.Minute, maxPriority},
		{"no longer than it was quiet", (*Store).Write, 6 * ms, time.Minute, 6 * ms},
		{"not to one after the other", (*Store).Write, ms, 2 * ms, 0},
		{"not to itself", (*Store).WriteBulk, time.Second, 2 * ms, 0},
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
					t.Errorf("gave way for %s, want %s; the write: %v", got, c.want, err)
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
					t.Fatalf("overlapping %t, after %s: taken is %t", overlapping, time.Since(begin), taken)
				}
			}
		})
	}
}
