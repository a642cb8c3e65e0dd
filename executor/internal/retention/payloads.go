package retention

import (
	"context"
	"math"

	"postrider/internal/sqlite"
)

// pruneMessages deletes a batch of what finished messages have left behind.
func (c *Cleaner) pruneMessages(ctx context.Context) (more bool, err error) {
	if more, err = c.trimPayloads(ctx); more || err != nil {
		return more, err
	}
	return c.pruneRetained(ctx)
}

// trimPayloads deletes the payloads of finished device messages that removeShipped cannot reach while the uplink is behind.
func (c *Cleaner) trimPayloads(ctx context.Context) (more bool, err error) {
	prunesSteps := c.policy.KeepSteps != 0 || c.policy.KeepFor != 0
	untilUS := c.store.NowUS() - c.policy.KeepShipped.Microseconds()
	if c.pass.overBudget {
		untilUS = math.MaxInt64
	} else if c.policy.KeepShipped == 0 || !prunesSteps {
		return false, nil
	}

	trimmed, more, err := c.payloads.Trim(ctx, c.store, untilUS)
	if sqlite.IsDamage(err) {
		c.warnOfDamage(err)
		return more, nil
	}

	c.pass.removed += trimmed
	return more, err
}
