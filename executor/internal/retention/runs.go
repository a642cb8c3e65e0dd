package retention

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/waits"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// An expired run leaves no row behind. Two values in table meta stand for all such runs: expired_gen, from which the
// generations of new runs continue, and expired_branch, which tells a fold that a restore did not discard them. Input
// IDs stay in table seen until their window ends, and heads until the known folds have confirmed them (heads.go).
//
// Expiry scans the runs periodically, because an index by age would dirty a page in every step.

// expiryScanRuns is the number of runs that one query examines.
const expiryScanRuns = 1024

// expirableSQL is true if run r has been inactive long enough, and nothing about it is pending. ?1 and ?2 are the
// checkpoint and shipment watermarks for finished runs, ?3 and ?4 those for idle runs, and ?5 and ?6 those for empty
// ones. Shipments count as activity, because a rewind, a reopening or a restore appends records without taking a step.
// The run of a transaction's key has nothing but records, so it expires with them, at the shipment watermark ?7.
const expirableSQL = `(r.status IN ('done', 'failed') AND ?1 > 0 OR r.status = 'idle' AND max(?3, ?5) > 0
			OR ` + keySQL + ` AND ?7 > 0)
		AND r.name <> '` + record.NodeRun + `'
		AND NOT EXISTS (
			SELECT 1
			FROM branch b
			WHERE b.run = r.id
				AND (
					iif(
						` + keySQL + `,
						b.ship_seq > ?7,
						b.head_id > iif(r.status = 'idle', max(?3, ?5 * ` + emptySQL + `), ?1)
							OR b.ship_seq > iif(r.status = 'idle', max(?4, ?6 * ` + emptySQL + `), ?2)
					)
					OR b.shipped < b.exportable
					OR EXISTS (SELECT 1 FROM device_queue q WHERE q.id = b.id AND q.shipped < q.exportable)
					OR EXISTS (` + awaitedRecordSQL + `)
					OR EXISTS (
						SELECT 1
						FROM inbox i
						WHERE i.created_branch = b.id AND (` + awaitedInputSQL + ` OR i.outcome = 'dead')
					)
					OR EXISTS (` + awaitedHandOverSQL + `)
				)
		)
		AND NOT EXISTS (SELECT 1 FROM inbox i WHERE i.run = r.id AND ` + awaitedInputSQL + `)
		AND NOT EXISTS (
			SELECT 1
			FROM inbox i INDEXED BY inbox_stray
			WHERE i.run IS NULL AND i.tenant = r.tenant AND i.run_name = r.name AND ` + inbox.PendingSQL + `
		)
		AND NOT EXISTS (SELECT 1 FROM inbox i WHERE i.run = r.id AND i.outcome = 'dead')
		AND NOT EXISTS (SELECT 1 FROM remains p WHERE p.run = r.id AND p.what = 4)
		AND NOT EXISTS (SELECT 1 FROM call c WHERE c.run = r.id AND c.finished = 0)
		AND NOT EXISTS (
			SELECT 1
			FROM schedule s
			WHERE s.run_name = r.name AND r.tenant = '` + record.DefaultTenant + `'
		)`

// keySQL is true if run r has the records of a key of an app's transactions.
const keySQL = "r.agent = '" + record.TxAgent + "'"

// hasKeysQuery is false if no run is that of a key. Unlike keySQL, it can use an index.
const hasKeysQuery = `SELECT EXISTS (
		SELECT 1 FROM run WHERE tenant = '` + record.DefaultTenant + `' AND name GLOB '` + record.TxRunPrefix + `*'
	)`

// emptySQL is true for the branch b of a run that has never had a state, as one whose only input became a dead letter.
const emptySQL = "(b.head_step = 0 AND b.parent IS NULL)"

// awaitedInputSQL is true if inbox row i is pending. It leaves out call results, which stay pending only in a run that has
// cancelled its calls as it ended. For the disk budget, which sets ?5, it also leaves out the timers of a run r that has
// ended, because they never fire.
const awaitedInputSQL = inbox.PendingSQL + " AND NOT " + inbox.ResultSQL +
	" AND NOT (?5 > 0 AND r.status <> 'idle' AND i.run IS r.id AND i.source = 'timer' AND i.created_branch IS NOT NULL)"

