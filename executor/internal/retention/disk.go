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
// inputs that arrive meanwhile. If no history is left, the pass goes on to dead timers, and then to recovery.go. A low disk
// sets such marks too, also without a budget (pressure.go).

const (
	minDisk   = 1_000_000 // bytes; an empty database and the smallest WAL take about a quarter of it
	unlimited = 1 << 62
	// A limit divided by smallShare is too little to matter.
	smallShare      = 16
	maxIntakeMargin = 4 << 20

	measureInterval = 20 * time.Millisecond
	readerPause     = 500 * time.Millisecond
	// exhaustedPause separates the passes while nothing is left to delete.
	exhaustedPause = 15 * time.Second
)

// space is one measurement of the database and its disk, in bytes.
type space struct {
	at       time.Time
	used     int64   // pages that hold data; both whole files while no limit is near
	headroom float64 // how much more data fits before inputs are refused; may be +Inf
	runs     int64

	file, free, reserve int64
	share               int64 // the part of the disk that other programs leave to the node

	budget   int64 // 0 without a budget
	wal      int64 // the room for the WAL; 0 if nothing is deleted for space
	walLimit int64 // the part of wal that is in effect
	// inBudget follows from the budget, and ignores the disk.
	inBudget marks
	// intake ignores the budget, and leaves enough of the disk free that no input is refused.
	intake marks
	// lastResort is the lower of inBudget and intake.
	lastResort marks
	// healthy ignores the budget, and leaves enough of the disk free that the health check reports nothing.
	healthy marks
	// history has the marks in effect: the lower of inBudget and those of the pressure.
	history marks
}

// marks are the sizes in the drawing above.
type marks struct{ low, high, limit int64 }

func (m marks) lower(o marks) marks {
	return marks{low: min(m.low, o.low), high: min(m.high, o.high), limit: min(m.limit, o.limit)}
}

// slackFor returns how much a pass frees. The rows of different runs share pages, so it writes least if it covers only a
// few transactions. But it examines every run, so it must free more if there are many.
func slackFor(limit, runs int64) int64 { return min(max(1<<20, 512*runs), limit/smallShare) }

// marksFor divides a limit.
func marksFor(limit, runs int64) marks {
	limit = max(limit, 0)
	high := setup.CapacityOf(limit)
	return marks{low: high - slackFor(limit, runs), high: high, limit: limit}
}

// intakeMarks leaves only the headroom that the inputs between two passes need.
func intakeMarks(limit int64) marks {
	limit = max(limit, 0)
	margin := min(limit/8, maxIntakeMargin)
	return marks{low: limit - 2*margin, high: limit - margin, limit: limit}
}

func (p *Policy) hasBudget() bool { return p.MaxDisk > 0 || p.MaxDiskPercent > 0 }

// LimitsSize reports whether history is deleted for a budget or a low disk.
func (p *Policy) LimitsSize() bool { return p.MakeRoom || p.hasBudget() }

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

	wal := c.store.WAL(ctx, unlimited)
	s := space{at: time.Now(), file: file.Size(), used: file.Size() + wal, free: int64(min(free, unlimited))}
	limit, room, reserve := float64(unlimited), free+float64(s.file), c.policy.Limits.Reserve(size)
	s.reserve = int64(reserve)
	s.share = s.free + s.file + wal

	maxWAL := int64(sqlite.DefaultWALLimit)
	if c.policy.hasBudget() {
		size = cmp.Or(size, unlimited) // some file systems report none
		s.budget = cmp.Or(c.policy.MaxDisk, max(minDisk, int64(size*c.policy.MaxDiskPercent/100)))
		maxWAL = sqlite.MaxWALLimit
	}
	if c.policy.LimitsSize() {
		budget := cmp.Or(s.budget, unlimited)
		available := int64(min(room-2*reserve, unlimited)+float64(wal)) &^ (1<<20 - 1) // rounded, so that it rarely changes
		s.wal = min(max(min(budget, available, cmp.Or(c.policy.Limits.MaxWAL, unlimited)), minDisk)/4, maxWAL)
		limit = float64(budget - s.wal)
		room += float64(wal - s.wal)
	}

	healthyLimit := int64(min(room-2*reserve, unlimited))
	diskIsLow := c.policy.MakeRoom && s.used > setup.CapacityOf(healthyLimit)
	if s.budget > 0 || diskIsLow {
		if err := c.store.Get(ctx, usageQuery, nil, &s.used, &s.runs); err != nil {
			return fmt.Errorf("measure the database: %w", err)
		}
	}

	s.headroom = room - reserve - float64(s.used)
	s.inBudget = marksFor(int64(limit), s.runs)
	s.healthy = marksFor(healthyLimit, s.runs)
	s.intake = intakeMarks(int64(min(room-reserve, unlimited)))
	s.lastResort = s.inBudget.lower(s.intake)
	c.pressure.observe(&s)
	s.history = s.inBudget.lower(c.pressure.marks(&s))

	if s.wal > 0 {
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
	if !c.policy.LimitsSize() || time.Since(c.space.at) < measureInterval {
		return false
	}
	if err := c.measure(ctx); err != nil {
		return false // the next pass reports the error
	}

	s := &c.space
	return s.used > s.history.high && s.used > c.exhaustedAt+max(s.history.high-s.history.low, 32<<10)
}

