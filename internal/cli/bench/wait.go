package bench

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// stallTimeout is how long a measurement may go without progress before it fails.
const stallTimeout = time.Minute

var errStalled = fmt.Errorf("no progress for %s: %w", stallTimeout, context.DeadlineExceeded)

// RunWithBackground runs background for as long as work takes, and waits for both. If background returns, work is canceled.
func RunWithBackground(ctx context.Context, background, work func(context.Context) error) error {
	ctx, end := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer end(nil)
	running.Go(func() { end(background(ctx)) })
	err := work(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// poll calls check until check reports done or returns an error, or until ctx is canceled.
func poll(ctx context.Context, check func() (done bool, err error)) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// waitForZero polls until left returns zero or less. It fails if the value does not change for stallTimeout.
func waitForZero(ctx context.Context, left func() (int64, error)) error {
	var last int64
	lastProgress := time.Now()
	return poll(ctx, func() (bool, error) {
		n, err := left()
		if n != last {
			last, lastProgress = n, time.Now()
		}
		if err == nil && time.Since(lastProgress) > stallTimeout {
			err = errStalled
		}
		return n <= 0, err
	})
}
