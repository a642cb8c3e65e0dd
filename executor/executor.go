// Package executor runs agents: it takes inputs into the inbox, decides which run has a step to do, asks the agent, and
// commits the step (new state, consumed input, records, follow-up inputs, the claim of the next step) in one
// transaction, or not at all. Steps of different runs go side by side, those of one run strictly in order. It never
// calls a broker or waits for one: what it wants exported is a row in the outbox, and Notify only rings a bell.
package executor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// Options of New; the zero value works.
type Options struct {
	Workers      int              // runs in hand at once; 0: 64
	Poll         time.Duration    // how often other processes' writes are looked for; 0: 200 ms
	MaxAttempts  int              // failed attempts of one step; 0: 5
	DeadLetter   bool             // after them, the input is set aside; default: the run is paused at it
	BackoffMin   time.Duration    // 0: 1 s
	BackoffMax   time.Duration    // 0: 5 min
	StepDeadline time.Duration    // hard limit of one attempt; 0: 15 min
	MaxContinue  int64            // steps in a row without input; 0: 10,000
	MaxRecord    int              // bytes of one record's data; 0: 256 KiB
	Alone        time.Duration    // after an unclean end: how long turns alone begin, and the longest of one; 0: 1 min
	Grace        time.Duration    // at the end, for steps in hand, before their context ends; 0: 2 s
	DedupWindow  time.Duration    // how long ids are remembered; 0: 7 days
	KeepShipped  time.Duration    // how long records stay after they were shipped; 0: for ever
	KeepSteps    int64            // how many steps of a run stay at least; KeepFor 0 too: all
	KeepFor      time.Duration    // how long steps stay at least; KeepSteps 0 too: all
	Routes       map[string]Route // by agent: where inputs go that this node has no agent for
	Limits       Limits           // with which inputs from outside are refused
	Topics       record.Topics    // where messages may not go: the node's own topics
	Notify       func()           // after a commit with records; must not block
	Logger       *slog.Logger
	Metrics      prometheus.Registerer // nil: none
}

// worker is a run in hand.
type worker struct {
	branch   atomic.Int64 // that its steps belong to, always one; 0: no claim yet
	claim    atomic.Int64 // that the agent is asked under; 0: it is not asked now
	isolated bool         // it has one step, alone
	cancel   context.CancelCauseFunc
	pool     *pool
}

