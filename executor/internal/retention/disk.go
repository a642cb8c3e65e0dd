package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/units"
)

// The disk budget adds no way to delete steps, records or runs. It moves a horizon, and the stages treat the rows up to
// that as old enough:
//
//	0 ............... low ... high ........ limit ....... budget
//	                   |<-------|  headroom   |    WAL     |
//	                    one pass
//
// A pass starts as soon as the data exceeds high, and moves the horizon far enough to reach low. The headroom takes the
// inputs that arrive meanwhile. If no history is left, the pass goes on to dead timers, and then to recovery.go.

const (
	minDisk   = 1_000_000 // bytes; an empty database and the smallest WAL take about a quarter of it
	unlimited = 1 << 62
	// A limit divided by smallShare is too little to matter.
	smallShare = 16

	measureInterval = 20 * time.Millisecond
	readerPause     = 500 * time.Millisecond
	// exhaustedPause separates the passes while nothing is left to delete.
	exhaustedPause = 15 * time.Second
)

// space is one measurement of the database and its disk, in bytes.
type space struct {
	at       time.Time
	used     int64   // pages that hold data; without a budget, the whole file
	headroom float64 // how much more data fits before inputs are refused; may be +Inf
	free     int64
	runs     int64

	budget, wal int64 // 0 without a budget
	walLimit    int64 // the part of wal that is in effect
	// inBudget follows from the budget, and ignores the disk.
	inBudget marks
	// intake ignores the budget, and leaves enough of the disk free that no input is refused.
	intake marks
	// lastResort is the lower of inBudget and intake.
	lastResort marks
	// history also leaves enough of the disk free that the health check reports nothing.
	history marks
}

// marks are the sizes in the drawing above.
type marks struct{ low, high, limit int64 }

// marksFor divides a limit. The rows of different runs share pages, so a pass writes least if it covers only a few
// transactions. But it examines every run, so it must free more if there are many.
func marksFor(limit, runs int64) marks {
	limit = max(limit, 0)
	high := setup.CapacityOf(limit)
	return marks{low: high - min(max(1<<20, 512*runs), limit/smallShare), high: high, limit: limit}
}

// intakeMarks leaves only the headroom that the inputs between two passes need.
func intakeMarks(limit int64) marks {
	limit = max(limit, 0)
	margin := min(limit/8, 4<<20)
	return marks{low: limit - 2*margin, high: limit - margin, limit: limit}
}

func (p *Policy) hasBudget() bool { return p.MaxDisk > 0 || p.MaxDiskPercent > 0 }

const usageQuery = `SELECT ` + sqlite.UsedBytesSQL + `,
		COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'run'), 0) - removed_runs
	FROM meta
	WHERE id = 1`

// measure updates c.space.
func (c *Cleaner) measure(ctx context.Context) error {
	free, size, err := c.store.Disk()
	file, statErr := os.Stat(c.store.Path())
	if err := errors.Join(err, statErr); err != nil {
		return fmt.Errorf("measure the database: %w", err)
	}

	s := space{at: time.Now(), used: file.Size(), free: int64(min(free, unlimited))}
	limit, room, reserve := float64(unlimited), free+float64(file.Size()), c.policy.Limits.Reserve(size)
	if c.policy.hasBudget() {
		if err := c.store.Get(ctx, usageQuery, nil, &s.used, &s.runs); err != nil {
			return fmt.Errorf("measure the database: %w", err)
		}
		s.headroom = room - reserve - float64(s.used)

		size = cmp.Or(size, unlimited) // some file systems report none
		s.budget = cmp.Or(c.policy.MaxDisk, max(minDisk, int64(size*c.policy.MaxDiskPercent/100)))
		wal := c.store.WAL(ctx, unlimited)
		available := int64(min(room-2*reserve, unlimited)+float64(wal)) &^ (1<<20 - 1) // rounded, so that it rarely changes
		s.wal = min(max(min(s.budget, available, cmp.Or(c.policy.Limits.MaxWAL, unlimited)), minDisk)/4, sqlite.MaxWALLimit)
		limit = float64(s.budget - s.wal)
		room += float64(min(0, wal-s.wal))
	}

	s.history = marksFor(int64(min(limit, room-2*reserve)), s.runs)
	s.inBudget, s.intake = marksFor(int64(limit), s.runs), intakeMarks(int64(min(room-reserve, unlimited)))
	s.lastResort = marks{
		low: min(s.inBudget.low, s.intake.low), high: min(s.inBudget.high, s.intake.high),
		limit: min(s.inBudget.limit, s.intake.limit),
	}
	if s.headroom > 0 || c.refusedAt == 0 {
		c.refusedAt = s.used
	}

	if s.budget > 0 {
		wal := s.wal
		if s.used > s.lastResort.limit { // the WAL gives way to data
			wal /= 4
		}
		s.walLimit = c.store.LimitWAL(wal)
	}
	c.space = s
	return nil
}

