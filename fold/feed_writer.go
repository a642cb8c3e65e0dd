package fold

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	// unbounded is the upper end of a range of LSNs that has none.
	unbounded = math.MaxInt64
	// maxEntries limits the appends in one row of table change, so that a search by record has to look back only this
	// far.
	maxEntries = 1024
)

// The kinds of row in table change.
const (
	appendKind  = "append"
	undoKind    = "undo"    // a rewind or a restore has undone a branch from some LSN on
	replaceKind = "replace" // the appended versions of some keys are no longer the shown ones
)

// span is what the write path must know about a branch to decide whether a new event is visible.
type span struct {
	lo, hi int64 // as in table visible; both 0 without a row
	last   int64 // the greatest LSN that is shown or pruned
	pruned int64 // the greatest LSN that is pruned
}

// lastStoredSQL is span.last for the row b of table branch.
const lastStoredSQL = "max(coalesce((SELECT max(lsn) FROM record WHERE branch = b.id AND shown = 1), 0), " +
	lastPrunedSQL + ")"

// spanCache holds spans as they were at one value of feed.version. Other processes and concurrent transactions raise
// the version too, which invalidates the cache.
type spanCache struct {
	mu      sync.Mutex
	version int64
	spans   map[int64]span // by branch
}

func (c *spanCache) get(version, branch int64) (s span, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok = c.spans[branch]
	return s, ok && c.version == version
}

// update adds the spans of a transaction that has committed.
func (c *spanCache) update(w *feedWriter) {
	c.mu.Lock()
	defer c.mu.Unlock()

	stale := c.spans == nil || c.version != w.version
	full := len(c.spans)+len(w.spans) > maxCached
	if stale || full {
		c.spans = map[int64]span{}
	}

	c.version = w.version + bit(w.changed)
	for branch, s := range w.spans {
		if s == nil {
			delete(c.spans, branch)
		} else {
			c.spans[branch] = *s
		}
	}
}

// nodePartition is the runs of one node in one partition of a tenant.
type nodePartition struct {
	node int64
	partition
}

// feedWriter keeps table visible and the change feed up to date during one write unit. An event that continues a
// complete history is appended at once, without a statement of its own. Anything else marks its run, and finish updates
// those runs.
type feedWriter struct {
	cache   *spanCache
	version int64 // feed.version when the unit began
	forgets int64 // feed.forgets
	seq     int64 // the number of the last entry of the feed
	changed bool
	spans   map[int64]*span // by branch; nil if the span must be read again

	// pending counts the appends that are not in table change yet. Their records have consecutive IDs from firstRecord.
	firstRecord, pending int64

	touched   map[int64]bool         // runs whose visibility must be updated
	regrouped map[int64]bool         // nodes that may have been restored
	decide    map[nodePartition]bool // partitions whose heads may now be complete
}

func (f *Fold) beginFeed(ctx context.Context, tx *sqlite.Tx) (*feedWriter, error) {
	w := &feedWriter{
		cache:     &f.spans,
		spans:     map[int64]*span{},
		touched:   map[int64]bool{},
		regrouped: map[int64]bool{},
		decide:    map[nodePartition]bool{},
	}

	err := tx.Get(ctx, "SELECT version, forgets, last_seq FROM feed WHERE id = 1", nil, &w.version, &w.forgets, &w.seq)
	if err != nil {
		return nil, fmt.Errorf("read the position of the change feed: %w", err)
	}
	return w, nil
}

// touch marks a run whose visible history may have changed.
func (w *feedWriter) touch(run int64) { w.touched[run] = true }

// finish updates the visibility of the marked runs and completes the unit's part of the feed.
func (w *feedWriter) finish(ctx context.Context, tx *sqlite.Tx) error {
	if err := w.touchDecidable(ctx, tx); err != nil {
		return fmt.Errorf("find the runs that a restore discarded: %w", err)
	}

	for _, run := range slices.Sorted(maps.Keys(w.touched)) {
		if err := w.updateVisibility(ctx, tx, run); err != nil {
			return fmt.Errorf("update the visible history of run %d: %w", run, err)
		}
	}

	if err := w.flush(ctx, tx); err != nil {
		return err
	}
	if !w.changed {
		return nil
	}
	if err := updateWaits(ctx, tx); err != nil {
		return err
	}
	_, _, err := tx.Exec(ctx, "UPDATE feed SET version = version + 1, last_seq = ? WHERE id = 1", w.seq)
	return err
}

// span returns the span of a branch. The caller may modify it.
func (w *feedWriter) span(ctx context.Context, tx *sqlite.Tx, branch int64) (*span, error) {
	s, stale := w.spans[branch]
	if s != nil {
		return s, nil
	}

	cached, ok := w.cache.get(w.version, branch)
	s = &cached
	if !ok || stale {
		err := tx.Get(ctx, `
			SELECT coalesce(v.lo, 0), coalesce(v.hi, 0), `+lastStoredSQL+`, `+lastPrunedSQL+`
			FROM branch b
			LEFT JOIN visible v ON v.branch = b.id
			WHERE b.id = ?`,
			[]any{branch}, &s.lo, &s.hi, &s.last, &s.pruned)
		if err != nil {
			return nil, err
		}
	}

	w.spans[branch] = s
	return s, nil
}

