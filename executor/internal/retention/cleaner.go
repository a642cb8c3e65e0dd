package retention

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Policy specifies how long rows are kept. The fields mean the same as in executor.Options.
type Policy struct {
	DedupWindow, KeepShipped, KeepFor time.Duration
	KeepFinished, KeepIdle            time.Duration
	KeepSteps                         int64
}

// Cleaner applies a Policy to a node database. It is not safe for concurrent use.
type Cleaner struct {
	store  *sqlite.Store
	policy Policy
	log    *slog.Logger
	pass   passState

	expired      prometheus.Counter
	nextExpiryUS int64 // steady time of the next search for expired runs
	workflows    waitingWorkflows
	throttle     retry.Throttle
}

// passState is the progress of one pass through all stages.
type passState struct {
	stage   int
	next    time.Time     // when the pass may start
	took    time.Duration // time spent so far on batches that found no work
	removed int           // rows so far
	run     int64         // last run examined for old steps
	skipped pendingDelete // last pending delete that was skipped because of damage
	input   int64         // last ended input deleted
	callRun int64         // run of the last call deleted

	prunes    int        // plans for old steps applied so far
	expiryRun int64      // last run examined for expiry
	heads     []keptHead // rows that releaseHeads has yet to delete
}

// NewCleaner returns a Cleaner whose first pass is due at once. It counts the runs that expire in expired.
func NewCleaner(store *sqlite.Store, policy Policy, log *slog.Logger, expired prometheus.Counter) *Cleaner {
	return &Cleaner{store: store, policy: policy, log: log, expired: expired}
}

// RunBatch runs the next batch of a pass, at most two transactions, and reports whether the pass has more work.
func (c *Cleaner) RunBatch(ctx context.Context) (more bool, err error) {
	p := &c.pass
	begin := time.Now()
	if begin.Before(p.next) {
		return false, nil
	}

	stages := []func(context.Context) (more bool, err error){
		c.recordWatermarks,
		c.removeShipped,
		c.pruneSteps,
		c.removeEndedInputs,
		c.removeOldCalls,
		c.unpinRecords,
		c.pruneRetained,
		c.expireRuns,
		c.sweepAll,
		c.expireRemoved,
		c.vacuum,
	}

	done := p.removed + p.prunes
	more, err = stages[p.stage](ctx)

	// The pause after a pass limits the cost of searching. If deleting lengthened it too, a busy node would fall ever
	// further behind.
	if p.removed+p.prunes == done {
		p.took += time.Since(begin)
	}
	if more && err == nil {
		return true, nil
	}

	p.stage++
	if p.stage < len(stages) { // a stage that fails must not hold up the others
		return err == nil, err
	}

	if p.removed > 0 {
		c.log.Debug("retention removed expired rows", "rows", p.removed)
	}
	pause := max(min(time.Minute, c.shortestWindow()/8), min(20*p.took, c.shortestWindow()))
	*p = passState{next: time.Now().Add(pause)}
	return false, err
}

// Delay returns how long RunBatch has nothing to do.
func (c *Cleaner) Delay() time.Duration { return time.Until(c.pass.next) }

// warnOfDamage logs that rows stay in the database because err kept them from being read or deleted.
func (c *Cleaner) warnOfDamage(err error) {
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

// budget is the number of rows and bytes that still fit into a transaction.
type budget struct {
	rows  int
	bytes int64
}

const batchRows = chain.BlockSize // at least a block, so that every batch reaches an indexed row

var fullBudget = budget{batchRows, 64 << 10}

// take deducts a row of size bytes and reports whether it fit. The first row always fits.
func (b *budget) take(size int64) bool {
	if b.rows == 0 || size > b.bytes && *b != fullBudget {
		return false
	}
	b.rows--
	b.bytes = max(0, b.bytes-size)
	return true
}