// mustStartEarly reports whether a pass must start early. After one that has left nothing to delete, new data must come
// first.
func (c *Cleaner) mustStartEarly(ctx context.Context) bool {
	if !c.policy.hasBudget() || time.Since(c.space.at) < measureInterval || c.measure(ctx) != nil {
		return false // the next pass reports the error
	}

	s := &c.space
	return s.used > s.history.high && s.used > c.exhaustedAt+max(s.history.high-s.history.low, 32<<10)
}

// checkSpace decides whether the pass deletes for the budget.
func (c *Cleaner) checkSpace(ctx context.Context) (err error) {
	if err := c.measure(ctx); err != nil {
		return err
	}
	if c.stored == nil {
		if c.budget, err = setup.ReadBudget(ctx, c.store); err != nil && !sqlite.IsDamage(err) {
			return err
		}
		c.stored = new(c.budget)
		if c.space.budget > 0 {
			c.log.Info("the oldest history is deleted to stay within --max-disk", "size", units.RoughSize(float64(c.space.budget)))
		}
	}

	c.pass.overBudget = c.policy.hasBudget() && c.space.used > c.space.history.high
	return nil
}

// horizon returns the watermarks up to which this pass deletes history for the budget.
func (c *Cleaner) horizon() watermarks {
	if !c.pass.overBudget {
		return watermarks{}
	}
	h := c.budget.Horizon
	return watermarks{checkpoint: h[0], input: h[1], ship: h[2]}
}

// moveHorizon gives up as much history as is in excess.
func (c *Cleaner) moveHorizon(ctx context.Context) (more bool, err error) {
	if err := c.measure(ctx); err != nil {
		return false, err
	}

	// The estimate can be too low, so a large excess takes several passes.
	m := c.space.history
	excess, slack := c.space.used-m.low, m.high-m.low
	h, all, err := advance(ctx, c.store, c.horizon(), min(excess, 2*slack+min(excess/3, 16<<20)+1))
	if err != nil {
		return false, err
	}

	c.budget.Horizon, c.pass.exhausted = [3]int64{h.checkpoint, h.input, h.ship}, all

	// A caller of send --wait has yet to read the outcome of the newest steps. Only a flood leaves no time for that.
	if all && time.Since(c.movedAt) > 4*readerPause {
		c.pass.next = time.Now().Add(readerPause)
	}
	c.movedAt = time.Now()
	return false, nil
}

// removeConfirmed deletes the records up to the horizon that the known folds have. The horizon is moved by a rough
// estimate of their size, so this stops when enough is free, and the next pass continues before it moves the
// horizon again.
func (c *Cleaner) removeConfirmed(ctx context.Context) (more bool, err error) {
	if err := c.measure(ctx); err != nil || c.space.used <= c.space.history.low {
		return false, err
	}

	folds, err := readKnownFolds(ctx, c.store)
	if err != nil {
		return false, err
	}
	if uplink, _ := setup.ReadUplinkMode(ctx, c.store); uplink.Off || len(folds) > 0 { // after an error, a fold is expected
		return c.removeShipments(ctx, c.horizon().ship, folds, c.pass.receiptsUS)
	}

	// A first fold may yet appear, so the records stay if they cannot make up for what another program has taken.
	if s := &c.space; s.used > s.history.limit && s.used <= s.inBudget.high {
		if other, err := c.otherData(ctx); err != nil || other > s.history.limit {
			return false, err
		}
	}
	lastSeq, err := c.lastPastGrace(ctx, min(c.budget.Grace, pollGrace))
	if err != nil {
		return false, err
	}
	return c.removeShipments(ctx, lastSeq, nil, c.pass.receiptsUS)
}

// lastResort reports whether the data would exceed a size even without any history, including that which has been added
// during the pass.
func (c *Cleaner) lastResort(ctx context.Context, size int64) (bool, error) {
	if !c.pass.exhausted || c.pass.failed {
		return false, nil
	}
	if err := c.measure(ctx); err != nil || c.space.used <= size {
		return false, err
	}

	_, all, err := advance(ctx, c.store, c.horizon(), c.space.used-size)
	return all, err
}

// saveBudget reports the result of the pass, and stores it for doctor and the next process.
func (c *Cleaner) saveBudget(ctx context.Context) (err error) {
	if c.pass.overBudget {
		err = c.measure(ctx)
	}
	if err != nil || c.stored == nil {
		return err
	}

	b, s := &c.budget, &c.space
	b.Bytes, b.Warning = s.budget, c.report(ctx)
	if s.used <= s.lastResort.high {
		b.Grace = 0
	}
	if s.budget > 0 && max(b.Capacity-s.history.high, s.history.high-b.Capacity) > b.Capacity/32 {
		b.Capacity = s.history.high // it follows the free space, and an idle node must not write for every change
	}

	known := *c.stored
	if known.Warning != "" && b.Warning != "" {
		known.Warning = b.Warning // likewise
	}
	if known == *b {
		return nil
	}

	if err := c.store.Write(ctx, b.Save); err != nil && !sqlite.IsDamage(err) {
		return err
	}
	*c.stored = *b
	return nil
}
