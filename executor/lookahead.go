package executor

import (
	"context"
	"database/sql"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// Limits of the steps that are computed but not yet committed. All runs share them. They leave room for the next group
// while one is being committed.
const (
	maxAheadSteps = 2 * maxGroupSteps
	maxAheadBytes = 2 << 20 // bytes of inputs, states and effects
)

// discardGrace is how long a discarded step may take to finish. Cancelling it at once would restart its agent's process.
const discardGrace = time.Second

// lookahead computes the steps of a pure run on its uncommitted state, and queues them for the run's worker to commit.
// It only assumes which step comes next; commitGroup checks that.
type lookahead struct {
	e         *Executor
	w         *worker
	begin     time.Time
	firstStep int64
	inputs    queuedInputs

	mu       sync.Mutex
	attempts []*attempt // in step order
	bytes    int

	added, removed retry.Wake
	stopping       atomic.Bool
	cancel         context.CancelCauseFunc
	done           chan struct{} // closed when no more attempts will be added
}

// startLookahead starts to compute the steps that follow first. It returns nil if no such step is known. Otherwise first
// is in the queue, and the caller must call stop.
func (e *Executor) startLookahead(ctx context.Context, first *attempt, w *worker) *lookahead {
	l := &lookahead{e: e, w: w, begin: first.begin, firstStep: first.claim.step, inputs: inputsAfter(first.claim)}
	first.next = l.assumeNext(ctx, first)
	if first.next == nil {
		return nil
	}

	l.added = retry.NewWake()
	l.removed = retry.NewWake()
	l.done = make(chan struct{})
	ctx, l.cancel = context.WithCancelCause(ctx)
	e.lookaheads.Add(1)
	l.add(first)

	go l.run(ctx, first.next)
	return l
}

// run computes steps, starting with that of c, until none is known to follow.
func (l *lookahead) run(ctx context.Context, c *claim) {
	defer close(l.done)
	defer func() { // the worker computes the step again
		if p := recover(); p != nil {
			l.e.log.Error("step panicked", "run_id", l.w.run, "err", p, "stack", string(debug.Stack()))
		}
	}()

	// A reload can replace a pure agent with one that is not.
	for c != nil && l.awaitRoom(ctx) && l.e.isPure(c.agent) {
		c.startedUS = l.e.store.NowUS()
		a := &attempt{claim: c, worker: l.w}
		l.e.compute(ctx, a, func() { l.add(a) })

		a.next = l.assumeNext(ctx, a)
		c = a.next
		l.add(a)
	}
}

// assumeNext returns the claim that the commit of a is expected to make, or nil if the lookahead ends with a.
func (l *lookahead) assumeNext(ctx context.Context, a *attempt) *claim {
	if a.plan == nil {
		return nil
	}
	blocked := l.e.blocksSteps(l.w.pool) || l.e.reserve.low()
	if blocked || l.turnIsOver(a) {
		return nil
	}

	c := a.claim
	after := c.successor(a.plan, c.head, history.Uncommitted, 0, 0)
	after.grouped = true
	runStops := a.plan.endsRun() || c.pauseReason(after, a.plan, l.e.o.MaxContinue) != ""
	if runStops || history.NeedsUncommitted(after.step, after.bases) {
		return nil
	}

	if a.plan.next != agent.Continue {
		in, err := l.inputs.next(ctx, l.e)
		if err != nil {
			return nil // a commit reads the same rows, and reports the error
		}
		if in == nil {
			return nil
		}
		l.e.setInput(after, in)
	}
	return after
}

// turnIsOver reports whether other runs wait for a worker, and this one has had the steps or the time of one group.
func (l *lookahead) turnIsOver(a *attempt) bool {
	if !l.w.pool.saturated.Load() {
		return false
	}

	shares := l.e.groupShares()
	return a.claim.step-l.firstStep+1 >= maxGroupSteps/shares || time.Since(l.begin) >= maxGroupTime
}

// awaitRoom waits until another step may be computed. It returns false if the lookahead must end instead.
func (l *lookahead) awaitRoom(ctx context.Context) bool {
	for !l.stopping.Load() && ctx.Err() == nil {
		if l.hasRoom() {
			return true
		}
		l.removed.Wait(ctx)
	}
	return false
}

func (l *lookahead) hasRoom() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	shares := int(l.e.groupShares())
	return len(l.attempts) == 0 || len(l.attempts)*shares < maxAheadSteps && l.bytes*shares < maxAheadBytes
}

