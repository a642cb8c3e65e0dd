package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/subprocess"
)

// untilSignal runs a command that needs a graceful shutdown. The first SIGINT, SIGTERM or SIGHUP cancels its context; a second
// signal, or shutdownTimeout, exits the process. Other commands die at the first signal. That is safe, because each of their
// transactions leaves the database consistent.
func untilSignal[T any](ctx context.Context, a *app, command func(context.Context, T) error, options T) error {
	if a.intercept != nil {
		return a.intercept(options)
	}
	// The handler stays installed until the process exits, so that a late duplicate signal cannot change the exit code.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // respect nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := func() {
		// Ctrl-C also ends a program that reads the log, such as tee. The next log line must not kill the process.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		cancel()
	}

	var watcher sync.WaitGroup
	finished, orphaned := make(chan struct{}), make(chan struct{})
	watcher.Go(func() { watchNPX(orphaned, finished) })
	watcher.Go(func() {
		if a.watchSignals(signals, stop, orphaned, finished, a.shutdownTimeout) {
			os.Exit(cmdkit.ExitFailure) //nolint:forbidigo // the command is stuck, so it cannot return an exit code
		}
	})
	err := command(ctx, options)
	close(finished)
	watcher.Wait()
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // stopped during startup
	}
	return err
}

// timeAfterCalls is how long a node may take to stop once its calls have ended.
const timeAfterCalls = 6 * time.Second

// shutdownTimeout returns the time that the command has to stop. A node also gets the time for its calls, and a
// program for its Serve.
func (a *app) shutdownTimeout() time.Duration {
	var calls time.Duration
	if n := a.running.Load(); n != nil {
		calls = n.StopTimeout()
	}

	limit := max(cmdkit.ShutdownTimeout, calls+timeAfterCalls, calls) // the sums may overflow
	if a.hasServe() {
		return max(limit, limit+serveGrace+serveLinger)
	}
	return limit
}

// watchNPX closes orphaned if npx has started this process, and its parent ends. npx passes SIGTERM only to the shell that
// it has put in between, which dies without passing it on.
func watchNPX(orphaned chan<- struct{}, finished <-chan struct{}) {
	if os.Getenv("npm_lifecycle_event") != "npx" || strings.Trim(os.Getenv("npm_lifecycle_script"), `"'`) != "postrider" {
		return
	}

	for parent := os.Getppid(); os.Getppid() == parent; {
		select {
		case <-finished:
			return
		case <-time.After(200 * time.Millisecond):
		}
	}
	close(orphaned)
}

// watchSignals calls cancel at the first signal, or when orphaned is closed. It reports whether the process must exit before
// the command has finished.
// Restoring the default action for the second signal would not work, because a shell starts background jobs with SIGINT ignored.
func (a *app) watchSignals(
	signals <-chan os.Signal, cancel func(), orphaned, finished <-chan struct{}, timeAllowed func() time.Duration,
) (exit bool) {
	var first os.Signal
	select {
	case <-finished:
		return false
	case first = <-signals:
	case <-orphaned:
	}

	cancel()
	limit := timeAllowed()
	start, timeout := time.Now(), time.After(limit)
	for {
		select {
		case <-finished:
			return false
		case s := <-signals:
			// timeout(1) sends the same signal to its child and to the child's process group. That counts as one.
			if first != nil && s != first || time.Since(start) > 200*time.Millisecond {
				return true
			}
		case <-timeout:
			a.printError(fmt.Errorf("shutdown timed out after %s", limit), "")
			return true
		}
	}
}

// reapAsInit reaps orphans until stop is called, if this process is PID 1, as in a container. Doing that here instead of in
// a parent process leaves signals and the exit code as they are, and needs no memory.
func reapAsInit() (stop func()) {
	if os.Getpid() != 1 {
		return func() {}
	}

	exited := make(chan os.Signal, 1)
	signal.Notify(exited, syscall.SIGCHLD)
	return subprocess.ReapOrphans(exited)
}
