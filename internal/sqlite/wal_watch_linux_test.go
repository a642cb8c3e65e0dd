package sqlite

import (
	"context"
	"testing"
)

func TestWatchWALReportsEachRequestedWrite(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.WatchWAL(ctx) }()
	eventually(t, "the watch to start", func() bool { return s.changes.wal.nextWrite() != nil })
	closed := func(c <-chan struct{}) func() bool {
		return func() bool {
			select {
			case <-c:
				return true
			default:
				return false
			}
		}
	}
	if closed(s.changes.wal.nextWrite())() {
		t.Error("a write was reported before any was made")
	}
	for i, writer := range []*Store{s, open(t, s.Path(), Options{}), s} {
		written := s.changes.wal.nextWrite()
		if err := writer.Write(t.Context(), insert(int64(i))); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the write to be reported", closed(written))
	}
	written := s.changes.wal.nextWrite()
	stop()
	if err := <-done; err != nil || !closed(written)() || s.changes.wal.nextWrite() != nil {
		t.Errorf("WatchWAL returned %v; want nil, and that pollers no longer wait for it", err)
	}
}
