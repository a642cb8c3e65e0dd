package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"postrider/internal/sqlite"
)

// budget is what still fits into a transaction.
type budget struct {
	rows  int
	bytes int64
}

const batchRows = 16

var fullBudget = budget{batchRows, 64 << 10}

// take says whether a row of size bytes fits, and has it take its place. The first one always does.
func (r *budget) take(size int64) bool {
	if r.rows == 0 || size > r.bytes && *r != fullBudget {
		return false
	}
	r.rows--
	r.bytes = max(0, r.bytes-size)
	return true
}

// runBatch does the next piece of a pass, a transaction or two, and says whether the pass goes on.
func (c *Cleaner) runBatch(ctx context.Context) (more bool, err error) {
	p, begin := &c.pass, time.Now()
	if begin.Before(p.next) {
		return false, nil
	}
	stages := []func(context.Context) (more bool, err error){c.recordWatermarks, c.removeShipped, c.pruneSteps, c.removeEndedInputs, c.unpinRecords, c.sweepAll, c.vacuum}
	more, err = stages[p.stage](ctx)
	p.took += time.Since(begin)
	if more && err == nil {
		return true, nil
	}
	if p.stage++; p.stage < len(stages) { // a stage that fails must not hold up the others
		return err == nil, err
	}
	if p.removed > 0 {
		c.log.Debug("removed what is no longer kept", "rows", p.removed, "took", p.took)
	}
	*p = passState{next: time.Now().Add(max(min(time.Minute, c.shortestWindow()/8), 20*p.took))}
	return false, err
}

// shortestWindow is the shortest time that anything is kept.
func (c *Cleaner) shortestWindow() time.Duration {
	d := c.policy.DedupWindow
	for _, keep := range []time.Duration{c.policy.KeepShipped, c.policy.KeepFor} {
		if keep > 0 {
			d = min(d, keep)
		}
	}
	return d
}

// observedNow is the time that processes saw pass until steady time ?1, as if a transaction had just counted it.
const observedNow = "(SELECT ?1 - skip_us - max(0, ?1 - steady_us - 86400000000) FROM meta WHERE id = 1)"

// recordWatermarks writes down how far the big tables are: so often that rows stay little longer than they have to, and at least every
// hour, since only transactions count the time that passes.
func (c *Cleaner) recordWatermarks(ctx context.Context) (bool, error) {
	const last = "COALESCE((SELECT seq FROM sqlite_sequence WHERE name = '%s'), 0)"
	var noted bool
	err := c.store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM age WHERE seen_us > "+observedNow+" - ?2)", []any{c.store.SteadyUS(), min(time.Hour, c.shortestWindow()/64).Microseconds()}, &noted)
	if err == nil && !noted {
		err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, fmt.Sprintf("INSERT OR REPLACE INTO age (seen_us, checkpoint, input, ship_seq) SELECT "+observedNow+", "+last+", "+last+", "+last,
				"checkpoint", "inbox", "ship_log"), tx.SteadyUS)
			if err != nil {
				return err
			}
			longest := max(c.policy.DedupWindow, c.policy.KeepShipped, c.policy.KeepFor).Microseconds()
			_, _, err = tx.Exec(ctx, "DELETE FROM age WHERE seen_us < (SELECT max(seen_us) FROM age WHERE seen_us <= "+observedNow+" - ?2)", tx.SteadyUS, longest)
			return err
		})
	}
	if err != nil {
		return false, fmt.Errorf("note the age of rows: %w", err)
	}
	return false, nil
}

// watermarks are the highest of the big tables at some time.
type watermarks struct{ checkpoint, input, ship int64 }

// watermarksAt is what was there d ago.
func (c *Cleaner) watermarksAt(ctx context.Context, d time.Duration) (at watermarks, err error) {
	err = c.store.Get(ctx, "SELECT checkpoint, input, ship_seq FROM age WHERE seen_us <= "+observedNow+" - ?2 ORDER BY seen_us DESC LIMIT 1",
		[]any{c.store.SteadyUS(), d.Microseconds()}, &at.checkpoint, &at.input, &at.ship)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return watermarks{}, fmt.Errorf("find out what is old: %w", err)
	}
	return at, nil
}