// New returns an executor for node's store that hosts agents by name.
func New(store *sqlite.Store, node string, agents map[string]agent.Agent, o Options) *Executor {
	o.Workers = cmp.Or(o.Workers, 64)
	o.Poll = cmp.Or(o.Poll, 200*time.Millisecond)
	o.MaxAttempts = cmp.Or(o.MaxAttempts, 5)
	o.BackoffMin = cmp.Or(o.BackoffMin, time.Second)
	o.BackoffMax = cmp.Or(o.BackoffMax, 5*time.Minute)
	o.StepDeadline = cmp.Or(o.StepDeadline, 15*time.Minute)
	o.MaxContinue = cmp.Or(o.MaxContinue, 10_000)
	o.DedupWindow = cmp.Or(o.DedupWindow, 7*24*time.Hour)
	o.MaxRecord = cmp.Or(o.MaxRecord, 256<<10)
	o.Alone = cmp.Or(o.Alone, time.Minute)
	o.Grace = cmp.Or(o.Grace, 2*time.Second)
	if o.Notify == nil {
		o.Notify = func() {}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	log := o.Logger.With("component", "executor")
	e := &Executor{
		store: store, node: node, boot: store.Boot(), agents: agents, o: o, log: log, m: newMetrics(o.Metrics, agents),
		wakeScheduler: make(chan struct{}, 1), wakeMaintenance: make(chan struct{}, 1),
		router: NewRouter(store, o.Notify), cleaner: NewCleaner(store, o.retentionPolicy(), log),
		pools: map[string]*pool{}, unhosted: newPool(nil, 1, 1), active: map[int64]*worker{},
	}
	for name, a := range agents {
		e.pools[name] = newPool(a, o.Workers, len(agents))
	}
	return e
}

// Wake has the executor look now, instead of at its next poll, for ready runs and for inputs to pass on. It may be called
// from anywhere.
func (e *Executor) Wake() {
	signal(e.wakeScheduler)
	signal(e.wakeMaintenance)
}

func signal(bell chan struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

// stuckAfter is how long Run may go without a successful look for runs, which it takes several times a second.
const stuckAfter = 10 * time.Second

// Health fails when Run has not looked for runs for ten seconds: it did not start, the database cannot be read, or
// scheduling hangs. Agents that fail or hang are no matter of it.
func (e *Executor) Health() error {
	at := e.lastScan.Load()
	if at == nil {
		return errors.New("no run was looked for yet")
	}
	if ago := time.Since(*at); ago > stuckAfter {
		return fmt.Errorf("no run was looked for since %s", ago.Round(time.Second))
	}
	return nil
}

var errStopped = errors.New("the node stops")

// errRewound cancels a step in hand whose branch is no longer live, or whose input was taken away.
var errRewound = errors.New("the run was rewound, or its input withdrawn")

// Run executes steps until ctx ends, then lets those in hand finish for the grace period, gives the rest back, and
// returns nil. A fault of an agent never ends it; an error is the store's.
func (e *Executor) Run(ctx context.Context) error {
	if err := e.recoverClaims(ctx); err != nil {
		return fmt.Errorf("start executor: %w", err)
	}
	if err := e.watchClocks(ctx); err != nil {
		return fmt.Errorf("start executor: %w", err)
	}
	// Steps outlive ctx by the grace period.
	steps, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(errStopped)
	var wg sync.WaitGroup
	defer func() {
		e.stopping.Store(true)
		t := time.AfterFunc(e.o.Grace, func() { cancel(errStopped) })
		defer t.Stop()
		e.markCleanShutdown(context.WithoutCancel(ctx))
		wg.Wait()
	}()
	box := outbox.New(e.store, e.node)
	watch, err := box.Watch(ctx)
	if err != nil {
		return fmt.Errorf("start executor: %w", err)
	}
	defer func() { watch.Close() }()
	timer := time.NewTimer(0)
	defer timer.Stop()
	wg.Go(func() { e.runMaintenance(ctx) })
	fence := false
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-e.wakeScheduler:
		}
		rewound, err := watch.Rewound(ctx)
		if err != nil && ctx.Err() == nil { // its connection may be broken
			if again, werr := box.Watch(ctx); werr == nil {
				watch.Close()
				watch, rewound = again, true // what it missed is looked for
			}
		}
		if fence = fence || rewound; fence {
			var ferr error
			fence, ferr = e.cancelFenced(ctx)
			err = errors.Join(err, ferr)
		}
		err = errors.Join(err, e.watchClocks(ctx))
		e.watchLimits(ctx)
		delay, serr := e.schedule(ctx, steps, &wg)
		if err = errors.Join(err, serr); err == nil {
			now := time.Now()
			e.lastScan.Store(&now)
		} else if ctx.Err() == nil && e.throttle.Allow("scan") {
			e.log.Error("database cannot be read; runs wait", "err", err)
		}
		timer.Reset(delay)
	}
}

func (e *Executor) hosted(name string) bool { return e.agents[name] != nil }

// work decides and commits steps of one run until it rests, waits, ends or is fenced.
func (e *Executor) work(ctx context.Context, run int64, w *worker) {
	var c *claim
	err := e.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		c, err = claimStep(ctx, tx, run, e.hosted, e.claimInfo())
		return err
	})
	if err == nil && c != nil && c.state == nil {
		err = e.loadState(ctx, c)
	}
	for err == nil && c != nil {
		w.branch.Store(c.head.Branch)
		c, err = e.step(ctx, c, w)
	}
	switch {
	case err == nil, errors.Is(err, sqlite.ErrClosed), errors.Is(err, errStopped):
		return
	case errors.Is(err, errFenced):
		e.log.Info("late step changed nothing", "run_id", run)
	default:
		// The run stays as the database has it: in hand, and no worker. A pause keeps a broken disk from being hammered.
		if e.throttle.Allow("commit") {
			e.log.Error("step could not be stored", "run_id", run, "err", err)
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return
		}
	}
	e.releaseRun(ctx, run)
}

