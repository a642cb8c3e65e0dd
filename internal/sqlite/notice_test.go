package sqlite

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarningsAreLoggedAfterTheCommitAndThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		onlyText := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == "component" {
				return slog.Attr{}
			}
			return a
		}
		path := newPath(t)
		s, err := Open(t.Context(), path, NodeSchema("n1", path), Options{Create: true,
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: onlyText}))})
		if err != nil {
			t.Fatal(err)
		}
		warn := func(message string, n int, result error) {
			if err := s.Write(t.Context(), func(_ context.Context, tx *Tx) error { tx.Warn(message, "n", n); return result }); !errors.Is(err, result) {
				t.Errorf("got %v, want %v", err, result)
			}
		}
		expect := func(after time.Duration, want string) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			s.writer.notices.mu.Lock()
			defer s.writer.notices.mu.Unlock()
			if log.String() != want {
				t.Errorf("log:\n%swant:\n%s", &log, want)
			}
			log.Reset()
		}
		warn("a", 0, errors.New("rolled back"))
		warn("a", 1, nil)
		warn("b", 1, nil)
		expect(0, "msg=a n=1 count=1\nmsg=b n=1 count=1\n")

		// A failing unit makes the other units of its group run twice.
		var group sync.WaitGroup
		release := make(chan struct{})
		group.Go(func() { _ = s.Write(t.Context(), func(context.Context, *Tx) error { <-release; return nil }) })
		for _, result := range []error{nil, errors.New("rolled back"), nil} {
			synctest.Wait()
			group.Go(func() { warn("a", 2, result) })
		}
		synctest.Wait()
		close(release)
		group.Wait()
		warn("a", 3, nil)
		expect(59*time.Second, "")
		expect(time.Second, "msg=a n=3 count=3\n")
		expect(time.Minute, "")

		warn("a", 4, nil)
		warn("a", 5, nil)
		expect(0, "msg=a n=4 count=1\n")
		if got := s.Warnings("a"); got != 6 {
			t.Errorf("%d warnings are counted, want 6", got)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		expect(0, "msg=a n=5 count=1\n")
	})
}
