package cli

import (
	"context"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestSecondSignal(t *testing.T) {
	for _, c := range []struct {
		second os.Signal // nil: none
		after  time.Duration
		exit   bool
	}{
		{syscall.SIGINT, time.Millisecond, false}, {syscall.SIGINT, time.Second, true},
		{syscall.SIGTERM, time.Millisecond, true}, {syscall.SIGTERM, time.Second, true},
		{nil, 10*time.Second - 1, false}, {nil, 10 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			signals, finished, exit := make(chan os.Signal), make(chan struct{}), make(chan bool)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			a := &app{Stderr: io.Discard}
			go func() { exit <- a.watchSignals(signals, cancel, nil, finished, a.shutdownTimeout) }()
			signals <- syscall.SIGINT
			<-ctx.Done()
			<-time.After(c.after)
			if c.second != nil {
				signals <- c.second
			}
			synctest.Wait()
			close(finished)
			if got := <-exit; got != c.exit {
				t.Errorf("SIGINT, then %v after %v: exit is %t", c.second, c.after, got)
			}
		})
	}
}

func TestShutdownTimeoutLeavesRoomForCalls(t *testing.T) {
	for stop, want := range map[time.Duration]time.Duration{
		time.Second: 10 * time.Second, time.Minute: 66 * time.Second, math.MaxInt64: math.MaxInt64,
	} {
		o := node.Options{Name: "n", Logger: slog.New(slog.DiscardHandler), Calls: node.Calls{StopTimeout: stop}}
		o.Agents = map[string]agent.Agent{"a": agent.Func(func(context.Context, agent.Step) (e agent.Effects, _ error) { return })}
		n, err := node.Open(t.Context(), filepath.Join(t.TempDir(), "n.db"), o)
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, n.Close()) })

		var a app
		a.running.Store(n)
		if got := a.shutdownTimeout(); got != want {
			t.Errorf("--stop-timeout %s: the process has %s, want %s", stop, got, want)
		}
	}
}
