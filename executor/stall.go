package executor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// slowLane limits the steps that may time out again, so that they leave a process for the others. The agents of an app
// share one, as they share their processes.
type slowLane struct {
	active int64 // guarded by Executor.mu

	// Steady time at which such a step last ended. The next one queues behind the runs that were due by then. With a
	// single process, those runs would otherwise wait for a timeout of every hanging run.
	freedUS atomic.Int64

	stalledUntil atomic.Pointer[time.Time] // a further timeout is expected by then; nil: there has been none
}

// sharing is an agent whose processes also serve the other agents that return the same value.
type sharing interface{ SharedPool() any }

func (e *Executor) shareSlowLanes() {
	lanes := map[any]*slowLane{}
	for name, a := range e.agents {
		if s, ok := a.(sharing); ok {
			if lanes[s.SharedPool()] == nil {
				lanes[s.SharedPool()] = &slowLane{}
			}
			e.pools[name].slow = lanes[s.SharedPool()]
		}
	}
}

func (l *slowLane) noteTimeout(took time.Duration) {
	l.stalledUntil.Store(new(time.Now().Add(2 * took)))
}

func (l *slowLane) stalled() bool {
	until := l.stalledUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// admitsSlowStep reports whether a slot and a worker stay free beside one more step that may time out. One such step
// is always admitted. The caller holds e.mu.
func (e *Executor) admitsSlowStep(p *pool) bool {
	return p.slow.active == 0 || p.slow.active+1 < p.slots.Load() && e.spareWorkers(p) > 1
}

// dueRun is a run that the scheduler has found.
type dueRun struct{ id, wakeUS int64 }

// startSlow starts the first of the runs whose next step may time out, and returns those that must wait.
func (e *Executor) startSlow(steps context.Context, runs []dueRun, p *pool, wg *sync.WaitGroup) []dueRun {
	for len(runs) > 0 && e.start(steps, &worker{run: runs[0].id, pool: p, slow: true}, wg) {
		runs = runs[1:]
	}
	return runs
}

// Stalls describes the agents whose due runs wait behind steps that time out. It returns "" if there are none.
func (e *Executor) Stalls() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(e.pools)) {
		if p := e.pools[name]; p.slow.stalled() && p.waitingUS.Load() != 0 {
			waited := time.Duration(e.store.SteadyUS()-p.waitingUS.Load()) * time.Microsecond
			all = append(all, fmt.Sprintf("agent %s: steps are timing out, and a due run has waited %s for its turn",
				name, waited.Round(time.Second)))
		}
	}
	return strings.Join(all, "; ")
}