// releaseRun returns a run to the queue whose claim has no worker any more, trying until the store takes it.
func (e *Executor) releaseRun(ctx context.Context, run int64) {
	backoff := retry.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	for failures := 0; ; failures++ {
		err := e.store.Write(context.WithoutCancel(ctx), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "UPDATE run SET status = 'ready', wake_us = ?, updated_us = ? WHERE id = ? AND status = 'running'", tx.SteadyUS, tx.NowUS, run)
			return err
		})
		if err == nil || errors.Is(err, sqlite.ErrClosed) || !retry.Sleep(ctx, backoff.Limit(failures)) {
			return // at worst the next process finds it in hand
		}
	}
}

// step asks the agent and commits its answer, or what its failure means. It returns the claim of the run's next step.
func (e *Executor) step(ctx context.Context, c *claim, w *worker) (*claim, error) {
	// The commit is not cancelled with the step: it is short, and its outcome counts.
	commit := context.WithoutCancel(ctx)
	w.claim.Store(c.token)
	var begin time.Time
	var answer agent.Effects
	var aerr error
	w.pool.withSlot(ctx, func(waited bool) {
		if !waited || !e.stopping.Load() && !e.diskLow.Load() {
			begin = time.Now()
			answer, aerr = e.invoke(ctx, c, begin)
		}
	})
	w.claim.Store(0)
	if begin.IsZero() { // the agent was not asked: this is no attempt
		return nil, e.store.Write(commit, func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, c) })
	}
	var plan *stepPlan
	if aerr == nil {
		l := planner{node: e.node, routes: e.o.Routes, topics: e.o.Topics, maxRecord: e.o.MaxRecord, hosted: e.hosted}
		if plan, aerr = l.plan(c, answer, e.store.NowUS(), e.store.SteadyUS()); aerr != nil {
			aerr = fmt.Errorf("agent %s, step %d of %s/%s: invalid effects: %w", c.agent, c.step, c.tenant, c.name, aerr)
		}
	}
	var next *claim
	var err error
	outcome := "ok"
	switch {
	case aerr == nil:
		if plan.encoded, err = e.encode(commit, c, plan.state); err != nil {
			e.stepLog(c).Warn("state is stored on its own: its base cannot be read", "err", err)
		}
		err = e.store.Write(commit, func(tctx context.Context, tx *sqlite.Tx) (err error) {
			c.claimInfo = e.claimInfo()
			next, err = commitStep(tctx, tx, c, plan, w.isolated || w.pool.saturated.Load() || e.stopping.Load() || e.diskLow.Load() || ctx.Err() != nil, e.o.MaxContinue)
			return err
		})
		if err == nil && len(plan.records)+len(plan.local) > 0 { // a command may start a run, and that is a record
			e.o.Notify()
		}
		if err == nil && len(plan.local) > 0 {
			e.Wake()
		}
	case errors.Is(context.Cause(ctx), errStopped):
		outcome = "stopped"
		err = e.store.Write(commit, func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, c) })
	case errors.Is(context.Cause(ctx), errRewound):
		err = errFenced
	default:
		v := e.classify(c, aerr)
		outcome = v.status
		e.stepLog(c).Warn("step failed", "err", aerr, "then", v.status)
		err = e.store.Write(commit, func(ctx context.Context, tx *sqlite.Tx) error { return failStep(ctx, tx, c, v) })
		if err == nil && v.status == "paused" {
			e.o.Notify()
		}
	}
	if errors.Is(err, errFenced) {
		outcome = "fenced"
	} else if err != nil {
		outcome = "error"
	}
	e.m.steps.WithLabelValues(c.agent, outcome).Inc()
	e.m.duration.Observe(time.Since(begin).Seconds())
	return next, err
}

func (e *Executor) stepLog(c *claim) *slog.Logger {
	return e.log.With("tenant", c.tenant, "run", c.name, "agent", c.agent, "step", c.step, "attempt", c.attempt)
}