// awaitedRecordSQL selects the dead letters of branch b, and its commands without a receipt.
const awaitedRecordSQL = `SELECT 1
	FROM dead d
	WHERE d.branch = b.id AND ` + UndeliveredSQL + `
	UNION ALL
	SELECT 1
	FROM unreceipted u
	WHERE u.branch = b.id`

// awaitedHandOverSQL selects the commands that branch b created, and that are on their way on a branch of the run
// ~node.
const awaitedHandOverSQL = `SELECT 1
	FROM outbox o
	CROSS JOIN branch n ON n.id = o.branch
	WHERE o.creator_branch = b.id
		AND (
			o.lsn > n.shipped
			OR EXISTS (SELECT 1 FROM dead d WHERE d.branch = n.id AND d.lsn = o.lsn AND ` + UndeliveredSQL + `)
			OR EXISTS (SELECT 1 FROM unreceipted u WHERE u.branch = n.id AND u.lsn = o.lsn)
		)`

// expiryPeriod returns the shorter of the periods after which runs expire, or 0 if none do. Without KeepShipped,
// records stay forever, and so do their runs.
func (p *Policy) expiryPeriod() time.Duration {
	switch {
	case p.KeepShipped == 0:
		return 0
	case p.KeepFinished > 0 && p.KeepIdle > 0:
		return min(p.KeepFinished, p.KeepIdle)
	}
	return max(p.KeepFinished, p.KeepIdle)
}

// WarnOfDelayedExpiry logs a warning if runs will stay longer than their own period says.
func (c *Cleaner) WarnOfDelayedExpiry() {
	if period := c.policy.expiryPeriod(); period > 0 && period < c.policy.KeepShipped {
		c.log.Warn("runs expire no sooner than their shipped records; lower --keep-shipped to remove them earlier",
			"period", period, "keep_shipped", c.policy.KeepShipped)
	}
}

// expireRuns removes a batch of finished and idle runs. An index by age would cost a page in every step, so it scans
// table run instead, eight times in a period and at least hourly, and in each pass for the disk budget.
func (c *Cleaner) expireRuns(ctx context.Context) (more bool, err error) {
	if c.pass.expiryRun == 0 {
		period, err := c.searchPeriod(ctx)
		if err != nil {
			return false, err
		}
		now := c.store.SteadyUS()
		due := period != 0 && now >= c.nextExpiryUS
		if !due && !c.pass.overBudget {
			return false, nil
		}
		c.nextExpiryUS = now + min(time.Hour, period/8).Microseconds()
		c.workflows.startSearch()
	}

	limits, err := c.expiryLimits(ctx)
	if err != nil {
		return false, err
	}

	var last sql.NullInt64
	err = c.store.Get(ctx, "SELECT max(id) FROM (SELECT id FROM run WHERE id > ? ORDER BY id LIMIT ?)",
		[]any{c.pass.expiryRun, expiryScanRuns}, &last)
	if err != nil {
		return false, fmt.Errorf("list runs: %w", err)
	}
	if !last.Valid {
		return false, nil
	}

	rows := max(batchRows, c.batch().rows/8)
	runs, err := sqlite.RowIDs(ctx, c.store, "list expired runs",
		`SELECT r.id
		FROM run r
		WHERE r.id > ?8 AND r.id <= ?9 AND `+expirableSQL+`
		ORDER BY r.id LIMIT ?10`,
		append(limits, c.pass.expiryRun, last.Int64, rows)...)
	if len(runs) == rows {
		last.Int64 = runs[rows-1]
	}
	if err == nil {
		runs, err = c.workflows.exclude(ctx, c.store, runs)
	}
	if err == nil {
		err = c.expire(ctx, runs, limits)
	}
	if sqlite.IsDamage(err) {
		c.warnOfDamage(err)
		err = nil
	}

	c.pass.expiryRun = last.Int64
	return err == nil, err
}

// searchPeriod is expiryPeriod, unless only the runs of keys can expire.
func (c *Cleaner) searchPeriod(ctx context.Context) (time.Duration, error) {
	if period := c.policy.expiryPeriod(); period > 0 {
		return period, nil
	}

	var hasKeys bool
	if err := c.store.Get(ctx, hasKeysQuery, nil, &hasKeys); err != nil {
		return 0, fmt.Errorf("look for the runs of keys: %w", err)
	}
	if !hasKeys {
		return 0, nil
	}
	return c.policy.KeepShipped, nil
}

