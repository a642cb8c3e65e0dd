package sqlite

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const slowFsync = 10 * time.Millisecond

// slowStore returns a store in a bubble whose commits take slowFsync, and their counter.
func slowStore(t *testing.T) (*Store, *atomic.Int64) {
	commits := new(atomic.Int64)
	s := newStore(t, Options{fault: func(point string) error {
		if point == "commit" {
			commits.Add(1)
			<-time.After(slowFsync)
		}
		return nil
	}})
	return s, commits
}

// writeRepeatedly makes a write after each pause.
func writeRepeatedly(t *testing.T, s *Store, writes int, pause time.Duration) {
	for range writes {
		<-time.After(pause)
		if err := s.Write(t.Context(), func(context.Context, *Tx) error { return nil }); err != nil {
			t.Error(err)
		}
	}
}

func TestCallersOfASlowDiskShareEachCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, commits := slowStore(t)
		before := commits.Load()

		const writes = 50
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() { writeRepeatedly(t, s, writes, time.Duration(i)*slowFsync/16) })
		}
		callers.Wait()

		if n := commits.Load() - before; n > writes+5 {
			t.Errorf("%d writes of each caller took %d commits", writes, n)
		}
	})
}

func TestSingleCallerNeverWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := slowStore(t)
		begin := time.Now()
		writeRepeatedly(t, s, 20, 0)

		if took := time.Since(begin); took != 20*slowFsync {
			t.Errorf("20 writes took %s", took)
		}
	})
}

func TestGatheringLetsOtherProcessesWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := slowStore(t)
		other := open(t, s.Path(), Options{BusyTimeout: 30 * waitPerGap})

		var callers sync.WaitGroup
		defer callers.Wait()
		for i := range 2 { // the first returns at once, so the lock is never free
			callers.Go(func() { writeRepeatedly(t, s, 700, time.Duration(i)*slowFsync/10) })
		}

		<-time.After(5*slowFsync + time.Nanosecond)
		if err := other.Write(t.Context(), insert(1)); err != nil {
			t.Error(err)
		}
	})
}
