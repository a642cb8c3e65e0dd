package executor

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

// slowLane limits the steps that may time out again, so that they leave a process for the others. The agents of an app
// share one, as they share their processes.
type slowLane struct {
	active int64 // guarded by Executor.mu

	// Steady time at which such a step last ended. The next one queues behind the runs that were due by then. With a
	// single process, those runs would otherwise wait for a timeout of every hanging run.
	freedUS atomic.Int64

	stalled window
	// oneRun is open while a run has recently timed out for the first time.
	oneRun window
	// spreading is open while several runs have recently timed out for the first time; see startNewest.
	spreading window
}

func (e *Executor) shareSlowLanes() {
	lanes := map[any]*slowLane{}
	for name, a := range e.agents {
		shared := trait.Of(a).SharedPool
		if shared == nil {
			continue
		}

		if lanes[shared] == nil {
			lanes[shared] = &slowLane{}
		}
		e.pools[name].slow = lanes[shared]
	}
}

// window is a period that ends at a given time. The zero value has ended.
type window struct{ end atomic.Pointer[time.Time] }

func (w *window) extend(d time.Duration) { w.end.Store(new(time.Now().Add(d))) }

func (w *window) isOpen() bool {
	end := w.end.Load()
	return end != nil && time.Now().Before(*end)
}

// noteTimeout records a timeout. If the cause lasts, another will follow within twice its duration. first says that the
// run had none before.
func (l *slowLane) noteTimeout(took time.Duration, first bool) {
	l.stalled.extend(2 * took)
	if !first {
		return
	}

	if l.oneRun.isOpen() {
		l.spreading.extend(2 * took)
	}
	l.oneRun.extend(2 * took)
}

// keepsSlotForNewest reports whether one slot belongs to startNewest.
func (p *pool) keepsSlotForNewest() bool { return p.slow.spreading.isOpen() && p.slots.Load() > 1 }

// admitsInStall reports whether a worker leaves the slots free that timeouts call for. The caller holds e.mu.
func (e *Executor) admitsInStall(w *worker) bool {
	p := w.pool
	if w.overtakes {
		return p.overtaking == 0
	}
	if p.keepsSlotForNewest() && p.active-p.overtaking+1 >= p.slots.Load() {
		return false
	}

	// One step that may time out is always admitted. Beside any further one, a slot and a worker must stay free.
	return !w.slow || p.slow.active == 0 || p.slow.active+1 < p.slots.Load() && e.spareWorkers(p) > 1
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

const newestQuery = `SELECT id
	FROM run
	WHERE agent = ? AND status IN ('ready', 'waiting') AND wake_us <= ?
	ORDER BY wake_us DESC, id DESC`

// startNewest gives one slot to the run that became due last, while one run after another starts to hang. Nothing limits
// those runs before their first timeouts, so a later run would wait for all of them. The other slots keep the order, so
// that no run starves.
func (e *Executor) startNewest(ctx, steps context.Context, name string, p *pool, wg *sync.WaitGroup) error {
	if !p.keepsSlotForNewest() || e.reserve.low() || e.isolation.active {
		return nil
	}

	return sqlite.EachRow(ctx, e.store, "find the newest due run of agent "+name, newestQuery,
		[]any{name, e.store.SteadyUS()}, func(rows *sql.Rows) error {
			var run int64
			if err := rows.Scan(&run); err != nil {
				return err
			}
			if e.timeouts.of(run) != nil {
				return nil
			}

			e.start(steps, &worker{run: run, pool: p, overtakes: true}, wg)
			return sqlite.SkipRest
		})
}

// Stalls describes the due runs that wait behind steps that time out, or for the isolated retries after a crash. It
// returns "" if there are none.
func (e *Executor) Stalls() string {
	var all []string
	if blocked := e.blockedByIsolation.Load(); blocked > 0 {
		all = append(all, fmt.Sprintf("crash isolation is retrying the interrupted steps; due runs waiting: %d", blocked))
	}
	for _, name := range slices.Sorted(maps.Keys(e.pools)) {
		if p := e.pools[name]; p.slow.stalled.isOpen() && p.waitingUS.Load() != 0 {
			waited := time.Duration(e.store.SteadyUS()-p.waitingUS.Load()) * time.Microsecond
			all = append(all, fmt.Sprintf("agent %s: steps are timing out, and a due run has waited %s for its turn",
				name, waited.Round(time.Second)))
		}
	}
	return strings.Join(all, "; ")
}
