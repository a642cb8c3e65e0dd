package cli

import (
	"context"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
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
			go func() { exit <- (&app{Stderr: io.Discard}).watchSignals(signals, cancel, finished) }()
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
