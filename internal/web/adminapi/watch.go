package adminapi

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// All requests that wait for results share two queries, which run only after a commit. A scan of the new steps finds the
// runs that have ended, and costs the same for any number of requests. A sweep over the awaited runs finds all other
// changes, and is spaced by its own duration. One of the requests runs both, so no goroutine outlives them.
//
// A step that ends a run also signals the requests that already wait for it, so that they need not wait for a scan. If the
// run is done, the signal has its state, and they need no query at all.

const (
	scanPause = 10 * time.Millisecond

	// childPause is added to the pause between two reads for each child of an awaited run.
	childPause = 2 * time.Millisecond

	minSweepPause    = 25 * time.Millisecond
	maxSweepPause    = time.Second
	sweepPauseFactor = 50
)

type watcher struct {
	mu      sync.Mutex
	waiting map[*query.Family]context.CancelFunc
	joined  chan struct{}

	turn                chan struct{} // a mutex for the following fields, and for the Position of each family
	nextScan, nextSweep time.Time
}

func newWatcher() *watcher {
	return &watcher{
		waiting: map[*query.Family]context.CancelFunc{},
		joined:  make(chan struct{}, 1),
		turn:    make(chan struct{}, 1),
	}
}

// AwaitNewRun is AwaitChange before the first read. It saves that read for a run that has just begun, and returns nil at once
// for any other.
func (a *API) AwaitNewRun(ctx context.Context, q ops.ResultQuery) (done []byte) {
	var f query.Family
	var isNew bool
	if ctx.Err() == nil {
		_ = a.useDatabase(ctx, databaseTimeout, func(ctx context.Context) error { // the caller's read reports a problem
			f, isNew = query.ReadNewRun(ctx, a.store, q.Tenant, q.Agent, q.Run)
			return nil
		})
	}
	if !isNew {
		return nil
	}
	return a.AwaitChange(ctx, q, f)
}

// AwaitChange returns when ctx ends, or when the family may differ from what was read. If a step of this process has
// completed the run, it returns the ops.Result.JSON for q. Otherwise it returns nil, and the caller must read again.
func (a *API) AwaitChange(ctx context.Context, q ops.ResultQuery, f query.Family) (done []byte) {
	unchanged, wake := context.WithCancel(ctx)
	defer wake()

	var end sqlite.End
	stop := sqlite.Listen(a.store, f.Runs[0].Row, func(e sqlite.End) {
		end = e
		wake()
	})
	a.join(ctx, unchanged, wake, f)
	stop()

	if end.Failed || end.Checkpoint <= f.Latest { // the read has seen such a step, and another process may have undone it
		return nil
	}
	return q.Done(end.State)
}

// AwaitChangeUntil returns when the family may differ from what was read, or when until ends. That must be derived from ctx,
// and unlike ctx it interrupts no query.
func (a *API) AwaitChangeUntil(ctx, until context.Context, f query.Family) {
	unchanged, wake := context.WithCancel(until)
	defer wake()
	a.join(ctx, unchanged, wake, f)
}

// join takes part in the shared queries until unchanged ends. They call wake if the family may have changed.
func (a *API) join(ctx, unchanged context.Context, wake context.CancelFunc, f query.Family) {
	// Without a pause, the end of each child would cause a read of all others.
	retry.Sleep(unchanged, min(time.Duration(len(f.Runs)-1)*childPause, maxSweepPause))

	w := a.watcher
	w.mu.Lock()
	w.waiting[&f] = wake
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, &f)
	}()

	select {
	case w.joined <- struct{}{}:
	default:
	}

	select {
	case <-unchanged.Done():
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
		a.watch(ctx, unchanged)
	}
}

// watch runs the queries for all requests, until unchanged ends. That interrupts no query, because the driver would
// then close the connection.
func (a *API) watch(ctx, unchanged context.Context) {
	w := a.watcher
	for unchanged.Err() == nil && retry.Sleep(unchanged, time.Until(w.nextScan)) {
		committed, sweep := sqlite.NextCommit(a.store), !time.Now().Before(w.nextSweep)
		w.mu.Lock()
		waiting := maps.Clone(w.waiting)
		w.mu.Unlock()

		p := a.useDatabase(ctx, databaseTimeout, func(ctx context.Context) error {
			if sweep {
				if err := a.sweep(ctx, waiting); err != nil {
					return err
				}
			}
			return a.scan(ctx, waiting)
		})
		w.nextScan = time.Now().Add(scanPause)

		var due <-chan time.Time
		if !sweep || p != nil {
			due = time.After(max(time.Until(w.nextSweep), minSweepPause))
		}
		select {
		case <-unchanged.Done():
		case <-committed:
		case <-w.joined:
		case <-due:
		}
	}
}

func (a *API) scan(ctx context.Context, waiting map[*query.Family]context.CancelFunc) error {
	after := int64(math.MaxInt64)
	for f := range waiting {
		after = min(after, f.Position)
	}

	milestones, next, err := query.Milestones(ctx, a.store, after)
	if err != nil {
		return err
	}
	for f, wake := range waiting {
		if slices.ContainsFunc(f.Runs, func(r query.Awaited) bool { return milestones[r.Row] > f.Position }) {
			wake()
		}
		f.Position = next
	}
	return nil
}

func (a *API) sweep(ctx context.Context, waiting map[*query.Family]context.CancelFunc) error {
	start := time.Now()
	current := map[int64]query.Standing{}
	for f := range waiting {
		for i := range f.Runs {
			current[f.Runs[i].Row] = query.Standing{}
		}
	}

	standings, err := query.Standings(ctx, a.store, slices.Collect(maps.Keys(current)))
	if err != nil {
		return err
	}
	a.watcher.nextSweep = time.Now().Add(min(max(sweepPauseFactor*time.Since(start), minSweepPause), maxSweepPause))

	for _, s := range standings {
		current[s.Row] = s
	}
	for f, wake := range waiting {
		if slices.ContainsFunc(f.Runs, func(r query.Awaited) bool { return current[r.Row] != r.Standing }) {
			wake()
		}
	}
	return nil
}