// stored must be called when r has been inserted under a new key, as row id. s is the span from before that.
func (w *feedWriter) stored(
	ctx context.Context, tx *sqlite.Tx, branch *branchRow, s *span, id int64, r *record.Record,
) (err error) {
	switch {
	case r.LSN > s.last && r.PrevLSN != s.last:
		err = w.bound(ctx, tx, branch.run, branch.id, s)
	case r.LSN == 1 && s.last == 0:
		err = openRoot(ctx, tx, branch.id, s)
	}

	behindParked := s.hi < s.last && s.last < r.LSN
	s.last = max(s.last, r.LSN)
	w.changed = true

	switch {
	case err != nil:
		return err
	case r.LSN > s.lo && r.LSN <= s.hi:
		return w.append(ctx, tx, id)
	case behindParked || w.touched[branch.run]:
		return nil
	}

	// updateVisibility reads all branches of the run, which a repair must not cause for each of them.
	var parked bool
	if r.Type == record.TypeBranchOpened {
		err = tx.Get(ctx, parentLacksSQL, []any{branch.id, r.PrevLSN}, &parked)
	}
	if !parked {
		w.touch(branch.run)
	}
	return err
}

// parentLacksSQL reports whether LSN ?2 is missing from the part of its parent that branch ?1 inherits.
const parentLacksSQL = `
	SELECT EXISTS (
		SELECT 1
		FROM branch b
		CROSS JOIN branch p ON p.id = b.parent
		WHERE b.id = ?1 AND p.known AND p.gen < b.gen AND ?2 > p.fork_lsn AND ?2 <= b.fork_lsn
			AND NOT EXISTS (SELECT 1 FROM record WHERE branch = p.id AND lsn = ?2 AND shown = 1)
			AND NOT EXISTS (SELECT 1 FROM waived WHERE branch = p.id AND lo <= ?2 AND hi >= ?2)
	)`

// openRoot makes the only branch of a new run visible. It is a shortcut: updateVisibility has the same result.
func openRoot(ctx context.Context, tx *sqlite.Tx, branch int64, s *span) error {
	n, _, err := tx.Exec(ctx, `
		INSERT INTO visible (branch, db, lo, hi, undone_seq)
		SELECT b.id, e.owner, 0, ?2, 0
		FROM branch b
		CROSS JOIN run r ON r.id = b.run
		CROSS JOIN epoch e ON e.node = r.node AND e.db = b.db AND e.epoch = b.epoch
		WHERE b.id = ?1
			AND b.fork_lsn = 0
			AND b.epoch = e.latest
			AND NOT EXISTS (SELECT 1 FROM branch o WHERE o.run = b.run AND o.id <> b.id)
		ON CONFLICT DO NOTHING`,
		branch, int64(unbounded))
	if n > 0 {
		s.hi = unbounded
	}
	return err
}

// bound ends an unbounded span at its last event, so that updateVisibility decides about later ones.
func (w *feedWriter) bound(ctx context.Context, tx *sqlite.Tx, run, branch int64, s *span) error {
	if s.hi != unbounded {
		return nil
	}

	s.hi = max(s.last, s.lo)
	w.changed = true
	w.touch(run)
	_, _, err := tx.Exec(ctx, "UPDATE visible SET hi = ? WHERE branch = ?", s.hi, branch)
	return err
}

// reselected must be called when the shown versions of some keys may have changed. s and versions are the state from
// before that. shown maps each LSN to the record that is now shown.
func (w *feedWriter) reselected(
	ctx context.Context, tx *sqlite.Tx, run, branch int64, s *span, versions []version, shown map[int64]int64,
) error {
	if err := w.bound(ctx, tx, run, branch, s); err != nil {
		return err
	}

	w.spans[branch] = nil
	w.changed = true
	w.touch(run)

	slices.SortFunc(versions, func(a, b version) int {
		return cmp.Or(cmp.Compare(a.lsn, b.lsn), cmp.Compare(bit(b.shown), bit(a.shown)))
	})
	for _, v := range versions {
		inSpan := s.lo < v.lsn && v.lsn <= s.hi
		show := shown[v.lsn] == v.id
		if !inSpan || show == v.shown {
			continue
		}

		var err error
		if show {
			err = w.append(ctx, tx, v.id)
		} else {
			err = w.retract(ctx, tx, replaceKind, branch, v.lsn, v.lsn)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// append adds an entry for a row of table record.
func (w *feedWriter) append(ctx context.Context, tx *sqlite.Tx, id int64) (err error) {
	if id != w.firstRecord+w.pending || w.pending == maxEntries {
		err = w.flush(ctx, tx)
	}

	if w.pending == 0 {
		w.firstRecord = id
	}
	w.pending++
	w.seq++
	w.changed = true
	return err
}

func (w *feedWriter) flush(ctx context.Context, tx *sqlite.Tx) error {
	if w.pending == 0 {
		return nil
	}

	_, _, err := tx.Exec(ctx, insertAppends, w.seq, tx.SteadyUS, w.pending, w.firstRecord)
	w.pending = 0
	return err
}

const insertAppends = "INSERT INTO change (seq, steady_us, kind, entries, record) VALUES (?, ?, 'append', ?, ?)"

// retract adds an entry for the LSNs from lo to hi of a branch. If that range is empty, only a sink gets the entry.
func (w *feedWriter) retract(ctx context.Context, tx *sqlite.Tx, kind string, branch, lo, hi int64) error {
	if err := w.flush(ctx, tx); err != nil {
		return err
	}

	w.seq++
	w.changed = true
	_, _, err := tx.Exec(ctx, `
		INSERT INTO change (seq, steady_us, kind, entries, branch, lo, hi)
		VALUES (?1, ?2, ?3, 1, ?4, ?5, iif(?6 >= ?5, ?6, NULL))`,
		w.seq, tx.SteadyUS, kind, branch, lo, hi)
	return err
}
