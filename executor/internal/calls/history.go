package calls

import (
	"context"

	"postrider/internal/sqlite"
)

// Rewind undoes the calls of a run's steps after step to, and returns them. The run's new branch must be open. If the
// rewind has retracted the last event about a call, it is emitted again, so that consumers do not take an earlier one
// for its status.
func Rewind(ctx context.Context, tx *sqlite.Tx, run, to int64) (undone []*Call, err error) {
	err = each(ctx, tx, func(c *Call) error {
		if c.Step > to && !c.Undone {
			c.Undone = true
			undone = append(undone, c)
			if c.Finished() {
				c.reportedStep = noEvent // all its events are retracted with its step
			}
			if c.Status == Pending || c.Status == AwaitingApproval {
				return c.withdraw(ctx, tx)
			}
		}

		if c.reportedStep >= to {
			return c.change(ctx, tx, c.Status)
		}
		return c.save(ctx, tx)
	}, `SELECT id
		FROM call
		WHERE run = ?1 AND (undone = 0 AND step > ?2 OR reported_step >= ?2)
		ORDER BY step, id`, run, to)
	return undone, err
}

// EachUnfinished visits the unfinished calls of all runs.
func EachUnfinished(ctx context.Context, tx *sqlite.Tx, visit func(c *Call) error) error {
	return each(ctx, tx, visit, "SELECT id FROM call INDEXED BY call_unfinished WHERE finished = 0 ORDER BY run, id")
}

// Restored makes every unfinished call uncertain, because the database has lost whatever happened after it was copied.
func Restored(ctx context.Context, tx *sqlite.Tx) error {
	return EachUnfinished(ctx, tx, func(c *Call) error {
		c.RepeatRisk = max(c.RepeatRisk, riskSameKey)
		c.ReplayUS = max(c.ReplayUS, tx.SteadyUS-c.NextUS, 1)
		if c.Status == Uncertain {
			return c.save(ctx, tx)
		}
		return c.MarkUncertain(ctx, tx,
			"the database was restored or copied while the call was "+c.Status+", so it may have been performed since")
	})
}