// expiryLimits returns the parameters of expirableSQL. A run stays until its records have been kept for KeepShipped.
func (c *Cleaner) expiryLimits(ctx context.Context) (limits []any, err error) {
	least, empty, err := c.runHorizons(ctx)
	if err != nil {
		return nil, err
	}

	for _, keep := range []time.Duration{c.policy.KeepFinished, c.policy.KeepIdle} {
		var steps, records watermarks
		if keep > 0 {
			if steps, err = c.watermarksAt(ctx, keep); err != nil {
				return nil, err
			}
			if records, err = c.watermarksAt(ctx, max(keep, c.policy.KeepShipped)); err != nil {
				return nil, err
			}
		}
		limits = append(limits, max(steps.checkpoint, least.checkpoint), max(records.ship, least.ship))
		least = watermarks{} // the state of an idle run is current
	}

	var keys watermarks
	if c.policy.KeepShipped > 0 {
		if keys, err = c.watermarksAt(ctx, c.policy.KeepShipped); err != nil {
			return nil, err
		}
	}
	return slices.Clip(append(limits, empty.checkpoint, empty.ship, max(keys.ship, empty.ship))), nil
}

// runHorizons returns the watermarks up to which the disk budget removes runs. A run stays until its records are deleted,
// which waits for the folds. The name of a finished run also stays for the deduplication window, and a low disk alone
// never frees it.
func (c *Cleaner) runHorizons(ctx context.Context) (finished, empty watermarks, err error) {
	if !c.pass.overBudget {
		return finished, empty, nil
	}

	empty = c.horizon()
	err = c.store.Get(ctx, "SELECT min(?1, COALESCE((SELECT min(seq) - 1 FROM ship_log), ?1))", []any{empty.ship}, &empty.ship)
	if err != nil {
		return finished, empty, fmt.Errorf("read ship log: %w", err)
	}
	if !c.pass.budgetExceeded {
		return finished, empty, nil
	}

	old, err := c.watermarksAt(ctx, c.policy.DedupWindow)
	return watermarks{checkpoint: min(empty.checkpoint, old.checkpoint), ship: min(empty.ship, old.ship)}, empty, err
}