// removeEndedInputs removes inputs that were handed over, dropped or withdrawn and are older than the window in which ids are
// remembered. One that an id still stands for stays: by it, a rewind of its creator frees the id.
func (c *Cleaner) removeEndedInputs(ctx context.Context) (more bool, err error) {
	old, err := c.watermarksAt(ctx, c.policy.DedupWindow)
	if err != nil {
		return false, err
	}
	left, full := fullBudget, false
	var rows []int64
	err = sqlite.EachRow(ctx, c.store, "list old inputs", `SELECT i.id, length(i.data) FROM inbox i INDEXED BY inbox_over WHERE i.outcome <> 'dead' AND i.id > ? AND i.id <= ?
		AND NOT EXISTS (SELECT 1 FROM seen s WHERE s.tenant = i.tenant AND s.run_name = i.run_name AND s.input_id = i.input_id AND s.input = i.id) ORDER BY i.id LIMIT ?`,
		[]any{c.pass.input, old.input, batchRows}, func(r *sql.Rows) error {
			var id, size int64
			if err := r.Scan(&id, &size); err != nil {
				return err
			}
			if full = full || !left.take(size); !full {
				rows = append(rows, id)
			}
			return nil
		})
	if err != nil || len(rows) == 0 {
		return false, err
	}
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, id := range rows {
			if _, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE id = ? AND outcome <> 'dead'", id); err != nil {
				return fmt.Errorf("remove input %d: %w", id, err)
			}
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	c.pass.input = rows[len(rows)-1]
	c.pass.removed += len(rows)
	return true, nil
}

func (c *Cleaner) sweepAll(ctx context.Context) (more bool, err error) {
	worked, removed, err := sweep(ctx, c.store, 0, math.MaxInt64)
	c.pass.removed += removed
	return worked, err
}

const (
	freePages   = 256 // that the file may have for what comes next, besides a sixteenth of it
	vacuumPages = 16  // of one transaction
)

// vacuum gives free pages of the file back to the file system, some at a time.
func (c *Cleaner) vacuum(ctx context.Context) (more bool, err error) {
	var free, pages, after int64
	const count = "SELECT (SELECT freelist_count FROM pragma_freelist_count), (SELECT page_count FROM pragma_page_count)"
	if err := c.store.Get(ctx, count, nil, &free, &pages); err != nil {
		return false, fmt.Errorf("count free pages: %w", err)
	}
	if free <= freePages+pages/16 {
		return false, nil
	}
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		// Each row gives back one page, once it is read.
		err := sqlite.EachRow(ctx, tx, "vacuum", fmt.Sprintf("PRAGMA incremental_vacuum(%d)", vacuumPages), nil, func(*sql.Rows) error { return nil })
		if err != nil {
			return err
		}
		return tx.Get(ctx, count, nil, &after, &pages)
	})
	if err != nil {
		return false, fmt.Errorf("give free pages back: %w", err)
	}
	return after < free, nil // a file from elsewhere may not know how
}

// Policy says how long rows are kept. The fields mean the same as in executor.Options.
type Policy struct {
	DedupWindow, KeepShipped, KeepFor time.Duration
	KeepSteps                         int64
}

// Cleaner applies a Policy to a node database. It is not safe for concurrent use.
type Cleaner struct {
	store  *sqlite.Store
	policy Policy
	log    *slog.Logger
	pass   passState
}

// passState is the progress of one pass through all stages.
type passState struct {
	stage   int
	next    time.Time     // when the pass may start
	took    time.Duration // work so far
	removed int           // rows so far
	run     int64         // last run examined for old steps
	input   int64         // last ended input deleted
}

// NewCleaner returns a Cleaner whose first pass is due at once.
func NewCleaner(store *sqlite.Store, policy Policy, log *slog.Logger) *Cleaner {
	return &Cleaner{store: store, policy: policy, log: log}
}
