package retention

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/executor/internal/inbox"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
	"postrider/outbox"
)

// Policy specifies how long rows are kept. The fields mean the same as in executor.Options.
type Policy struct {
	DedupWindow, KeepShipped, KeepFor time.Duration
	KeepFinished, KeepIdle            time.Duration
	KeepSteps, MaxDisk                int64
	MaxDiskPercent                    float64
	MakeRoom                          bool
	Limits                            inbox.Limits

	// A disk budget needs these. Cause returns what the reasons of similar dead letters have in common.
	Unattended func(agent string) bool
	Cause      func(reason string) string
}

// Cleaner applies a Policy to a node database. It is not safe for concurrent use.
type Cleaner struct {
	// App must be run by the Cleaner's owner.
	App *AppSize

	store  *sqlite.Store
	policy Policy
	log    *slog.Logger
	pass   passState

	m            metrics
	nextExpiryUS int64 // steady time of the next search for expired runs
	workflows    waitingWorkflows
	payloads     outbox.PayloadTrimmer
	throttle     retry.Throttle

	space    space
	pressure pressure
	movedAt  time.Time // when the horizon last moved
	loggedAt time.Time // when a deletion for the budget was last logged
	// earlier has two earlier measurements, the older first, which give the rate of growth.
	earlier [2]space
	budget  setup.Budget
	// stored is the budget as it was last read or saved. It is nil before the first read.
	stored *setup.Budget
	// exhaustedAt is the size of the data after the last pass, if that pass could free no more.
	exhaustedAt int64
	diskFull    bool // a transaction of this pass or the last did not fit on the disk
	warning     atomic.Value
}

// passState is the progress of one pass through all stages.
type passState struct {
	stage   int
	next    time.Time     // when the pass may start
	took    time.Duration // time spent so far on batches that found no work
	removed int           // rows deleted so far
	run     int64         // last run that the stage has examined
	skipped pendingDelete // last pending delete that was skipped because of damage
	input   int64         // last ended input deleted
	callRun int64         // run of the last call deleted

	prunes    int        // steps queued for deletion so far
	expiryRun int64      // last run examined for expiry
	heads     []keptHead // rows that releaseHeads has yet to delete
	reclaimed int        // removed + prunes when the space was last reclaimed

	failed               bool // a stage has failed
	damaged              bool // rows stay because of damage
	overBudget           bool // the pass deletes for the disk budget or a low disk
	budgetExceeded       bool // the budget is a reason, and not only the disk
	continues            bool // the previous pass has not freed enough
	exhausted            bool // the horizon has reached the present
	deadInputs, deadWork deadScan

	receiptsUS int64 // observed time after which a receipt keeps its command
	// otherData caches the result of Cleaner.otherData. It is 0 until the stage has called that.
	otherData   int64
	pins        []pendingDelete // the pins that the stage has found and not yet unpinned
	unconfirmed bool            // the last batch has deleted unconfirmed records
}

// NewCleaner returns a Cleaner whose first pass is due at once. It counts the runs that expire in expired.
func NewCleaner(store *sqlite.Store, policy Policy, log *slog.Logger, expired prometheus.Counter) *Cleaner {
	return &Cleaner{App: newAppSize(store, log), store: store, policy: policy, log: log, m: newMetrics(expired)}
}

// stages are the parts of a pass. Those that are marked forBudget run only for the disk budget or a low disk.
var stages = []struct {
	run       func(*Cleaner, context.Context) (more bool, err error)
	forBudget bool
}{
	{run: (*Cleaner).startPass},
	{run: (*Cleaner).removeShipped},
	{run: (*Cleaner).pruneSteps},
	{run: (*Cleaner).reclaim, forBudget: true},
	{run: (*Cleaner).removeConfirmed, forBudget: true},
	{run: (*Cleaner).moveHorizon, forBudget: true},
	{run: (*Cleaner).pruneToHorizon, forBudget: true},
	{run: (*Cleaner).thinDeadInputs, forBudget: true},
	{run: (*Cleaner).removeEndedInputs},
	{run: (*Cleaner).removeOldCalls},
	{run: (*Cleaner).unpinRecords},
	{run: (*Cleaner).pruneMessages},
	{run: (*Cleaner).expireRuns},
	{run: (*Cleaner).reduceFinished, forBudget: true},
	{run: (*Cleaner).sweepAll, forBudget: true},
	{run: (*Cleaner).removeConfirmed, forBudget: true},
	{run: (*Cleaner).thinDeadWork, forBudget: true},
	{run: (*Cleaner).removeRecoveryRecords, forBudget: true},
	{run: (*Cleaner).reclaim},
	{run: (*Cleaner).expireRemoved},
}

