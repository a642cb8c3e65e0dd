package runner

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/executor/internal/validate"
	"postrider/internal/secret"
	"postrider/internal/sqlite"
)

// A transactional tool acts only on the node's database. One transaction starts its call, has its effects and stores its
// result. So the call is pending until it has had its effect, whatever crashes, and is never uncertain.

// Transaction is an executor.Tx.
type Transaction interface {
	Context() context.Context
	Do(context.Context, sqlite.Unit) error
	Serve(*calls.Call)
	Commit(ctx context.Context, outcome sqlite.Unit) error
	Rollback() error
}

type transactionalTool interface {
	// Within returns the tool for one attempt.
	Within(Transaction) agent.Tool
}

// IsTransactional reports whether a tool acts only through a transaction.
func (r *Runner) IsTransactional(name string) bool {
	_, ok := r.tools[name].(transactionalTool)
	return ok
}

// transact is perform for a transactional tool. A shutdown rolls the attempt back, because the next start can repeat it.
func (r *Runner) transact(ctx context.Context, s *slot, tool transactionalTool) {
	a := attempt{outcome: outcomeUncertain, text: "the tool called runtime.Goexit"}
	defer func() {
		if p := recover(); p != nil {
			a.text = fmt.Sprintf("the tool panicked: %v", p)
			if r.throttle.Allow("panic of " + s.q.tool) {
				r.log.Error("tool panicked", "tool", s.q.tool, "stack", string(debug.Stack()))
			}
		}
		r.endTransaction(ctx, s, a)
	}()
	a = r.attemptTransaction(ctx, s, tool)
}

// attemptTransaction commits the call if it succeeds. The outcome is empty if the call was not due.
func (r *Runner) attemptTransaction(ctx context.Context, s *slot, tool transactionalTool) attempt {
	name := s.q.tool
	if _, err := r.prepare(ctx, r.tools[name], name, s); err != nil {
		return unreachable(err)
	}
	needsApproval := r.needsApproval(ctx, name)

	tx, err := r.o.Begin(ctx)
	if err != nil {
		return unreachable(err)
	}
	defer tx.Rollback() //nolint:errcheck // it is needed only after a panic

	request, err := r.start(ctx, tx.Do, s, needsApproval)
	if err == nil && request == nil { // the call may have got another status
		err = tx.Commit(ctx, func(context.Context, *sqlite.Tx) error {
			if s.call != nil { // the transaction is being repeated, and the call has become due meanwhile
				return sqlite.ErrRolledBack
			}
			return nil
		})
		r.o.Notify()
	}
	if err != nil {
		return unreachable(err)
	}
	if request == nil {
		return attempt{}
	}
	tx.Serve(s.call)

	begin := time.Now()
	r.invoked.Store(s.row, &invocation{request, begin.Add(sqlite.TurnLimit)})
	defer r.invoked.Delete(s.row)

	bound := tool.Within(tx)
	a := r.invoke(tx.Context(), bound, *request, r.attemptTimeout(bound))
	a.size = 0 // the budget for results would wait for commits, which wait for this transaction
	a, _ = r.loadResult(ctx, a)
	r.m.duration.Observe(time.Since(begin).Seconds())

	if a.outcome == outcomeOK {
		err = r.commitResult(ctx, tx, s.row, a)
	} else {
		err = tx.Rollback()
	}

	// A tool may turn any error into a failure, but a slow transaction or a full disk is no reason to fail a workflow.
	failureStands := a.outcome == outcomeError && isRefusal(err)
	if err != nil && !failureStands {
		return unreachable(err)
	}
	return a
}

// isRefusal reports whether a transaction has failed because of its content.
func isRefusal(err error) bool {
	kinds := []error{sqlite.ErrConstraint, validate.ErrInvalid, validate.ErrNotFound, validate.ErrConflict}
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

func (r *Runner) commitResult(ctx context.Context, tx Transaction, row int64, a attempt) error {
	return r.changeWith(ctx, tx.Commit, row, func(ctx context.Context, tx *sqlite.Tx, c *calls.Call) error {
		if c.Status != calls.Started { // the transaction is being repeated
			return sqlite.ErrRolledBack
		}
		return c.FinishWith(ctx, tx, agent.CallResult{Status: agent.CallOK, Result: a.result})
	})
}

// endTransaction stores why an attempt has been rolled back, if it has. Each call has its own backoff, so that one whose
// data keeps failing delays no other.
func (r *Runner) endTransaction(ctx context.Context, s *slot, a attempt) {
	name := s.q.tool
	isDecided := a.outcome == outcomeOK || a.outcome == outcomeError
	if a.outcome == "" || !isDecided && ctx.Err() != nil {
		return
	}
	if !isDecided {
		a.outcome = outcomeUnreachable
		if r.throttle.Allow("transaction of " + name) {
			r.log.Error("transaction of a tool was rolled back; its call waits for a retry", "tool", name,
				"err", secret.Private{Summary: "see calls ls", Text: a.text})
		}
	}
	r.m.attempts.WithLabelValues(name, a.outcome).Inc()

	if a.outcome != outcomeOK {
		err := r.change(context.WithoutCancel(ctx), s.row, func(ctx context.Context, tx *sqlite.Tx, c *calls.Call) error {
			return r.applyRollback(ctx, tx, c, a)
		})
		if err != nil && !errors.Is(err, validate.ErrNotFound) { // the call is still due
			s.q.unreachable(s.row, err.Error())
			return
		}
	}
	s.q.reached()
}

func (r *Runner) applyRollback(ctx context.Context, tx *sqlite.Tx, c *calls.Call, a attempt) error {
	if c.Status != calls.Pending {
		return nil
	}

	c.Transactional = true
	if a.outcome == outcomeError {
		c.Attempts++
		return c.FinishWith(ctx, tx, agent.CallResult{Status: agent.CallError, Error: a.text, Structured: a.structured})
	}

	delay := max(repeatBackoff.Limit(int(c.Failures)), min(a.retryAfter, maxRetryAfter))
	c.Failures++
	r.limitUnattendedWorkflow(tx, c)
	return c.NotReached(ctx, tx, a.text, delay)
}
