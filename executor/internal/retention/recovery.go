package retention

import (
	"context"
	"time"

	"postrider/internal/sqlite/chain"
	"postrider/outbox"
)

// A fold may request the records that it has not confirmed, and a restored receiver needs the commands that it has
// receipted. The disk budget deletes these last, and only if that helps.

const (
	// Once the budget is exceeded, a record could be deleted as soon as it is shipped, before a fold can request it
	// again. So a fold gets the time for a poll, or for catching up with the backlog of an outage.
	pollGrace    = 2 * time.Minute
	backlogGrace = time.Hour
	// backlogAge is the age from which a pending record shows an outage.
	backlogAge = 10 * time.Second
)

// These queries for sumRows estimate the bytes of each branch's shipped records, and of each block that only receipted
// commands pin.
var (
	shippedSizesQuery = `SELECT b.id, 160 * (b.shipped - max(b.gone_lsn, b.fork_lsn)) + COALESCE((
			SELECT b.shipped_bytes - o.bytes + length(o.data)
			FROM ` + chain.Records.At("b.id", "max(b.gone_lsn, b.fork_lsn) + 1") + `
		), 0)
		FROM branch b
		WHERE b.id > ? AND b.id <= ? AND b.shipped > max(b.gone_lsn, b.fork_lsn)`

	commandSizesQuery = `SELECT r.row, (
			SELECT sum(160 + length(o.data)) FROM ` + chain.Records.Walk("r.row", "o.lsn > r.low + 1") + `
		)
		FROM remains r
		CROSS JOIN outbox p ON p.id = r.row
		WHERE r.what = 4 AND r.row > ?1 AND r.row <= ?2 AND NOT ` + stillPinnedSQL("NULL")
)

// otherData estimates the size that would be left without any shipped records. That reads every branch, so a stage does it
// once.
func (c *Cleaner) otherData(ctx context.Context) (int64, error) {
	if c.pass.otherData == 0 {
		left := c.space.used
		for _, query := range []string{shippedSizesQuery, commandSizesQuery} {
			_, size, err := sumRows(ctx, c.store, query, 0, unlimited, left)
			if err != nil {
				return 0, err
			}
			left -= size
		}
		c.pass.otherData = max(left, 1)
	}
	return c.pass.otherData, nil
}

// recoveryLimit returns the size above which the records for recovery are deleted. Where other data alone exceeds the budget
// or the disk, deleting them cannot free enough. The limit then only bounds their growth, in case a fold never returns.
func (c *Cleaner) recoveryLimit(ctx context.Context) (int64, error) {
	s := &c.space
	if s.used <= s.lastResort.limit {
		return s.lastResort.high, nil
	}

	other, err := c.otherData(ctx)
	forBudget, forDisk := s.inBudget.high, s.intake.high
	if other > s.inBudget.limit {
		forBudget = other + s.inBudget.limit/2
	}
	if float64(s.used-other) < -s.headroom { // new records may take half of the space that was left
		forDisk = max(other, c.pressure.refusedAt) + max(s.free, minDisk/4)
	}
	return min(forBudget, forDisk), err
}

// removeRecoveryRecords deletes a batch of the records for recovery if it must, and updates the grace of unconfirmed ones.
func (c *Cleaner) removeRecoveryRecords(ctx context.Context) (more bool, err error) {
	if more, err := c.sweepAll(ctx); more || err != nil { // the commands of the last batch
		return more, err
	}
	needed, err := c.lastResort(ctx, c.space.lastResort.high)
	if err != nil {
		return false, err
	}
	if !needed {
		return false, nil
	}

	limit, err := c.recoveryLimit(ctx)
	if err == nil && c.space.used > limit {
		more, err = c.removeCommandsOrUnconfirmed(ctx)
	}
	if err != nil {
		return more, err
	}
	if more && c.budget.Grace != backlogGrace {
		return true, nil
	}

	// The long grace ends once the backlog is shipped, and a record has used it up.
	switch unsent, err := outbox.New(c.store, "").Summary(ctx); {
	case err != nil:
		return false, err
	case unsent.Pending > unsent.DevicePending && c.store.NowUS()-unsent.OldestUS > backlogAge.Microseconds():
		c.budget.Grace = backlogGrace
	case c.pass.unconfirmed || c.budget.Grace == 0:
		c.budget.Grace = pollGrace
	}
	return more, nil
}

// removeCommandsOrUnconfirmed deletes the oldest receipted commands, or else the oldest records that are past their grace.
func (c *Cleaner) removeCommandsOrUnconfirmed(ctx context.Context) (more bool, err error) {
	grace := c.budget.Grace
	if c.space.headroom <= 0 {
		grace = min(grace, pollGrace)
	}
	lastSeq, err := c.lastPastGrace(ctx, grace)
	if err != nil {
		return false, err
	}

	// The last records before an outage are the likeliest to be missing at a fold, and too few to make a difference.
	few := (c.space.lastResort.limit - c.space.lastResort.high) / 4
	_, commands, err := sumRows(ctx, c.store, commandSizesQuery, 0, unlimited, few)
	if err != nil {
		return false, err
	}
	_, shipped, err := sumRows(ctx, c.store, rowSizeQueries[2], 0, lastSeq, few-commands)
	if err != nil {
		return false, err
	}
	if commands+shipped < few {
		return false, nil
	}

	if more, err = c.unpinOldestCommands(ctx); more || err != nil {
		if more && c.throttle.Allow("receipted") {
			c.log.Warn("deleting receipted commands that a restored receiver may still need", "cause", c.cause())
		}
		return more, err
	}

	before := c.budget.Deleted.Records
	more, err = c.removeForSpace(ctx, lastSeq, nil)
	c.budget.Deleted.Unconfirmed += c.budget.Deleted.Records - before
	c.pass.unconfirmed = more
	if more && c.throttle.Allow("unconfirmed") {
		c.log.Warn("deleting shipped records that a fold may still need; see postrider outbox folds", "cause", c.cause())
	}
	return more, err
}

// lastPastGrace returns the last shipment up to the horizon that was made at least grace ago.
func (c *Cleaner) lastPastGrace(ctx context.Context, grace time.Duration) (seq int64, err error) {
	old := c.horizon()
	if grace > 0 {
		old, err = c.watermarksAt(ctx, grace)
	}
	return min(old.ship, c.horizon().ship), err
}
