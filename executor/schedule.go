package executor

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"sync"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

const (
	agentsQuery = "SELECT name FROM agent ORDER BY name"
	readyQuery  = `SELECT id, wake_us
		FROM run
		WHERE agent = ? AND status IN ('ready', 'waiting')
		ORDER BY wake_us, id LIMIT ?`
)

// schedule starts a worker for each ready run while there is capacity, rotating through the agents. It returns how long
// the next scan can wait if nothing is committed.
func (e *Executor) schedule(ctx, steps context.Context, wg *sync.WaitGroup) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	if e.checkDisk() {
		return e.o.Poll, nil
	}
	if e.isolation.active {
		if delay, err := e.scheduleIsolated(ctx, steps, wg); err != nil || e.isolation.active {
			return delay, err
		}
	}

	e.allowEarlyClaims(&workerGroup{steps, wg})
	names, err := e.knownAgents(ctx)
	if err != nil {
		return e.o.Poll, err
	}

	delay := sqlite.Forever
	e.firstAgent++
	for i := range names {
		name := names[(e.firstAgent+i)%len(names)]
		p := e.pools[name]
		if p == nil {
			p = e.unhosted // this worker only marks the run as unhosted or unassigns its inputs
		}

		next, err := e.scheduleAgent(ctx, steps, name, p, wg)
		if err != nil {
			return e.o.Poll, err
		}
		delay = min(delay, next)
	}
	return delay, nil
}

// knownAgents lists the agents that were ever hosted here. Every run belongs to one of them.
func (e *Executor) knownAgents(ctx context.Context) ([]string, error) {
	return sqlite.Column[string](ctx, e.store, "list agents", agentsQuery)
}

func (e *Executor) scheduleAgent(
	ctx, steps context.Context, name string, p *pool, wg *sync.WaitGroup,
) (time.Duration, error) {
	p.adapt()

	delay := sqlite.Forever
	now := e.store.SteadyUS()
	saturated := false
	err := sqlite.EachRow(ctx, e.store, "", readyQuery, []any{name, 2*p.capacity() + 1}, func(rows *sql.Rows) error {
		var id, wakeUS int64
		if err := rows.Scan(&id, &wakeUS); err != nil {
			return err
		}
		if wakeUS > now {
			delay = min(delay, e.store.Until(wakeUS))
			return sqlite.SkipRest
		}

		delay = e.o.Poll // no commit announces the end of an outage, or that a worker has released its run
		if !e.start(steps, id, p, wg) {
			saturated = true
			return sqlite.SkipRest
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("list ready runs of agent %s: %w", name, err)
	}

	p.saturated.Store(saturated)
	if saturated && p.mayGrow() && p.outage.current() == "" {
		delay = min(delay, growthPoll)
	}
	return delay, nil
}

// cancelFenced cancels the steps in flight whose branch was abandoned or whose input was withdrawn, by any process.
// They could not commit, so their agents can stop. again requests another call, because a worker was still making its
// claim.
func (e *Executor) cancelFenced(ctx context.Context) (again bool, err error) {
	e.mu.Lock()
	inFlight := maps.Clone(e.active)
	e.mu.Unlock()

	for run, w := range inFlight {
		branch := w.branch.Load()
		if branch == 0 {
			again = true
			continue
		}

		token := w.claim.Load()
		var live, claim int64
		if err := e.store.Get(ctx, "SELECT live, claim FROM run WHERE id = ?", []any{run}, &live, &claim); err != nil {
			return true, fmt.Errorf("check for rewinds: %w", err)
		}

		// The token is loaded again, because the worker's own commit also changes it.
		withdrawn := token != 0 && claim != token && w.claim.Load() == token
		if live != branch || withdrawn {
			w.cancel(errRewound)
		}
	}
	return again, nil
}

const (
	// clockStepThreshold is the change in the wall clock's offset from steady time, in microseconds, that is logged as
	// setting the clock.
	clockStepThreshold = 500_000
	// heartbeatInterval is how often even an idle node commits, so that the next process knows how long this one ran.
	// Time after the last commit is downtime, of which at most one day counts toward retention and deduplication
	// windows.
	heartbeatInterval = time.Hour
)

// clockWatch is the scheduler's last observation of the clocks.
type clockWatch struct {
	known       bool
	offset      int64 // wall clock minus steady time when timers were last scheduled
	heartbeatUS int64 // steady time of the last heartbeat
}

// watchClocks reschedules wall-clock timers at startup and whenever the wall clock was set, and commits the heartbeat.
// Duration timers, retry delays and expiry use steady time and are not affected. Run calls it before each scan.
func (e *Executor) watchClocks(ctx context.Context) error {
	now := e.store.SteadyUS()
	offset := e.store.WallOffsetUS()
	if d := offset - e.clock.offset; !e.clock.known || d != 0 {
		since := now
		if !e.clock.known {
			since = e.store.FoundUS() // include timers that came due while no process was running
		}

		moved, err := inbox.RescheduleTimers(ctx, e.store, since)
		if err != nil {
			return fmt.Errorf("reschedule wall-clock timers: %w", err)
		}

		if e.clock.known && max(d, -d) > clockStepThreshold {
			e.log.Warn("the wall clock was set", "by", time.Duration(d)*time.Microsecond, "timers", moved)
		}
		e.clock.known = true
		e.clock.offset = offset
		e.clock.heartbeatUS = now
	}

	if now-e.clock.heartbeatUS >= heartbeatInterval.Microseconds() {
		if err := e.store.Write(ctx, func(context.Context, *sqlite.Tx) error { return nil }); err != nil {
			return fmt.Errorf("commit heartbeat: %w", err)
		}
		e.clock.heartbeatUS = now
	}
	return nil
}
