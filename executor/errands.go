package executor

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"postrider/internal/sqlite"
)

// register notes which agents this process hosts and which routes it has, for every process that takes inputs. Runs that
// waited for either are looked at again.
func (e *Executor) register(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, "UPDATE meta SET max_record = ?, min_free = ?, max_wal = ?, max_backlog = ?, max_tenant_backlog = ? WHERE id = 1",
		e.o.MaxRecord, e.o.Limits.MinFree, e.o.Limits.MaxWAL, e.o.Limits.MaxBacklog, e.o.Limits.MaxTenantBacklog)
	if err != nil {
		return fmt.Errorf("register limits: %w", err)
	}
	if _, _, err := tx.Exec(ctx, "UPDATE agent SET hosted = 0"); err != nil {
		return fmt.Errorf("register agents: %w", err)
	}
	for name, a := range e.agents {
		_, _, err := tx.Exec(ctx, `INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES (?1, ?2, 1, ?3, ?3)
			ON CONFLICT (name) DO UPDATE SET kind = ?2, hosted = 1, last_us = ?3`, name, kindOf(a), tx.NowUS)
		if err != nil {
			return fmt.Errorf("register agent %s: %w", name, err)
		}
	}
	if _, _, err := tx.Exec(ctx, "DELETE FROM route"); err != nil {
		return fmt.Errorf("register routes: %w", err)
	}
	for name, r := range e.o.Routes {
		if _, _, err := tx.Exec(ctx, "INSERT INTO route (agent, node, best_effort) VALUES (?, ?, ?)", name, r.Node, r.BestEffort); err != nil {
			return fmt.Errorf("register route of agent %s: %w", name, err)
		}
	}
	_, _, err = tx.Exec(ctx, `UPDATE run SET status = 'ready', wake_us = ?, updated_us = ? WHERE status = 'unhosted'
		AND (agent IN (SELECT name FROM agent WHERE hosted = 1) OR agent IN (SELECT agent FROM route))`, tx.SteadyUS, tx.NowUS)
	if err == nil {
		_, _, err = tx.Exec(ctx, "UPDATE inbox SET next_us = NULL WHERE run IS NULL AND next_us IS NOT NULL AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL")
	}
	if err != nil {
		return fmt.Errorf("look for inputs that waited for an agent: %w", err)
	}
	return nil
}

// runMaintenance routes unassigned inputs, expires input IDs and applies retention until ctx ends. Each task works in short
// transactions, so none delays a step for long. Retention runs only when the other two have no backlog.
func (e *Executor) runMaintenance(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	e.idsExpired = time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-e.wakeMaintenance:
		}
		timer.Reset(e.maintain(ctx))
	}
}

// maintain runs one round of maintenance and returns the delay until the next.
func (e *Executor) maintain(ctx context.Context) time.Duration {
	if e.runTask(ctx, "inputs could not be passed on; they wait", e.router.routeBatch) ||
		e.runTask(ctx, "expired input IDs could not be removed; will retry", e.expireIDs) {
		return 0
	}
	start := time.Now()
	if e.runTask(ctx, "retention failed; will retry", e.cleaner.runBatch) {
		return min(e.o.Poll, time.Since(start)) // retention gets at most half of the time
	}
	return e.o.Poll
}

// expireIDs removes one batch of expired input IDs. After the last batch it does nothing for a minute.
func (e *Executor) expireIDs(ctx context.Context) (more bool, err error) {
	if time.Since(e.idsExpired) < time.Minute {
		return false, nil
	}
	if more, err = expireIDs(ctx, e.store, e.o.DedupWindow); !more {
		e.idsExpired = time.Now()
	}
	return more, err
}

// runTask runs one batch of a maintenance task and reports whether more work is ready. Errors are throttled by message, so
// that one failing task cannot hide another.
func (e *Executor) runTask(ctx context.Context, failureMessage string, batch func(context.Context) (more bool, err error)) bool {
	more, err := func() (more bool, err error) {
		defer recoverAsError(&err)
		return batch(ctx)
	}()
	if err != nil && ctx.Err() == nil && e.throttle.Allow(failureMessage) {
		e.log.Error(failureMessage, "err", err) //nolint:sloglint // every caller passes a constant
	}
	return more && err == nil
}

// recoverAsError, when deferred, turns a panic into an error with its stack trace.
func recoverAsError(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
	}
}