// invoke calls the agent. A panic is a failed attempt.
func (e *Executor) invoke(ctx context.Context, c *claim, now time.Time) (_ agent.Effects, err error) {
	deadline := now.Add(e.o.StepDeadline)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("agent %s, step %d of %s/%s: panic: %v", c.agent, c.step, c.tenant, c.name, p)
			e.log.Error("agent panicked", "agent", c.agent, "run", c.name, "stack", string(debug.Stack()))
		}
	}()
	s := agent.Step{Tenant: c.tenant, Run: c.name, Branch: c.branch, Agent: c.agent, Number: c.step, Attempt: c.attempt,
		Now: now.UTC(), Deadline: deadline.UTC(), State: bytes.Clone(c.state), LastError: c.lastError}
	if c.input != nil {
		in := c.input.Input
		in.At = time.UnixMicro(c.input.atUS).UTC()
		s.Input = &in
	}
	answer, err := e.agents[c.agent].Step(ctx, s)
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx) // it answered after its time
	}
	return answer, err
}

// The bounds of a busy agent's pause.
const (
	busyMin = 10 * time.Millisecond
	busyMax = 24 * time.Hour
)

// classify turns an agent's error into what happens to its input.
func (e *Executor) classify(c *claim, aerr error) failure {
	v := failure{reason: cut(aerr.Error(), 4096), public: fmt.Sprintf("%d failed attempts", c.attempt), status: "waiting", attempts: c.attempt}
	now := e.store.SteadyUS()
	var agentErr *agent.Error
	if errors.As(aerr, &agentErr) {
		v.public = cut(agentErr.Error(), 1024)
	}
	switch {
	case agentErr != nil && agentErr.Code == agent.Busy:
		delay := agentErr.RetryAfter
		if delay <= 0 {
			delay = e.o.BackoffMin
		}
		// Bounded at both ends: it never counts, so it might ask all the time, and for a time that never comes.
		delay = min(max(delay, min(busyMin, e.o.BackoffMin)), busyMax)
		v.wakeUS, v.attempts = now+delay.Microseconds(), c.attempt-1
	case agentErr != nil && agentErr.Code == agent.Terminal:
		v.status = "dead"
	case c.attempt < int64(e.o.MaxAttempts):
		v.wakeUS = now + retryDelay(e.o.BackoffMin, e.o.BackoffMax, c.attempt).Microseconds()
	case e.o.DeadLetter:
		v.status = "dead"
	default:
		v.status = "paused"
	}
	if v.status == "dead" && c.input == nil {
		v.status = "paused" // there is no input to set aside
	}
	return v
}

// retryDelay returns the delay after a failed attempt, counted from 1. It is at least a tenth of the first limit, so that
// jitter never causes an immediate retry.
func retryDelay(minDelay, maxDelay time.Duration, attempt int64) time.Duration {
	b := retry.Backoff{Min: minDelay, Max: maxDelay}
	return max(b.Delay(int(max(attempt, 1)-1)), b.Limit(0)/10)
}

// Executor runs the steps of one node.
type Executor struct {
	store    *sqlite.Store
	node     string
	boot     string // boot ID of the machine
	agents   map[string]agent.Agent
	o        Options
	log      *slog.Logger
	throttle retry.Throttle
	m        *metrics

	wakeScheduler   chan struct{}
	wakeMaintenance chan struct{}
	stopping        atomic.Bool               // workers release their run after the current step
	diskLow         atomic.Bool               // likewise
	lastScan        atomic.Pointer[time.Time] // last successful scan for ready runs; nil: none yet

	// Used only by the scheduler loop in Run.
	firstAgent    int // rotates, so that no agent is always scheduled first
	clock         clockWatch
	isolation     isolation
	limitsChecked time.Time

	// Used only by the maintenance loop.
	router     *Router
	cleaner    *Cleaner
	idsExpired time.Time

	pools    map[string]*pool // by hosted agent
	unhosted *pool            // for all other agents
	mu       sync.Mutex
	active   map[int64]*worker // by run
}

func (o *Options) retentionPolicy() Policy {
	return Policy{DedupWindow: o.DedupWindow, KeepShipped: o.KeepShipped, KeepFor: o.KeepFor, KeepSteps: o.KeepSteps}
}

// Register records the executor's agents, routes and limits in the database, so that Submit accepts inputs for them. Run
// does this too; call Register only to submit inputs before Run.
func (e *Executor) Register(ctx context.Context) error {
	if err := e.forkCopy(ctx); err != nil {
		return err
	}
	return e.store.Write(ctx, e.register)
}