func (l *lookahead) add(a *attempt) {
	if a.plan != nil {
		a.plan.detach()
	}

	l.mu.Lock()
	l.attempts = append(l.attempts, a)
	l.bytes += a.memory()
	l.mu.Unlock()

	l.added.Signal()
}

// peek returns attempt number i of the queue, or nil if it has not been computed yet.
func (l *lookahead) peek(i int) *attempt {
	l.mu.Lock()
	defer l.mu.Unlock()

	if i >= len(l.attempts) {
		return nil
	}
	return l.attempts[i]
}

// await waits for the first attempt of the queue, and returns nil if there will be none. The step's deadline and the
// worker's context bound the wait.
func (l *lookahead) await() *attempt {
	for {
		if a := l.peek(0); a != nil {
			return a
		}

		select {
		case <-l.added:
		case <-l.done:
			return l.peek(0)
		}
	}
}

// pop removes the first attempt from the queue, and returns it.
func (l *lookahead) pop() *attempt {
	l.mu.Lock()
	defer l.mu.Unlock()

	a := l.attempts[0]
	l.attempts[0], l.attempts = nil, l.attempts[1:]
	l.bytes -= a.memory()
	l.removed.Signal()
	return a
}

// stop ends the lookahead, and discards the attempts in its queue. It waits for the step in flight, so that an agent
// never has two steps of one run at once.
func (l *lookahead) stop() {
	l.stopping.Store(true)
	l.removed.Signal()

	grace := time.AfterFunc(discardGrace, func() { l.cancel(errRewound) })
	<-l.done
	grace.Stop()
	l.cancel(nil)

	l.e.lookaheads.Add(-1)
	for _, a := range l.attempts {
		if !a.begin.IsZero() {
			l.e.m.discarded.Inc()
		}
	}
}

// memory returns the number of bytes of user data that an attempt holds.
func (a *attempt) memory() (n int) {
	if a.claim.input != nil {
		n = len(a.claim.input.Data)
	}
	if a.plan != nil {
		n += len(a.plan.state) + a.plan.dataSize()
	}
	return n
}

// queuedInputs reads a run's due inputs in the order of nextInput, without claiming them.
type queuedInputs struct {
	run        int64
	dueUS, row int64 // position of the last input that was read
	page       []*claimedInput
}

func inputsAfter(c *claim) queuedInputs {
	q := queuedInputs{run: c.run, dueUS: math.MinInt64}
	if c.input != nil {
		q.dueUS = c.input.dueUS
		q.row = c.input.row
	}
	return q
}

// The inputs of one transaction share their due time. SQLite seeks only by the first column of a row value, so one
// comparison with (due_us, id) would scan all of them again for each page.
const queuedInputsQuery = `SELECT ` + inputColumns + `
	FROM inbox i INDEXED BY inbox_pending
	WHERE run = ?1 AND due_us = ?2 AND id > ?3 AND ` + inbox.PendingSQL + `
	UNION ALL
	SELECT ` + inputColumns + `
	FROM inbox i INDEXED BY inbox_pending
	WHERE run = ?1 AND due_us > ?2 AND due_us <= ?4 AND ` + inbox.PendingSQL + `
	ORDER BY due_us, id`

// next returns the next due input, or nil if there is none.
func (q *queuedInputs) next(ctx context.Context, e *Executor) (*claimedInput, error) {
	if len(q.page) == 0 {
		if err := q.readPage(ctx, e); err != nil {
			return nil, err
		}
		if len(q.page) == 0 {
			return nil, nil
		}
	}

	in := q.page[0]
	q.page[0] = nil
	q.page = q.page[1:]
	return in, nil
}

// readPage reads the inputs for about one group. It passes over expired inputs.
func (q *queuedInputs) readPage(ctx context.Context, e *Executor) error {
	now := e.store.SteadyUS()
	shares := int(e.groupShares())
	n, size := 0, 0
	return sqlite.EachRow(context.WithoutCancel(ctx), e.store, "read queued inputs", queuedInputsQuery,
		[]any{q.run, q.dueUS, q.row, now}, func(rows *sql.Rows) error {
			in := &claimedInput{}
			if err := rows.Scan(in.dest()...); err != nil {
				return err
			}

			q.dueUS = in.dueUS
			q.row = in.row
			size += len(in.Data)
			if !in.expired(now) {
				q.page = append(q.page, in)
			}
			n++
			if n*shares >= maxGroupSteps || size*shares >= maxGroupBytes {
				return sqlite.SkipRest
			}
			return nil
		})
}
