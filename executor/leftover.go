package executor

import (
	"context"
	"time"

	"postrider/executor/query"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// The search for leftover inputs gets at most a hundredth of the time, however many inputs are pending.
const (
	minLeftoverPause    = time.Second
	leftoverPauseFactor = 100
)

// watchLeftovers logs the inputs that stay pending because their run has ended, until ctx ends. It searches after
// commits instead of in the step that ends a run, so it costs steps nothing and covers every way in which a run ends.
func (e *Executor) watchLeftovers(ctx context.Context) {
	var logged query.Leftovers
	searched := int64(-1) // the commit that the last successful search has seen

	poller := e.store.Poller(e.o.Poll)
	for delay := time.Duration(0); poller.Wait(ctx, nil, delay); delay = sqlite.Forever {
		commit, begin := sqlite.KnownCommit(e.store), time.Now()
		if commit == searched {
			continue
		}

		var left query.Leftovers
		found := e.runTask(ctx, "cannot search for the inputs of ended runs; will retry",
			func(ctx context.Context) (_ bool, err error) {
				left, err = query.ReadLeftovers(ctx, e.store, 1)
				return true, err
			})
		pause := max(minLeftoverPause, leftoverPauseFactor*time.Since(begin))

		if found {
			if hasNewLeftovers(left, logged) {
				e.logLeftovers(left)
				pause = max(pause, time.Minute)
			}
			logged, searched = left, commit
		}
		retry.Sleep(ctx, pause)
	}
}

// hasNewLeftovers reports whether a run has ended with pending inputs between two searches.
func hasNewLeftovers(now, before query.Leftovers) bool {
	return now.Inputs > before.Inputs || now.Inputs > 0 && now.Newest[0].EndedUS > before.Newest[0].EndedUS
}

func (e *Executor) logLeftovers(left query.Leftovers) {
	r := left.Newest[0]
	e.log.Warn("a run has ended with pending inputs; reopen or rewind the run to deliver them, or drop them",
		"tenant", r.Tenant, "run", r.Run, "agent", r.Agent, "inputs", r.Inputs, "all_runs", left.Runs,
		"all_inputs", left.Inputs)
}
