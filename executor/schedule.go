package executor

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

const (
	agentsQuery = `SELECT name, (SELECT min(wake_us) FROM run WHERE agent = agent.name AND status IN ('ready', 'waiting'))
		FROM agent
		ORDER BY name`
	readyQuery = `SELECT id, wake_us
		FROM run
		WHERE agent = ? AND status IN ('ready', 'waiting')
		ORDER BY wake_us, id`
)

// schedule starts a worker for each ready run while there is capacity, rotating through the agents. It returns how long
// the next scan can wait if nothing is committed.
func (e *Executor) schedule(ctx, steps context.Context, wg *sync.WaitGroup) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	if e.checkDisk(ctx) == inbox.DiskFull {
		return e.o.Poll, nil
	}

	delay := sqlite.Forever
	if e.stopping.Load() { // the next process makes the isolated retries that are left
		e.isolation = isolation{}
	}
	if e.isolation.active {
		next, err := e.scheduleIsolated(ctx, steps, wg)
		if err != nil {
			return next, err
		}
		if e.isolation.blocksAll() {
			return next, nil
		}

		delay = next
	}
	if !e.isolation.active {
		e.allowEarlyClaims(&workerGroup{steps, wg})
	}

	agents, err := e.knownAgents(ctx)
	if err != nil {
		return e.o.Poll, err
	}

	e.firstAgent++
	for i := range agents {
		a := agents[(e.firstAgent+i)%len(agents)]
		if e.isDrained(a.name) {
			continue
		}

		next, err := e.scheduleAgent(ctx, steps, a, e.poolOf(a.name), wg)
		if err != nil {
			return e.o.Poll, err
		}
		delay = min(delay, next)
	}

	e.blockedByIsolation.Store(e.isolation.waiting)
	return delay, nil
}

// knownAgent is an agent that was ever hosted here. Every run belongs to one.
type knownAgent struct {
	name   string
	wakeUS sql.NullInt64 // the earliest wake time of the agent's runs
}

func (e *Executor) knownAgents(ctx context.Context) ([]knownAgent, error) {
	return sqlite.All(sqlite.Brief(ctx, e.store), e.store, "list agents", agentsQuery, nil,
		func(a *knownAgent) []any { return []any{&a.name, &a.wakeUS} })
}

func (e *Executor) scheduleAgent(
	ctx, steps context.Context, a knownAgent, p *pool, wg *sync.WaitGroup,
) (time.Duration, error) {
	name := a.name
	p.adapt(e.othersActive.isOpen())
	if err := e.startNewest(ctx, steps, name, p, wg); err != nil {
		return 0, err
	}
	due, delay, err := e.dueRuns(ctx, a, p)
	if err != nil {
		return 0, err
	}

	var slow, refused []dueRun
	for i, r := range due {
		if e.isolation.active && !e.mayRunBesideRetry(ctx, r.id, name, false) {
			continue
		}

		next, err := e.assess(ctx, r.id, name)
		if err != nil && e.throttle.Allow("assess") { // the run's worker deals with damage
			e.log.Error("cannot check the queue of a run whose steps time out", "run_id", r.id, "err", err)
		}
		if next == undecided {
			continue
		}
		if e.reserve.low() && !e.mayUseReserve(ctx, r.id, name) {
			continue
		}
		if next == mayTimeOut {
			slow = append(slow, r)
			continue
		}
		if next == precedesTimer {
			slow = slices.Insert(slow, 0, r)
			continue
		}

		if r.wakeUS > p.slow.freedUS.Load() {
			slow = e.startSlow(steps, slow, p, wg)
		}
		if !e.start(steps, &worker{run: r.id, pool: p}, wg) {
			refused = due[i:]
			break
		}
	}

	saturated := len(refused) > 0
	if !saturated {
		slow = e.startSlow(steps, slow, p, wg)
	}
	p.saturated.Store(saturated)

	var first dueRun
	if waiting := append(slow, refused...); len(waiting) > 0 {
		first = waiting[0]
	}
	p.waitingUS.Store(first.wakeUS)

	if saturated && p.mayGrow() && p.outage.current() == "" {
		delay = min(delay, growthPoll)
	}
	return delay, nil
}

// dueRuns returns the first due runs of an agent, enough to fill its pool, and how long the next scan can wait.
func (e *Executor) dueRuns(ctx context.Context, a knownAgent, p *pool) (due []dueRun, delay time.Duration, err error) {
	if !a.wakeUS.Valid {
		return nil, sqlite.Forever, nil
	}
	if delay = e.store.Until(a.wakeUS.Int64); delay > 0 {
		return nil, delay, nil
	}

	delay = sqlite.Forever
	now, selective := e.store.SteadyUS(), e.reserve.low() || e.isolation.active
	wanted := 2*p.capacity() + 1

	err = sqlite.EachRow(ctx, e.store, "", readyQuery, []any{a.name}, func(rows *sql.Rows) error {
		var r dueRun
		if err := rows.Scan(&r.id, &r.wakeUS); err != nil {
			return err
		}
		if r.wakeUS > now {
			delay = min(delay, e.store.Until(r.wakeUS))
			return sqlite.SkipRest
		}

		delay = e.o.Poll // no commit announces the end of an outage, or that a worker has released its run
		due = append(due, r)

		// Any number of runs may be waiting for space, for the isolated retries or for the slow lane.
		if !selective && e.timeouts.of(r.id) == nil {
			wanted--
		}
		if wanted == 0 {
			return sqlite.SkipRest
		}
		return nil
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list ready runs of agent %s: %w", a.name, err)
	}
	return due, delay, nil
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
