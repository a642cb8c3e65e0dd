package executor

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"math"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
)

// This file assumes the claims of speculative steps. A wrong assumption only wastes a step, but the agent would see an input
// that it does not get. So a run qualifies only if it waits for inputs, and has no other that is due. An error also means
// that it does not qualify; the write then reports that error.

// speculateOn starts the step for an input that is about to be stored, or returns nil. run is 0 unless the input is the
// result of a call.
func (e *Executor) speculateOn(ctx context.Context, a *inbox.Arrival, run int64) (s *speculation) {
	name := runName{a.Tenant, a.Run}
	if !e.maySpeculate(a.Agent, a.Source) || !e.mayClaimEarly() {
		return nil
	}
	if !e.speculating.tryLock(name) {
		return nil
	}
	defer func() {
		if s == nil {
			e.speculating.unlock(name)
		}
	}()

	c := e.states.resting(run)
	if c == nil {
		c = e.readRun(ctx, a)
	}
	if c == nil {
		return nil
	}
	w := e.reserveWorker(c.run, e.pools[a.Agent])
	if w == nil {
		return nil
	}

	c.originalName = cmp.Or(c.originalName, a.RunText())
	if !c.isStored() {
		a.Assumed.Branch = c.branch
	}
	if a.Assumed.ArrivedUS == 0 { // the runs that wait for one message share it
		a.Assumed.ArrivedUS = e.store.NowUS()
		a.Assumed.SteadyUS = e.store.SteadyUS()
	}
	e.setInput(c, &claimedInput{
		ID:     a.ID,
		Type:   a.Type,
		Source: a.Source,
		Data:   a.Data,
		Origin: a.Origin,

		row:         math.MaxInt64, // newer than any restore
		atUS:        a.Assumed.ArrivedUS,
		dueUS:       cmp.Or(a.PositionUS, a.Assumed.SteadyUS),
		restoreMark: a.RestoreMark,
		correlation: cmp.Or(a.Correlation, a.ID),
		trace:       a.Trace,
		attributes:  a.Attributes,
	})
	return e.startSpeculation(w, c)
}

// speculateOnQueue starts the step for the only due input of w's run, such as a timer, or returns nil.
func (e *Executor) speculateOnQueue(ctx context.Context, w *worker) *speculation {
	isOrdinary := !w.isolated && !w.slow && e.timeouts.of(w.run) == nil
	if !isOrdinary || !e.maySpeculate(w.pool.name, "") {
		return nil
	}

	c, due, err := e.readResting(ctx, "r.id = ?2", w.run)
	if err != nil || due != 1 {
		return nil
	}
	in := &claimedInput{}
	if e.store.Get(ctx, nextInputQuery, []any{w.run}, in.dest()...) != nil || e.mayBeHeldUp(in) {
		return nil
	}

	if !e.speculating.tryLock(c.runName()) { // w has had the run since before the read
		return nil
	}
	e.setInput(c, in)
	return e.startSpeculation(w, c)
}

// mayBeHeldUp reports whether the claim might pass over a due input, or make it wait.
func (e *Executor) mayBeHeldUp(in *claimedInput) bool {
	maySkip := in.topic != "" && len(e.skip.Skips) > 0
	mayWait := e.store.Downtime().InputWaitUS(in.row, in.expiresUS) != 0 || e.catchUp.Load().MayDelay(in.row)
	return maySkip || mayWait || in.expired(e.store.SteadyUS())
}

// repeatSQL is true if the ID ?4 has been used in the run ?3 of the tenant ?2.
const repeatSQL = "EXISTS (SELECT 1 FROM seen WHERE tenant = ?2 AND run_name = ?3 AND input_id = ?4)"

// readRun returns the claim that an input would get, without that input, or nil.
func (e *Executor) readRun(ctx context.Context, a *inbox.Arrival) *claim {
	c, due, err := e.readResting(ctx, "r.tenant = ?2 AND r.name = ?3 AND NOT "+repeatSQL, a.Tenant, a.Run, a.ID)
	if errors.Is(err, sql.ErrNoRows) {
		return e.assumeNewRun(ctx, a)
	}
	if err != nil || due != 0 || c.agent != a.Agent {
		return nil
	}
	return c
}

var errNotResting = errors.New("the run does not wait for inputs")

// readResting reads the next claim of the run that a condition selects, and counts up to two of its due inputs. The
// arguments start at ?2.
func (e *Executor) readResting(ctx context.Context, condition string, args ...any) (_ *claim, due int, err error) {
	var row claimRow
	var rests bool
	err = e.store.Get(context.WithoutCancel(ctx), `SELECT r.status IN ('idle', 'ready', 'waiting'), (
			SELECT count(*) FROM (SELECT 1 FROM inbox i WHERE i.run = r.id AND i.due_us <= ?1 AND `+inbox.PendingSQL+` LIMIT 2)
		), `+claimSource+` WHERE `+condition,
		append([]any{e.store.SteadyUS()}, args...), append([]any{&rests, &due}, row.dest()...)...)
	if err != nil {
		return nil, 0, err
	}

	// A step that is discarded must not interrupt the functions of a run that continues.
	c := row.toClaim()
	awaitsInput := rests && row.next == agent.Wait && row.cancelInput == 0
	if !awaitsInput || !c.isPlain() {
		return nil, 0, errNotResting
	}

	e.states.peek(c)
	return c, due, nil
}

// assumeNewRun returns the first claim of a run that an input would create, or nil. Its rows have no IDs yet.
func (e *Executor) assumeNewRun(ctx context.Context, a *inbox.Arrival) *claim {
	var last string
	err := e.store.Get(context.WithoutCancel(ctx), `SELECT `+history.LastBranchSQL+`
		WHERE NOT `+repeatSQL+` AND NOT EXISTS (SELECT 1 FROM run WHERE tenant = ?2 AND name = ?3)`,
		[]any{nil, a.Tenant, a.Run, a.ID}, &last)
	if err != nil {
		return nil
	}
	branch, err := history.BranchIDAfter(last)
	if err != nil {
		return nil
	}

	state := []byte("null")
	return &claim{
		run:     -e.unstoredRuns.Add(1),
		tenant:  a.Tenant,
		name:    a.Run,
		agent:   a.Agent,
		branch:  branch,
		step:    1,
		attempt: 1,
		state:   state,
		bases:   []history.Base{{ID: history.Uncommitted, Size: int64(len(state))}},
		cached:  true,
	}
}
