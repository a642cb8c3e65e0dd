package cli

import (
	"context"
	"io"
	"math"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/cli/config"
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
			limit := shutdownTimeout(config.Settings{Options: node.Defaults()})
			go func() { exit <- (&app{Stderr: io.Discard}).watchSignals(signals, cancel, nil, finished, limit) }()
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
		var f config.Settings
		f.Calls.StopTimeout = stop
		if got := shutdownTimeout(f); got != want {
			t.Errorf("--stop-timeout %s: the process has %s, want %s", stop, got, want)
		}
	}
}
