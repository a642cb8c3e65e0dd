package executor

import (
	"context"
	"runtime/debug"
	"sync"
)

// workerGroup holds what the workers of one call of Run share.
type workerGroup struct {
	steps context.Context // ends a grace period after Run's context
	wg    *sync.WaitGroup
}

// start starts a new worker, unless its run has one. It returns false if there is no capacity, or if an outage
// blocks the agent's runs. It never blocks an isolated retry, because all other agents wait for that.
func (e *Executor) start(steps context.Context, w *worker, wg *sync.WaitGroup) bool {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.active[w.run] != nil {
		return true
	}

	p := w.pool
	w.isolated = e.isolation.active
	hasRoom := e.hasCapacity(p) && e.admitsInStall(w)
	admitted := hasRoom && (p.outage.admit(w) || w == e.isolation.retry)
	if !admitted {
		e.refused = true
		return false
	}

	e.addWorker(w, workerGroup{steps, wg})
	go e.runWorker(w, func() { e.work(w.ctx, w.run, w) })
	return true
}

func (e *Executor) isActive(run int64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.active[run] != nil
}

// isWorking reports whether w has started, and still has its run.
func (e *Executor) isWorking(w *worker) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.active[w.run] == w
}

// addWorker makes w active. The caller holds e.mu, and must later call runWorker or removeWorker.
func (e *Executor) addWorker(w *worker, g workerGroup) {
	w.ctx, w.cancel = context.WithCancelCause(g.steps)
	w.wg = g.wg
	w.wg.Add(1)
	e.active[w.run] = w
	w.pool.active++
	if w.slow {
		w.pool.slow.active++
	}
	if w.overtakes {
		w.pool.overtaking++
	}
}

// moveWorker gives w the ID of its new run. It returns false if another worker has that run.
func (e *Executor) moveWorker(w *worker, run int64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()

	if other := e.active[run]; other != nil {
		return other == w
	}
	delete(e.active, w.run)
	w.run = run
	e.active[run] = w
	return true
}

// runWorker calls work and then removes the worker. If work does not return normally, the run is released.
func (e *Executor) runWorker(w *worker, work func()) {
	returned := false
	defer func() { // also runs if an agent calls runtime.Goexit
		if p := recover(); p != nil {
			e.log.Error("step panicked", "run_id", w.run, "err", p, "stack", string(debug.Stack()))
		}
		if !returned {
			e.releaseRun(w.ctx, w.run)
		}
		e.collectSpeculation(w, nil)
		e.removeWorker(w)
	}()

	work()
	returned = true
}

func (e *Executor) removeWorker(w *worker) {
	defer w.wg.Done()
	w.cancel(nil)
	e.deactivate(w, false)
}

// deactivate frees w's run for another worker, unless that has happened. It wakes the scheduler, unless the run is idle
// or has ended, and no other waits for a worker.
func (e *Executor) deactivate(w *worker, idle bool) {
	w.pool.outage.leave(w)
	e.alone.CompareAndSwap(w, nil)

	e.mu.Lock()
	defer e.mu.Unlock()
	if e.active[w.run] != w {
		return
	}

	delete(e.active, w.run)
	w.pool.active--
	if w.slow {
		w.pool.slow.active--
		w.pool.slow.freedUS.Store(e.store.SteadyUS())
	}
	if w.overtakes {
		w.pool.overtaking--
	}
	if !idle || e.refused {
		e.refused = false
		e.wakeScheduler.Signal()
	}
}

// hasCapacity reports whether one more run fits into a pool.
func (e *Executor) hasCapacity(p *pool) bool { return p.active < p.capacity() && e.spareWorkers(p) > 0 }

// spareWorkers returns how many more workers a pool may have. One worker is reserved for each agent that has no run in
// flight. A pool that grows beyond its allowance must leave every other agent its guaranteed workers.
func (e *Executor) spareWorkers(p *pool) int {
	reserved := 0
	for _, other := range e.pools {
		switch {
		case other == p:
		case p.active >= p.allowance:
			reserved += int(max(other.guaranteed-other.active, 0))
		case other.active == 0:
			reserved++
		}
	}
	if e.o.Workers <= len(e.pools) {
		reserved = 0 // too few workers to reserve any
	}

	return e.o.Workers - len(e.active) - reserved
}
