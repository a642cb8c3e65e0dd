package retention

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
)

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
	if c.policy.expiryPeriod() == 0 {
		return false, nil
	}

	keep := max(cmp.Or(c.policy.KeepFinished, c.policy.KeepIdle), c.policy.KeepShipped).Microseconds()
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
		for removed = 0; removed < batchRows; removed++ {
			if found, err := expireTombstone(ctx, tx, keep); err != nil || !found {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("delete old tombstones: %w", err)
	}

	c.pass.removed += removed
	return removed == batchRows, nil
}

// expireTombstone deletes the oldest tombstone if it is more than keep microseconds old.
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
	_, _, err = tx.Exec(ctx, "DELETE FROM removed_branch WHERE tenant = ? AND run_name = ?", tenant, name)
	if err != nil {
		return false, err
	}
	_, _, err = tx.Exec(ctx, "DELETE FROM tombstone WHERE tenant = ? AND name = ?", tenant, name)
	return true, err
}
