package executor

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// The scheduler starts the isolated retries that recovery.go has queued, one at a time. A retry may take a minute, for
// which a valve must not stay open. So after isolationGrace, some steps run beside it:
//
//	run                        after most crashes          after an unexplained crash
//	is a device                every step                  due timers, unless its agent is barred
//	awaits an isolated retry   due timers, cancellations   none
//	any other                  all but outside inputs      due timers, unless its agent is barred
//
// A timer takes along the inputs that are queued ahead of it. A device is a run of a pure and unattended agent, which
// app.devices declares.
//
// A crash is unexplained if it has interrupted an isolated retry, and counts against nobody because other steps were in
// flight too. The agents of those steps are then barred, also after further such crashes. Otherwise busy timers could hide
// the cause of every crash.

// isolationGrace is how long all other runs wait. Most retries have ended by then, in a commit or in a crash.
const isolationGrace = 500 * time.Millisecond

// isolation tracks the isolated retries after a crash. Only Run's goroutine uses it.
type isolation struct {
	active  bool
	started time.Time

	retry    *worker   // the worker of the latest isolated retry
	deadline time.Time // when other runs stop waiting for that worker

	// barred has the names of the barred agents. It is nil unless the crash is unexplained.
	barred map[string]bool

	notUrgentAt map[int64]time.Time // when the queue of each run was last found not to be urgent
	waiting     int64               // the due runs that the current scan has passed over
}

// blocksAll reports whether nothing may run beside the retries yet.
func (i *isolation) blocksAll() bool { return i.active && time.Since(i.started) < isolationGrace }

// interruptedStep is a step that a previous process of this boot has left claimed.
type interruptedStep struct {
	agent    string
	inFlight bool // false: the step was awaiting its isolated retry
	isolated bool // the run's last claim was an isolated retry
	timer    bool // the step's input is a timer
}

const interruptedQuery = `SELECT r.agent, r.claim_alone IS NOT NULL, r.alone_us IS NOT NULL,
		EXISTS (SELECT 1 FROM inbox i WHERE i.id = r.claim_input AND ` + inbox.TimerSQL + `)
	FROM run r
	WHERE r.status = 'running' AND r.claim_boot = ?2`

// barredAgents examines a crash that counts against nobody. It returns nil unless that is unexplained.
func (e *Executor) barredAgents(ctx context.Context, tx *sqlite.Tx) (map[string]bool, error) {
	steps, err := sqlite.All(ctx, tx, "find the steps that the crash has interrupted", interruptedQuery,
		[]any{tx.SteadyUS, e.boot},
		func(s *interruptedStep) []any { return []any{&s.agent, &s.inFlight, &s.isolated, &s.timer} })
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(steps, func(s interruptedStep) bool { return s.inFlight && s.isolated }) {
		return nil, nil
	}

	// The runs that an earlier crash has barred have taken no step since their own retries.
	recentUS := tx.SteadyUS - 5*e.o.Alone.Microseconds() // the previous isolation, and a slow restart
	earlier, err := sqlite.All(ctx, tx, "find the agents that an earlier crash has barred",
		"SELECT DISTINCT agent FROM run WHERE status IN ('ready', 'waiting') AND alone_us > ?", []any{recentUS},
		func(name *string) []any { return []any{name} })
	if err != nil {
		return nil, err
	}

	barred := map[string]bool{}
	for _, name := range earlier {
		barred[name] = true
	}
	for _, s := range steps {
		if s.timer || (!s.isolated && !e.isDevice(s.agent)) { // devices are busy after every start, but not with timers
			barred[s.agent] = true
		}
	}
	return barred, nil
}

func (e *Executor) isDevice(name string) bool { return e.isPure(name) && e.isUnattended(name) }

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
		i.retry = &worker{run: awaited[0].run, pool: e.poolOf(awaited[0].agent)}
		i.deadline = now.Add(e.o.Alone)
		e.start(steps, i.retry, wg)
	default:
		return e.endIsolation(ctx)
	}

	delay := min(e.o.Poll, i.deadline.Sub(now))
	if i.blocksAll() {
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

	if time.Since(i.notUrgentAt[run]) >= isolationGrace { // each commit causes a scan, and a queue may be long
		if e.isUrgent(ctx, run, agentName, awaitsRetry) {
			return true
		}
		i.notUrgentAt[run] = time.Now()
	}
	i.waiting++
	return false
}

// isUrgent reports whether the table above admits a run. After an error it does not, and the run's claim will handle that.
func (e *Executor) isUrgent(ctx context.Context, run int64, agentName string, awaitsRetry bool) bool {
	barred := e.isolation.barred
	if barred == nil && e.isDevice(agentName) {
		return true
	}

	w, err := e.readDueWork(ctx, run)
	if err != nil {
		return false
	}

	hasWork := w.hasInput || w.continues || w.cancels
	switch {
	case barred != nil && awaitsRetry:
		return false
	case !hasWork: // the claim only marks the run as idle or waiting
		return true
	case barred[agentName]:
		return false
	case barred != nil: // unlike w, this leaves out the connect inputs, of which a start has one for each device
		timer, _ := inbox.FirstDueTimer(ctx, e.store, run, math.MinInt64)
		return timer != 0
	case awaitsRetry:
		return w.timerDueUS != 0 || w.cancels
	}
	return w.ownDueUS != 0 || w.continues || w.cancels
}
