package retention

import (
	"context"
	"database/sql"
	"fmt"
	"math"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// pruneSteps prunes the old steps of a batch of runs. A run keeps its newest KeepSteps steps and those younger than
// KeepFor. Abandoned steps are pruned with the step that their rewind returned to.
func (c *Cleaner) pruneSteps(ctx context.Context) (more bool, err error) {
	if c.policy.KeepSteps == 0 && c.policy.KeepFor == 0 {
		return false, nil
	}

	old := watermarks{checkpoint: math.MaxInt64}
	if c.policy.KeepFor > 0 {
		if old, err = c.watermarksAt(ctx, c.policy.KeepFor); err != nil {
			return false, err
		}
	}
	return c.prune(ctx, max(1, c.policy.KeepSteps), old.checkpoint)
}

// pruneToHorizon is pruneSteps for the disk budget.
func (c *Cleaner) pruneToHorizon(ctx context.Context) (more bool, err error) {
	before := c.pass.prunes
	more, err = c.prune(ctx, 1, c.horizon().checkpoint)
	c.budget.Deleted.Steps += int64(c.pass.prunes - before)
	return more, err
}

// prune prunes the steps up to the checkpoint ID old from a batch of runs, except for the newest keep of each.
func (c *Cleaner) prune(ctx context.Context, keep, old int64) (more bool, err error) {
	rows := c.batch().rows
	list, err := c.pruneCandidates(ctx, keep, old, rows)
	if err != nil {
		return false, err
	}
	if len(list) == 0 {
		return false, nil
	}

	next := list[len(list)-1].run
	var plans []*prunePlan
	var steps int
	for _, p := range list {
		if err := p.plan(ctx, c.store, old); sqlite.IsDamage(err) {
			c.warnOfDamage(err)
			continue
		} else if err != nil {
			return false, fmt.Errorf("find old steps of run %d: %w", p.run, err)
		}
		if p.to == p.oldest && len(p.truncate) == 0 {
			continue
		}
		next = min(next, p.run-1) // this run may have more to prune
		plans = append(plans, p)
		steps += max(1, int(p.to-p.oldest))
		if len(plans) == rows/2 || steps >= 8*rows {
			break
		}
	}

	if len(plans) > 0 {
		err := c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			for _, p := range plans {
				if err := p.apply(ctx, tx); err != nil {
					return fmt.Errorf("prune steps of run %d: %w", p.run, err)
				}
			}
			return nil
		})
		if sqlite.IsDamage(err) {
			c.warnOfDamage(err)
			next = plans[len(plans)-1].run
		} else if err != nil {
			return false, err
		}
	}

	c.pass.run = next
	c.pass.prunes += steps
	return true, nil
}

// pruneCandidates returns an empty plan for each of the next runs that have more steps than they must keep, and
// that have started by the checkpoint ID old.
func (c *Cleaner) pruneCandidates(ctx context.Context, keep, old int64, limit int) (list []*prunePlan, err error) {
	// Steps without input take their cause from the last step that had one, so that step is kept with them.
	err = sqlite.EachRow(ctx, c.store, "list runs with old steps",
		`SELECT r.id, r.live, r.oldest, b.head_step + 1 - max(?2, r.continues)
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id > ?1 AND r.oldest < b.head_step + 1 - max(?2, r.continues)
			AND `+chain.Steps.LowerBound("b.id", "0")+` <= ?4
		ORDER BY r.id LIMIT ?3`,
		[]any{c.pass.run, keep, limit, old},
		func(rows *sql.Rows) error {
			p := &prunePlan{steps: int64(limit)}
			list = append(list, p)
			return rows.Scan(&p.run, &p.live, &p.oldest, &p.limit)
		})
	return list, err
}
