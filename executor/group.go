package executor

import (
	"context"
	"errors"
	"time"

	"postrider/internal/sqlite"
)

// The steps of a pure agent have no side effects of their own, so they can be computed before their predecessors are
// durable, and be thrown away. A lookahead computes them while the worker commits, and each commit takes those that are
// ready by then, so no step waits for a later one. The steps of one commit are a group.
//
// A group is a series of calls of commitStep. Each call returns the run's real next claim, and the next step counts only
// if it was computed for that claim. So the history is one that single steps could have produced, and every fence works as
// before. TestPureHistoryEqualsOrdinaryHistory checks that.

// Limits of the groups in one transaction. All runs share them, because all other writes wait for that transaction. A
// group always has at least one step.
const (
	maxGroupSteps = 64
	maxGroupBytes = 256 << 10             // bytes of stored states and of effects
	maxGroupTime  = 10 * time.Millisecond // time in the writer, without the fsync
)

// groupShares returns the number of runs that share the limits.
func (e *Executor) groupShares() int64 { return max(e.lookaheads.Load(), 1) }

// commitGroups commits the steps of a lookahead, starting with that of the claim c, and then stops it. It returns the
// claim on the run's next step, if any.
func (e *Executor) commitGroups(ctx context.Context, c *claim, w *worker, l *lookahead) (*claim, error) {
	w.looksAhead = true
	defer func() { l.stop(); w.looksAhead = false }()

	for limit := maxGroupSteps; ; {
		w.claim.Store(c.token)
		first := l.await()
		w.claim.Store(0)

		if first == nil {
			return c, nil
		}
		if first.plan == nil || limit == 0 {
			return e.finishStep(ctx, c.adopt(l.pop()))
		}

		var g group
		err := e.write(ctx, func(tctx context.Context, tx *sqlite.Tx) error {
			g = e.commitGroup(tctx, tx, c, l, limit, ctx.Err() != nil)
			e.noteClaim(w, g.next)
			return g.err
		})
		switch {
		case g.err != nil && errors.Is(err, g.err):
			// Commit the predecessors of the step that failed. It then comes first, and fails as a single step does.
			limit = len(g.steps)
			continue
		case err != nil:
			e.countAttempt(l.pop(), "error")
			return nil, err
		}

		for _, a := range g.steps {
			l.pop()
			e.announceCommit(ctx, a.claim, a.plan, false)
			e.countAttempt(a, "ok")
		}
		if len(g.steps) > 1 {
			w.lastBackOff = 0
		}
		if !g.asAssumed {
			if g.steps[len(g.steps)-1].next != nil {
				w.backOff()
			}
			return g.next, nil
		}
		c, limit = g.next, maxGroupSteps
	}
}

// backOff makes the worker take single steps after a wrong assumption. Their number doubles until steps share a commit
// again, so that a run whose next input keeps changing, as with Options.Latest, is not slower than an ordinary one. A single
// step also yields to the runs that wait for a worker.
func (w *worker) backOff() {
	w.lastBackOff = min(max(2*w.lastBackOff, 1), maxAheadSteps)
	w.singleSteps = w.lastBackOff
}

// group is the result of commitGroup.
type group struct {
	// steps are the committed attempts. Their claims are the stored ones, not those that the lookahead has assumed.
	steps []*attempt
	// next is the claim on the step after the group, or nil if the run takes no step now.
	next *claim
	// asAssumed means that next is the step that the lookahead has assumed, so its further attempts are still valid.
	asAssumed bool
	// err is the error of a step's commit. If it is set, the transaction must be rolled back.
	err error
}

// commitGroup commits up to limit of the steps that the lookahead has ready. c is the claim on the first of them. If the
// worker has been cancelled, it releases the run after one step.
func (e *Executor) commitGroup(
	ctx context.Context, tx *sqlite.Tx, c *claim, l *lookahead, limit int, cancelled bool,
) group {
	g := group{next: c, asAssumed: true}
	shares := int(e.groupShares())
	deadlineUS := e.store.SteadyUS() + maxGroupTime.Microseconds()/int64(shares)

	for size := 0; g.asAssumed && len(g.steps) < limit; {
		a := l.peek(len(g.steps))
		if a == nil || a.plan == nil {
			break
		}
		if len(g.steps) > 0 && a.plan.occurred > tx.NowUS { // its timers would count from before the step
			break
		}

		a = g.next.adopt(a)
		yield := cancelled || (a.next == nil && e.mustYield(l.w, a.claim))
		if g.next, g.err = e.commitStep(ctx, tx, a, yield); g.err != nil {
			break
		}
		g.steps = append(g.steps, a)
		g.asAssumed = sameStep(g.next, a.next)

		size += len(a.plan.encoded.Bytes) + a.plan.dataSize()
		full := len(g.steps) >= maxGroupSteps/shares || size*shares >= maxGroupBytes
		if full || e.store.SteadyUS() >= deadlineUS {
			break
		}
	}
	return g
}

// sameStep reports whether a step that is computed for the claim assumed is also the step of the claim c. Both follow the
// same step, so only the input and its cause can differ.
func sameStep(c, assumed *claim) bool {
	return c != nil && assumed != nil && c.grouped && c.cause == assumed.cause && c.input.equal(assumed.input)
}

// adopt returns a copy of a with the claim c, which must be for the same step.
func (c *claim) adopt(a *attempt) *attempt {
	if c == a.claim {
		return a
	}

	c.startedUS = a.claim.startedUS
	if a.plan != nil {
		a.plan.encoded.Rebase(c.bases)
	}

	adopted := *a
	adopted.claim = c
	return &adopted
}
