package executor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// The scheduler starts the isolated retries that recovery.go has queued, one at a time. A retry may take a minute, for
// which a valve must not stay open. So after isolationGrace, some steps run beside it:
//
//	run                        after most crashes          after an unexplained crash
//	is a device                every step                  due timers, unless its agent was in flight at that crash
//	awaits an isolated retry   due timers, cancellations   none
//	any other                  all but outside inputs      none
//
// A timer takes along the inputs that are queued ahead of it. A device is a run of a pure and unattended agent, which
// app.devices declares.
//
// A crash is unexplained if it has interrupted an isolated retry, and counts against nobody because other steps were in
// flight too. Without the second column, busy timers could hide the cause of every crash.

// isolationGrace is how long all other runs wait. Most retries have ended by then, in a commit or in a crash.
const isolationGrace = 500 * time.Millisecond

// isolation tracks the isolated retries after a crash. Only Run's goroutine uses it.
type isolation struct {
	active  bool
	started time.Time

	retry    *worker   // the latest one
	deadline time.Time // until when other runs wait for it

	// unexplained has the agents that were in flight at the crash, if that was unexplained.
	unexplained []string

	held    map[int64]time.Time // when the queue of each run was last found not to be urgent
	waiting int64               // the due runs that the current scan has passed over
}

// holdsAll reports whether nothing may run beside the retries yet.
func (i *isolation) holdsAll() bool { return i.active && time.Since(i.started) < isolationGrace }

// agentsBesideRetry returns the agents of the steps that a previous process of this boot left in flight, if one of those
// was an isolated retry.
func agentsBesideRetry(ctx context.Context, tx *sqlite.Tx, boot string) ([]string, error) {
	const inFlight = "status = 'running' AND claim_alone IS NOT NULL AND claim_boot = ?1"
	return sqlite.All(ctx, tx, "find the steps in flight at the crash", `SELECT DISTINCT agent
		FROM run
		WHERE `+inFlight+` AND EXISTS (SELECT 1 FROM run WHERE `+inFlight+` AND alone_us IS NOT NULL)`,
		[]any{boot}, func(name *string) []any { return []any{name} })
}

// awaitedRetry is a run that awaits its isolated retry.
type awaitedRetry struct {
	run   int64
	agent string
}

// awaitedRetriesQuery lists those runs in the order of their retries. A step that crashes the node never commits, so the
// run with the oldest checkpoint goes first among those whose step has had no such retry.
const awaitedRetriesQuery = `SELECT r.id, r.agent
	FROM run r
	JOIN branch b ON b.id = r.live
	WHERE r.status = 'running' AND r.claim_alone IS NULL
	ORDER BY r.alone_us, b.head_id`

// scheduleIsolated starts the next isolated retry once the previous one has finished, and the later ones that cannot wait.
// It ends isolation when no retry is left or the time is up. It returns the delay until the next scan.
func (e *Executor) scheduleIsolated(ctx, steps context.Context, wg *sync.WaitGroup) (time.Duration, error) {
	now, i := time.Now(), &e.isolation
	busy := i.retry != nil && e.isWorking(i.retry)

	awaited, err := sqlite.All(ctx, e.store, "find the next isolated retry", awaitedRetriesQuery, nil,
		func(r *awaitedRetry) []any { return []any{&r.run, &r.agent} })
	if err != nil {
		return e.o.Poll, err
	}

	switch {
	case busy && now.Before(i.deadline):
	case !busy && len(awaited) > 0 && now.Sub(i.started) < e.o.Alone:
		i.retry, i.deadline = &worker{run: awaited[0].run, pool: e.poolOf(awaited[0].agent)}, now.Add(e.o.Alone)
		e.start(steps, i.retry, wg)
	default:
		return e.endIsolation(ctx)
	}

	delay := min(e.o.Poll, i.deadline.Sub(now))
	if i.holdsAll() {
		return min(delay, isolationGrace-now.Sub(i.started)), nil
	}

	i.waiting = 0
	for _, r := range awaited {
		if e.mayRunBesideRetry(ctx, r.run, r.agent, true) {
			e.start(steps, &worker{run: r.run, pool: e.poolOf(r.agent)}, wg)
		}
	}
	return delay, nil
}

func (e *Executor) endIsolation(ctx context.Context) (time.Duration, error) {
	if err := e.store.Write(ctx, runstate.ReleaseIsolated); err != nil {
		return e.o.Poll, fmt.Errorf("end isolated retries: %w", err)
	}

	e.log.Info("isolated retries ended; normal scheduling resumed", "took", time.Since(e.isolation.started))
	e.isolation = isolation{}
	return 0, nil
}

// mayRunBesideRetry applies the table above to a due run, and counts the run if it must wait.
func (e *Executor) mayRunBesideRetry(ctx context.Context, run int64, agentName string, awaitsRetry bool) bool {
	i := &e.isolation
	if e.isActive(run) {
		return false
	}

	if time.Since(i.held[run]) >= isolationGrace { // each commit causes a scan, and a queue may be long
		if e.isUrgent(ctx, run, agentName, awaitsRetry) {
			return true
		}
		i.held[run] = time.Now()
	}
	i.waiting++
	return false
}

func (e *Executor) isUrgent(ctx context.Context, run int64, agentName string, awaitsRetry bool) bool {
	t, unexplained := e.traitsOf(agentName), e.isolation.unexplained
	device := t.pure && t.unattended
	if device && len(unexplained) == 0 {
		return true
	}

	w, err := e.readDueWork(ctx, run)
	switch {
	case err != nil: // its claim will handle the error, after isolation
		return false
	case !w.hasInput && !w.continues && !w.cancels: // the claim only marks the run as idle or waiting
		return true
	case len(unexplained) > 0:
		return device && w.timerDueUS != 0 && !slices.Contains(unexplained, agentName)
	case awaitsRetry:
		return w.timerDueUS != 0 || w.cancels
	}
	return w.ownDueUS != 0 || w.continues || w.cancels
}
