package executor

import (
	"context"
	"time"

	"postrider/executor/internal/calls"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// A step starts early if it starts before its claim is committed. The writer keeps that transaction open, so a chain
// of writes costs one fsync:
//
//	input or result, and claim ──open──▶ step ──open──▶ start of the next call ──▶ COMMIT ──▶ tool, relay, PUBACK
//
// The transaction may be rolled back, and the claim's row IDs and token may then mean something else. So a worker
// writes only through Executor.write, and calls Settle before it relies on a read or reports a failure.

// resendPeriod is how long after a crash a sender may repeat the input that has caused it.
const resendPeriod = time.Hour

// mayStartEarly reports whether c's step has no effect outside its commit, and is likely to finish in time. A workflow
// executes the functions of ctx.run only in steps without input.
func (e *Executor) mayStartEarly(w *worker, c *claim) bool {
	switch {
	case c.state == nil: // the read pool may not have its checkpoint
		return false
	case c.input == nil, c.cancelled, c.attempt > 1, c.isolated, !w.pool.quick.Load():
		return false
	}

	caution := resendPeriod
	if c.input.Source == inbox.SourceCall {
		caution = e.o.Alone
	}
	return (c.grouped || e.IsWorkflow(c.agent)) && time.Since(e.recoveredAt) >= caution
}

// noteClaim follows the write of w's claim, which may be nil.
func (e *Executor) noteClaim(w *worker, c *claim) {
	if c != nil && c.alone {
		e.alone.Store(w)
	}
}

// keepTxOpen keeps the transaction of w's claim open for its step if it can, and then sets w.early.
func (e *Executor) keepTxOpen(ctx context.Context, tx *sqlite.Tx, w *worker) error {
	// A crash of this step would leave no trace, and would count against a step that the database shows alone.
	if other := e.alone.Load(); other != nil {
		tx.AfterCommit(func() { e.alone.CompareAndSwap(other, nil) })
		return runstate.Excuse(ctx, tx)
	}

	w.early = tx.Hold()
	return nil
}

// discardIfLost follows the write that has started w early. If that has lost a new run, another one may get its ID, and
// must not wait long for the step.
func (w *worker) discardIfLost() {
	if !w.early.Committed() {
		grace := time.AfterFunc(discardGrace, func() { w.cancel(errRewound) })
		context.AfterFunc(w.ctx, func() { grace.Stop() })
	}
}

// earlyRunner is a CallRunner that can start a call in the transaction that stores it.
type earlyRunner interface {
	StartEarly(tx *sqlite.Tx, tool string, row int64) bool
}

// startCalls offers the stored calls of a step to the runner, and reports whether that leaves it nothing to scan for.
func (e *Executor) startCalls(tx *sqlite.Tx, requests []calls.Request) (all bool) {
	runner, all := e.o.Calls.(earlyRunner)
	for i := 0; all && i < len(requests); i++ {
		r := &requests[i]
		all = r.ReadyRow != 0 && runner.StartEarly(tx, r.Tool, r.ReadyRow)
	}
	return all
}
