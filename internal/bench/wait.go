package bench

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// patience is how long a measurement may stand still.
const patience = time.Minute

var errStill = fmt.Errorf("nothing went on for %s: %w", patience, context.DeadlineExceeded)

// Beside runs part for as long as work takes, and waits for both. A part that fails ends the work.
func Beside(ctx context.Context, part, work func(context.Context) error) error {
	ctx, end := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer end(nil)
	running.Go(func() { end(part(ctx)) })
	err := work(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// poll asks until it is over.
func poll(ctx context.Context, ask func() (over bool, err error)) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if over, err := ask(); over || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// countDown waits until nothing is left, as long as it becomes less.
func countDown(ctx context.Context, left func() (int64, error)) error {
	var last int64
	moved := time.Now()
	return poll(ctx, func() (bool, error) {
		n, err := left()
		if n != last {
			last, moved = n, time.Now()
		}
		if err == nil && time.Since(moved) > patience {
			err = errStill
		}
		return n <= 0, err
	})
}