// checkSpace decides whether the pass deletes for the budget or the disk.
func (c *Cleaner) checkSpace(ctx context.Context) (err error) {
	c.pressure.futile = false
	if err := c.measure(ctx); err != nil {
		return err
	}
	if c.stored == nil {
		c.budget, err = setup.ReadBudget(ctx, c.store)
		if err != nil && !sqlite.IsDamage(err) {
			return err
		}
		c.stored = new(c.budget)
		if c.space.budget > 0 {
			c.log.Info("the oldest history is deleted to stay within --max-disk", "size", units.RoughSize(float64(c.space.budget)))
		}
	}

	s := &c.space
	if c.policy.LimitsSize() && s.used > c.pressure.marks(s).high {
		helps, err := c.deletingHelps(ctx)
		if err != nil {
			return err
		}
		c.pressure.futile = !helps
		s.history = s.inBudget.lower(c.pressure.marks(s))
	}

	c.pass.overBudget = c.policy.LimitsSize() && s.used > s.history.high
	c.pass.budgetExceeded = s.used > s.inBudget.high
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

	c.budget.Horizon = [3]int64{h.checkpoint, h.input, h.ship}
	c.pass.exhausted = all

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
	if err := c.measure(ctx); err != nil {
		return false, err
	}
	if c.space.used <= c.space.history.low {
		return false, nil
	}

	folds, err := readKnownFolds(ctx, c.store)
	if err != nil {
		return false, err
	}
	if uplink, _ := setup.ReadUplinkMode(ctx, c.store); uplink.Off || len(folds) > 0 { // after an error, a fold is expected
		return c.removeForSpace(ctx, c.horizon().ship, folds)
	}

	lastSeq, err := c.lastPastGrace(ctx, min(c.budget.Grace, pollGrace)) // a first fold may yet appear
	if err != nil {
		return false, err
	}
	return c.removeForSpace(ctx, lastSeq, nil)
}

// removeForSpace is removeShipments for the budget or the disk.
func (c *Cleaner) removeForSpace(ctx context.Context, lastSeq int64, folds knownFolds) (more bool, err error) {
	before := c.pass.removed
	more, err = c.removeShipments(ctx, lastSeq, folds, c.pass.receiptsUS)
	c.budget.Deleted.Records += int64(c.pass.removed - before)
	return more, err
}

// lastResort reports whether the data would exceed a size even without any history, including that which has been added
// during the pass.
func (c *Cleaner) lastResort(ctx context.Context, size int64) (bool, error) {
	if !c.pass.exhausted || c.pass.failed {
		return false, nil
	}
	if err := c.measure(ctx); err != nil {
		return false, err
	}
	if c.space.used <= size {
		return false, nil
	}

	_, all, err := advance(ctx, c.store, c.horizon(), c.space.used-size)
	return all, err
}

// saveBudget reports the result of the pass, and stores it for doctor and the next process.
func (c *Cleaner) saveBudget(ctx context.Context) (err error) {
	if c.pass.overBudget {
		err = c.measure(ctx)
	}
	if err != nil {
		return err
	}
	if c.stored == nil {
		return nil
	}

	c.reportDeleted()
	b, s := &c.budget, &c.space
	b.Bytes = s.budget
	b.Warning = c.report(ctx)
	if s.used <= s.lastResort.high {
		b.Grace = 0
	}
	capacity := min(s.inBudget.high, s.healthy.high)
	if s.budget > 0 && max(b.Capacity-capacity, capacity-b.Capacity) > b.Capacity/32 {
		b.Capacity = capacity // it follows the free space, and an idle node must not write for every change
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
