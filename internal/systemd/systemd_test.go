package systemd

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

func TestKeepAlivesFollowProgress(t *testing.T) {
	t.Setenv("WATCHDOG_USEC", "120000000")
	t.Setenv("WATCHDOG_PID", "")
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var sent []string
		stall := errors.New("not started")
		n := &Notifier{log: slog.New(slog.DiscardHandler), send: func(state string) error {
			mu.Lock()
			defer mu.Unlock()
			sent = append(sent, state)
			return nil
		}}
		progress := func() error { mu.Lock(); defer mu.Unlock(); return stall }
		// during returns the notifications of the next two minutes, in which progress returns err.
		during := func(err error) []string {
			mu.Lock()
			stall, sent = err, nil
			mu.Unlock()
			<-time.After(2 * time.Minute)
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(sent)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { n.Run(ctx, progress, func(context.Context) string { return "degraded" }) })

		if got := during(errors.New("not started")); len(got) > 0 {
			t.Errorf("before the start: %q", got)
		}
		if got := during(nil); !slices.Equal(got[:3], []string{"READY=1", "WATCHDOG=1", "STATUS=degraded"}) {
			t.Errorf("after the start: %q", got)
		}
		if got := slices.Compact(during(errors.New("a loop hangs"))); !slices.Equal(got, []string{"STATUS=stalled: a loop hangs"}) {
			t.Errorf("during a stall: %q", got)
		}
		if got := strings.Join(during(nil), " "); strings.Count(got, "WATCHDOG=1") < 4 || strings.Contains(got, "READY") {
			t.Errorf("after a stall: %s", got)
		}
		cancel()
		running.Wait()
		if last := sent[len(sent)-1]; last != "STOPPING=1\nSTATUS=" {
			t.Errorf("the last notification is %q", last)
		}
	})
}

// The status quotes errors, which may contain text from a broker or an agent.
func TestStatusIsOneShortLine(t *testing.T) {
	var sent string
	n := &Notifier{send: func(state string) error { sent = state; return nil }}
	n.Status("refused\nMAINPID=1\r\n" + strings.Repeat("€", 5000))
	if !strings.HasPrefix(sent, "STATUS=refused MAINPID=1 €") || len(sent) > 600 || !utf8.ValidString(sent) {
		t.Errorf("sent %q", sent)
	}
}
