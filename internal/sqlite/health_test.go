package sqlite

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Health reports a hung commit after a delay, and recovers when the commit finishes.
func TestHealthNoticesACommitThatHangs(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	start := time.Now() // the clock advances only when the test moves it
	s := open(t, newPath(t), Options{Create: true, Clocks: Clocks{Wall: func() time.Time { return start.Add(time.Duration(ahead.Load())) }}})
	healthy := func() error { t.Helper(); return s.Health(t.Context()) }
	if err := healthy(); err != nil {
		t.Fatal(err)
	}
	taken, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	end := func() { once.Do(func() { close(release) }) }
	defer end()
	done := make(chan error, 1)
	go func() {
		done <- s.Write(t.Context(), func(context.Context, *Tx) error { close(taken); <-release; return nil })
	}()
	<-taken
	if err := healthy(); err != nil {
		t.Errorf("a commit that has just begun: %v", err)
	}
	ahead.Store(int64(stuckAfter + time.Second))
	if err := healthy(); err == nil || !strings.Contains(err.Error(), "has been in flight for 11s") {
		t.Errorf("a commit that hangs: %v", err)
	}
	end()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	ahead.Add(int64(time.Hour)) // elapsed time no longer matters once the writer has cleared its group
	waitHealthy(t, s)
}

// waitHealthy waits for Health to succeed. A write returns slightly before the writer clears its group.
func waitHealthy(t *testing.T, s *Store) {
	t.Helper()
	eventually(t, "the store is healthy", func() bool { return s.Health(t.Context()) == nil })
}

func TestHealthNoticesThatTheFileIsGone(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := open(t, path, Options{Create: true})
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	if err := s.Health(t.Context()); !errors.Is(err, ErrGone) {
		t.Errorf("got %v, want ErrGone", err)
	}
}

func TestHealthOfReadOnlyStoreChecksReads(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	if err := open(t, path, Options{Create: true}).Health(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := open(t, path, Options{ReadOnly: true})
	if err := s.Health(t.Context()); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Health(ctx); err == nil {
		t.Error("Health succeeded with a cancelled context")
	}
}

// A full disk makes the store unhealthy until a commit succeeds or failureWindow passes. A unit's own error does not.
func TestHealthNoticesThatNothingCanBeCommitted(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	start := time.Now() // the clock advances only when the test moves it
	s := open(t, newPath(t), Options{Create: true, Clocks: Clocks{Wall: func() time.Time { return start.Add(time.Duration(ahead.Load())) }}})
	if err := s.Write(t.Context(), func(context.Context, *Tx) error { return errUnit }); !errors.Is(err, errUnit) {
		t.Fatal(err)
	}
	if err := s.Health(t.Context()); err != nil {
		t.Errorf("after a unit's own error: got %v, want nil", err)
	}
	limitPages(t, s, 0)
	full := func() { // the blob is too large for any free space in existing pages
		t.Helper()
		if err := s.Write(t.Context(), insertBlob(1, 100_000)); !isFull(err) {
			t.Fatal(err)
		}
	}
	full()
	if err := s.Health(t.Context()); !isFull(err) || !strings.HasPrefix(err.Error(), "the last commit to test.db failed: ") {
		t.Errorf("a full disk: %v", err)
	}
	ahead.Add(int64(failureWindow))
	waitHealthy(t, s) // no commit has failed within failureWindow
	full()
	errs := writeGroup(t, s, insertBlob(2, 100_000), insertBlob(3, 100_000))
	if !isFull(errs[0]) || !isFull(errs[1]) {
		t.Fatal(errs)
	}
	if err := s.Health(t.Context()); !isFull(err) {
		t.Errorf("a group on a full disk: %v", err)
	}
	if err := s.Write(t.Context(), insert(4)); err != nil {
		t.Fatal(err)
	}
	waitHealthy(t, s) // the small write succeeded
}
