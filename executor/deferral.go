package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"postrider/agent"
	"postrider/executor/internal/runstate"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

// A step may defer the step without input that it requests, while its agent works in the background. The run takes inputs
// meanwhile. The database has only "continue", so whatever loses a deferral makes that step due: a crash, a restore or a
// rewind. A deferral also ends after Options.StepDeadline, so that a step finds an agent that hangs.

// revisable is the context of a deferral whose work may end before the commit. It then saves the step that would collect
// the result.
type revisable interface {
	// AwaitRevision waits briefly, and returns the state that replaces that of the step, or nil.
	AwaitRevision() json.RawMessage
}

type deferral struct {
	agent, tenant, name, branch string

	step       int64 // number of the deferred step
	deadlineUS int64
	// endedUS is the steady time at which the deferral ended. It is 0 while the agent is still working.
	endedUS atomic.Int64
	stop    func()
}

// admits reports whether an input goes before the deferred step. The earlier event wins, so neither starves the other.
func (d *deferral) admits(in *claimedInput) bool {
	endedUS := d.endedUS.Load()
	return endedUS == 0 || in.dueUS <= endedUS
}

// deferrals has each run's latest deferral for as long as its steps continue, because its agent may still be working.
type deferrals struct {
	mu    sync.Mutex
	byRun map[int64]*deferral
	ended []int64 // the runs to wake

	fenced  atomic.Bool // some runs may have been rewound or ended by force
	changed retry.Wake
}

// of returns the deferral of c's step, or nil.
func (ds *deferrals) of(c *claim) *deferral {
	if c.attempt > 1 && c.lastInput == 0 { // the deferred step has failed, and an input would reset its attempts
		return nil
	}
	if d := ds.latest(c.run); d != nil && d.branch == c.branch && d.step == c.step {
		return d
	}
	return nil
}

func (ds *deferrals) latest(run int64) *deferral {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.byRun[run]
}

func (ds *deferrals) all() map[int64]*deferral {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return maps.Clone(ds.byRun)
}

func (ds *deferrals) remove(run int64, d *deferral) {
	d.stop()

	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.byRun[run] == d {
		delete(ds.byRun, run)
	}
}

func (ds *deferrals) wake(runs ...int64) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.ended = append(ds.ended, runs...)
	ds.changed.Signal()
}

func (ds *deferrals) checkFenced() {
	ds.fenced.Store(true)
	ds.changed.Signal()
}

// waiting counts the runs whose agents are working.
func (ds *deferrals) waiting() (n int) {
	for _, d := range ds.all() {
		if d.endedUS.Load() == 0 {
			n++
		}
	}
	return n
}

// deferNext returns the deferral that a's step has requested, or nil. It takes effect with the commit.
func (e *Executor) deferNext(tx *sqlite.Tx, a *attempt) *deferral {
	c, ds := a.claim, &e.deferrals
	continues := a.plan.next == agent.Continue
	keepsOld := continues && a.until == nil
	if old := ds.latest(c.run); old != nil && !keepsOld {
		tx.AfterCommit(func() { ds.remove(c.run, old) })
	}
	if a.until == nil || !continues {
		return nil
	}

	d := &deferral{agent: c.agent, tenant: c.tenant, name: c.name, branch: c.branch, step: c.step + 1}
	d.deadlineUS = tx.SteadyUS + e.o.StepDeadline.Microseconds()
	if a.until.Err() != nil {
		d.endedUS.Store(tx.SteadyUS)
	}

	tx.AfterCommit(func() { e.beginDeferral(a.until, c.run, d) })
	return d
}

func (e *Executor) beginDeferral(until context.Context, run int64, d *deferral) {
	ds := &e.deferrals
	ds.mu.Lock()
	defer ds.mu.Unlock()

	until, cancel := context.WithTimeout(until, e.o.StepDeadline)
	ignore := context.AfterFunc(until, func() {
		if d.endedUS.CompareAndSwap(0, e.store.SteadyUS()) {
			ds.wake(run)
		}
	})
	d.stop = func() {
		ignore()
		cancel()
	}
	ds.byRun[run] = d
}

// watchDeferrals wakes the runs whose deferrals have ended, and interrupts the work that no run needs, until ctx ends.
func (e *Executor) watchDeferrals(ctx context.Context) {
	for e.deferrals.changed.Wait(ctx) {
		for _, err := range []error{e.wakeDeferred(ctx), e.interruptFenced(ctx)} {
			if err == nil {
				continue
			}
			if retry.Sleep(ctx, e.o.Poll) && e.throttle.Allow("deferral") {
				e.log.Error("cannot update the runs that wait for functions; will retry", "err", err)
			}
		}
	}
}

func (e *Executor) wakeDeferred(ctx context.Context) error {
	ds := &e.deferrals
	ds.mu.Lock()
	runs := ds.ended
	ds.ended = nil
	ds.mu.Unlock()
	if len(runs) == 0 {
		return nil
	}

	err := e.WriteOutcome(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, run := range runs {
			if err := runstate.Wake(ctx, tx, run, tx.SteadyUS); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		ds.wake(runs...)
	}
	return err
}

func (e *Executor) interruptFenced(ctx context.Context) error {
	ds := &e.deferrals
	if !ds.fenced.Swap(false) {
		return nil
	}

	for run, d := range ds.all() {
		var live bool
		err := e.store.Get(ctx, `SELECT count(*)
			FROM run r
			JOIN branch b ON b.id = r.live
			WHERE r.id = ? AND b.ulid = ? AND r.status NOT IN ('done', 'failed')`,
			[]any{run, d.branch}, &live)
		if err != nil {
			ds.checkFenced()
			return fmt.Errorf("check run %s for a rewind: %w", d.name, err)
		}

		if deferrer := trait.Of(e.agentFor(d.agent)).Deferrer; deferrer != nil && !live {
			ds.remove(run, d)
			deferrer.Interrupt(d.tenant, d.name, d.branch)
		}
	}
	return nil
}