// expire removes those of the runs that are still expirable, in one transaction.
func (c *Cleaner) expire(ctx context.Context, runs []int64, limits []any) error {
	folds, err := readKnownFolds(ctx, c.store)
	if err != nil {
		return err
	}
	if len(folds) > 0 {
		if runs, err = c.withoutUnconfirmed(ctx, runs, folds); err != nil {
			return err
		}
	}
	if len(runs) == 0 {
		return nil
	}

	var removed int
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		removed = 0
		for _, run := range runs {
			expired, err := expireRun(ctx, tx, run, limits, folds)
			if err != nil {
				return fmt.Errorf("expire run %d: %w", run, err)
			}
			if expired {
				removed++
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	c.pass.removed += removed
	c.m.expired.Add(float64(removed))
	return nil
}

// withoutUnconfirmed returns the runs of which the node has no record that a fold awaits. A run that ships another one
// afterwards is no longer expirable.
func (c *Cleaner) withoutUnconfirmed(ctx context.Context, runs []int64, folds knownFolds) (others []int64, _ error) {
	for _, run := range runs {
		var tenant, name string
		var seq int64
		err := c.store.Get(ctx, `SELECT r.tenant, r.name, s.seq
			FROM run r
			CROSS JOIN branch b ON b.run = r.id
			CROSS JOIN ship_log s ON s.seq = b.ship_seq
			WHERE r.id = ?
			ORDER BY s.seq DESC LIMIT 1`,
			[]any{run}, &tenant, &name, &seq)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return nil, fmt.Errorf("read the last shipment of run %d: %w", run, err)
		}
		if !folds.await(tenant, name, seq) {
			others = append(others, run)
		}
	}
	return others, nil
}

// expireRun removes a run if it is still expirable.
func expireRun(ctx context.Context, tx *sqlite.Tx, run int64, limits []any, folds knownFolds) (expired bool, err error) {
	var live, oldest, gens, shipSeq int64
	var tenant, name, branch string
	err = tx.Get(ctx, `SELECT
			r.tenant,
			r.name,
			r.live,
			r.oldest,
			r.gens,
			(SELECT max(+ulid) FROM branch WHERE run = r.id),
			(SELECT max(+ship_seq) FROM branch WHERE run = r.id)
		FROM run r
		WHERE r.id = ?8 AND `+expirableSQL,
		append(limits, run), &tenant, &name, &live, &oldest, &gens, &branch, &shipSeq)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	if err := noteExpired(ctx, tx, gens, branch); err != nil {
		return false, err
	}
	if folds.await(tenant, name, shipSeq) {
		if err := KeepHeads(ctx, tx, run); err != nil {
			return false, err
		}
	}
	return true, DeleteRun(ctx, tx, run, live, oldest)
}

func noteExpired(ctx context.Context, tx *sqlite.Tx, gens int64, branch string) error {
	_, _, err := tx.Exec(ctx, `UPDATE meta SET
			expired_gen = max(expired_gen, ?),
			expired_branch = max(expired_branch, ?)
		WHERE id = 1`,
		gens, branch)
	return err
}

// DeleteRun deletes a run and its branches, and queues its other rows for deletion by Sweep. live and oldest are the
// run's columns of those names. Its rows in ship_log expire by themselves.
func DeleteRun(ctx context.Context, tx *sqlite.Tx, run, live, oldest int64) error {
	if err := queueRun(ctx, tx, run, live, oldest); err != nil {
		return err
	}

	for _, q := range []string{
		"DELETE FROM resend WHERE branch IN (SELECT id FROM branch WHERE run = ?)",
		"DELETE FROM resend_vain WHERE branch IN (SELECT id FROM branch WHERE run = ?)",
		"DELETE FROM receipt WHERE branch IN (SELECT id FROM branch WHERE run = ?)",
		"DELETE FROM damage WHERE branch IN (SELECT id FROM branch WHERE run = ?)",
		waits.DeleteSQL,
		"DELETE FROM postrider_place WHERE run = ?", // a run whose start was dropped while it waited
		"DELETE FROM branch WHERE run = ?",
		"DELETE FROM run WHERE id = ?",
	} {
		if _, _, err := tx.Exec(ctx, q, run); err != nil {
			return err
		}
	}

	return nil
}

// oldTombstoneQuery selects the oldest tombstone that is more than ?2 microseconds old at steady time ?1. A tombstone
// stays until the rows of its run are deleted, because it frees their input IDs.
const oldTombstoneQuery = `SELECT
		t.tenant,
		t.name,
		t.gens,
		(SELECT COALESCE(max(g.ulid), '') FROM removed_branch g WHERE g.tenant = t.tenant AND g.run_name = t.name)
	FROM tombstone t
	WHERE t.seen_us <= ` + observedNow + ` - ?2
		AND NOT EXISTS (SELECT 1 FROM remains WHERE run = t.run AND what = 5)
	ORDER BY t.seen_us LIMIT 1`

// expireTombstones deletes a batch of the rows that stand for runs which an operator removed. They are kept as long as
// a finished run would have been, or an idle one if only those expire.
func (c *Cleaner) expireTombstones(ctx context.Context) (more bool, err error) {
	keep := max(cmp.Or(c.policy.KeepFinished, c.policy.KeepIdle, c.policy.DedupWindow), c.policy.KeepShipped).Microseconds()
	err = c.store.Get(ctx, oldTombstoneQuery,
		[]any{c.store.SteadyUS(), keep}, new(string), new(string), new(int64), new(string))
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("delete old tombstones: %w", err)
	}

	removed := 0
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		removed = 0
		for removed < batchRows {
			found, err := expireTombstone(ctx, tx, keep)
			if err != nil {
				return err
			}
			if !found {
				return nil
			}
			removed++
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("delete old tombstones: %w", err)
	}

	c.pass.removed += removed
	return removed == batchRows, nil
}

// expireTombstone deletes the oldest tombstone if it is more than keep microseconds old. releaseHeads then deletes its
// rows in table removed_branch.
func expireTombstone(ctx context.Context, tx *sqlite.Tx, keep int64) (found bool, err error) {
	var tenant, name, branch string
	var gens int64
	err = tx.Get(ctx, oldTombstoneQuery, []any{tx.SteadyUS, keep}, &tenant, &name, &gens, &branch)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	if err := noteExpired(ctx, tx, gens, branch); err != nil {
		return false, err
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM tombstone WHERE tenant = ? AND name = ?", tenant, name)
	return true, err
}