// RunBatch runs the next batch of a pass, at most two transactions, and reports whether the pass has more work.
func (c *Cleaner) RunBatch(ctx context.Context) (more bool, err error) {
	p := &c.pass
	begin := time.Now()
	if begin.Before(p.next) {
		underWay := p.stage > 0
		if underWay || !c.mustStartEarly(ctx) {
			return false, nil
		}
	}
	p.next = begin
	defer func() { c.diskFull = c.diskFull || errors.Is(err, sqlite.ErrFull) }()

	// A full disk cannot wait for the end of a long pass, and has no room for a long queue of pending deletes.
	done := p.removed + p.prunes
	if done-p.reclaimed >= reclaimRows {
		more, err = c.reclaim(ctx)
		if !more || err != nil {
			p.reclaimed = p.removed + p.prunes
		}
		return err == nil, err
	}

	more, err = stages[p.stage].run(c, ctx)
	p.failed = p.failed || err != nil && !sqlite.IsDamage(err)
	p.damaged = p.damaged || sqlite.IsDamage(err)

	// The pause after a pass limits the cost of searching. If deleting lengthened it too, a busy node would fall ever
	// further behind.
	if p.removed+p.prunes == done {
		p.took += time.Since(begin)
	}
	if more && err == nil {
		return true, nil
	}

	p.stage++
	p.run = 0
	p.otherData = 0
	p.pins = nil
	for p.stage < len(stages) && stages[p.stage].forBudget && !p.overBudget {
		p.stage++
	}
	if p.stage < len(stages) { // a stage that fails must not hold up the others
		return err == nil, err
	}

	err = errors.Join(err, c.saveBudget(ctx))
	return c.endPass() && err == nil, err
}

func (c *Cleaner) startPass(ctx context.Context) (more bool, err error) {
	return false, errors.Join(c.checkSpace(ctx), c.recordWatermarks(ctx), c.ageReceipts(ctx))
}

// endPass schedules the next pass, and reports whether that is due at once.
func (c *Cleaner) endPass() (again bool) {
	p := &c.pass
	if p.removed > 0 {
		c.log.Debug("retention removed expired rows", "rows", p.removed)
	}

	pause := min(time.Minute, c.shortestWindow()/8)
	over := p.overBudget && c.space.used > c.space.history.high
	c.exhaustedAt = 0
	c.diskFull = c.diskFull && p.failed
	switch {
	case over && !p.exhausted && !p.failed:
		*p = passState{continues: true}
		return true
	case over || p.exhausted:
		c.exhaustedAt, pause = c.space.used, min(pause, exhaustedPause)
	}
	if c.diskFull || c.pressure.futile {
		pause = time.Second
	}

	*p = passState{next: time.Now().Add(max(pause, min(20*p.took, c.shortestWindow())))}
	return false
}

// reclaimRows is the number of rows after which a stage is interrupted by reclaim.
const reclaimRows = 4096

// reclaim executes a batch of pending deletes, or else returns a batch of free pages to the file system.
func (c *Cleaner) reclaim(ctx context.Context) (more bool, err error) {
	if more, err = c.sweepAll(ctx); more || c.keepsFreePages() {
		return more, err
	}
	more, shrinkErr := c.store.Shrink(ctx, c.space.inBudget.limit)
	return more, errors.Join(err, shrinkErr)
}

// Urgent reports whether the current pass makes room that the node needs now.
func (c *Cleaner) Urgent() bool { return c.pass.overBudget || c.space.used > c.space.history.limit }

// Delay returns how long RunBatch has nothing to do.
func (c *Cleaner) Delay() time.Duration { return time.Until(c.pass.next) }

// warnOfDamage logs that rows stay in the database because err kept them from being read or deleted.
func (c *Cleaner) warnOfDamage(err error) {
	c.pass.damaged = true
	if c.throttle.Allow("damage") {
		c.log.Warn("retention skips rows because the database is damaged; run postrider doctor", "err", err)
	}
}

// shortestWindow returns the shortest retention period of the policy.
func (c *Cleaner) shortestWindow() time.Duration {
	d := c.policy.DedupWindow
	for _, keep := range []time.Duration{c.policy.KeepShipped, c.policy.KeepFor, c.policy.expiryPeriod()} {
		if keep > 0 {
			d = min(d, keep)
		}
	}
	return d
}

// batch is the number of rows and bytes that still fit into a transaction.
type batch struct {
	rows    int
	bytes   int64
	started bool
}

const (
	batchRows    = chain.BlockSize // at least a block, so that every batch reaches an indexed row
	maxBatchRows = 64 * batchRows
)

func newBatch(rows int) batch { return batch{rows: rows, bytes: min(int64(rows)<<12, 2<<20)} }

// batch returns an empty batch. An urgent pass must keep up with any rate of inputs, so it takes as many rows as fit well
// into the WAL.
func (c *Cleaner) batch() batch {
	if !c.Urgent() || c.diskFull {
		return newBatch(batchRows)
	}
	return newBatch(int(min(max(cmp.Or(c.space.walLimit, 1<<20)>>13, batchRows), maxBatchRows)))
}

// take deducts a row of size bytes and reports whether it fit. The first row always fits.
func (b *batch) take(size int64) bool {
	tooLarge := b.started && size > b.bytes
	if b.rows == 0 || tooLarge {
		return false
	}
	b.rows--
	b.bytes = max(0, b.bytes-size)
	b.started = true
	return true
}
