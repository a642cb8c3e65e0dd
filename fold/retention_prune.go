package fold

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// Retention walks the change feed from its old end. It deletes an event together with the entry that appended it, so
// the rest of the feed still replays to the view events. Undone events are deleted when it reaches their retraction. It
// keeps:
//
//   - parked events, which no consumer has yet;
//   - marks and conflicts, with their entries, because they may still be replaced and Verify must go on reporting them;
//   - retractions, which a sink needs when it starts again, until their run is forgotten (see retention_forget.go).

// pruneBatch is about how many events one transaction deletes.
const pruneBatch = 1024

// Prune deletes the events that became visible, or were undone, more than keepFor ago, and returns their number. It
// deletes nothing after the cursor of a sink; see SetSinkCursor. A pruned event is not requested again, and counts as a
// duplicate if it arrives again. Prune also forgets the runs that have no events left, and that expired on their node
// more than keepFor ago. A Subscriber may be running.
func (f *Fold) Prune(ctx context.Context, keepFor time.Duration) (events int64, err error) {
	return f.pruneChecked(ctx, keepFor, nil)
}

// sinkCheck is the check of RunCheckedRetention, or nil.
type sinkCheck func(context.Context) error

func (f *Fold) pruneChecked(ctx context.Context, keepFor time.Duration, check sinkCheck) (events int64, err error) {
	events, err = f.prune(ctx, keepFor, check)
	if err != nil {
		return events, fmt.Errorf("prune events: %w", err)
	}
	return events, nil
}

func (f *Fold) prune(ctx context.Context, keepFor time.Duration, check sinkCheck) (events int64, err error) {
	var due bool // checked first, so that an idle fold writes nothing
	err = f.store.Get(ctx, `
		SELECT coalesce((
			SELECT steady_us <= ? AND seq <= coalesce(f.sink_seq, seq)
			FROM change
			WHERE seq > f.swept_seq
			ORDER BY seq
			LIMIT 1
		), 0)
		FROM feed f
		WHERE id = 1`,
		[]any{f.store.SteadyUS() - keepFor.Microseconds()}, &due)
	if err != nil {
		return 0, err
	}

	for due {
		cutoffUS, err := f.checkedCutoff(ctx, keepFor, check)
		if err != nil {
			return events, err
		}

		var p *pruner
		err = f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			p = &pruner{tx: tx, ranges: map[int64]*prunedRange{}}
			return p.run(ctx, cutoffUS)
		})
		if err != nil {
			return events, err
		}

		events += p.events
		f.metrics.pruned.Add(float64(p.events))
		due = p.work >= pruneBatch
	}

	cutoffUS, err := f.checkedCutoff(ctx, keepFor, check)
	if err != nil {
		return events, err
	}
	return events, f.forget(ctx, cutoffUS)
}

// checkedCutoff checks the sink, and returns the steady time up to which retention may delete. It reads the clock first,
// so that the check begins after everything up to that time has become due. TestCheckCoversOnlyEventsThatWereDueBeforeIt.
func (f *Fold) checkedCutoff(ctx context.Context, keepFor time.Duration, check sinkCheck) (steadyUS int64, err error) {
	steadyUS = f.store.SteadyUS() - keepFor.Microseconds()
	if check != nil {
		if err := check(ctx); err != nil {
			return 0, fmt.Errorf("check the sink: %w", err)
		}
	}
	return steadyUS, nil
}

// RunRetention calls Prune regularly until ctx ends, and then returns nil. It logs failures and retries.
func (f *Fold) RunRetention(ctx context.Context, keepFor time.Duration) error {
	return f.RunCheckedRetention(ctx, keepFor, nil)
}

// RunCheckedRetention is RunRetention for a fold with a sink that can lose data. It calls check before each
// transaction that deletes events, and before it forgets runs. check must block, or fail, unless the sink still has all
// updates up to the cursor of SetSinkCursor.
func (f *Fold) RunCheckedRetention(ctx context.Context, keepFor time.Duration, check func(context.Context) error) error {
	for {
		_, err := f.pruneChecked(ctx, keepFor, check)
		if err != nil && ctx.Err() == nil && f.throttle.Allow("prune") {
			f.log.Warn("retention failed; will retry", "err", err)
		}
		if !retry.Sleep(ctx, min(max(keepFor/10, time.Second), time.Minute)) {
			return nil
		}
	}
}

// pruner is the state of one transaction of Prune.
type pruner struct {
	tx     *sqlite.Tx
	feed   feedState
	ranges map[int64]*prunedRange // by branch; not yet in table pruned
	events int64                  // events deleted
	work   int64                  // entries and events examined
}

type prunedRange struct {
	lo, hi, events     int64
	earliestUS, lastUS int64 // set only by a pruner
}

// changeRow is a row of table change. The columns that are NULL are 0.
type changeRow struct {
	seq, steadyUS, entries, record, branch int64
	kind                                   string
}

// prunable is a shown row of table record.
type prunable struct {
	id, branch, lsn, prevLSN int64
	occurredUS               int64
	hasVersions              bool // other versions are stored under its key
	keep                     bool // it is a mark or a conflict
}

// prunableColumns selects a prunable from the row r of table record.
const prunableColumns = `r.id, r.branch, r.lsn, r.prevlsn, r.occurred_us,
	EXISTS (SELECT 1 FROM record o WHERE o.branch = r.branch AND o.lsn = r.lsn AND o.shown = 0),
	r.mark OR EXISTS (
		SELECT 1
		FROM record o
		WHERE o.branch = r.branch AND o.lsn = r.lsn AND o.shown = 0 AND o.mark = 0
			AND o.id NOT IN (SELECT record FROM superseded)
	)`

// run examines the next rows of table change that were written at or before steadyUS.
func (p *pruner) run(ctx context.Context, steadyUS int64) (err error) {
	if p.feed, err = readFeedState(ctx, p.tx); err != nil {
		return err
	}

	next, err := sqlite.All(ctx, p.tx, "read the change feed", `
		SELECT seq, steady_us, entries, coalesce(record, 0), coalesce(branch, 0), kind
		FROM change
		WHERE seq > ?
		ORDER BY seq
		LIMIT ?`,
		[]any{p.feed.sweptSeq, pruneBatch}, func(c *changeRow) []any {
			return []any{&c.seq, &c.steadyUS, &c.entries, &c.record, &c.branch, &c.kind}
		})
	if err != nil {
		return err
	}

	for _, c := range next {
		afterSink := p.feed.sinkSeq.Valid && c.seq > p.feed.sinkSeq.Int64
		tooRecent := c.steadyUS > steadyUS
		if p.work >= pruneBatch || tooRecent || afterSink {
			break
		}

		finished := true
		p.work += c.entries
		switch c.kind {
		case appendKind:
			err = p.pruneAppends(ctx, c)
		case undoKind:
			finished, err = p.pruneUndone(ctx, c)
		}
		if err != nil {
			return err
		}

		if finished {
			p.feed.sweptSeq = c.seq
		}
	}

	for branch := range p.ranges {
		if err := p.storeRange(ctx, branch); err != nil {
			return err
		}
	}

	_, _, err = p.tx.Exec(ctx,
		"UPDATE feed SET version = version + 1, start_seq = ?, start_us = ?, swept_seq = ? WHERE id = 1",
		p.feed.startSeq, p.feed.startUS, p.feed.sweptSeq)
	return err
}

// pruneAppends deletes a row of appends, and those of its events that are visible and that no later entry appends
// again.
func (p *pruner) pruneAppends(ctx context.Context, c changeRow) error {
	last := c.record + c.entries - 1
	var again [][2]int64
	err := sqlite.EachRow(ctx, p.tx, "find later appends",
		"SELECT record, record + entries FROM change WHERE record BETWEEN ? AND ? AND +seq > ?",
		[]any{c.record - maxEntries, last, c.seq},
		func(rows *sql.Rows) error {
			again = append(again, [2]int64{})
			return rows.Scan(&again[len(again)-1][0], &again[len(again)-1][1])
		})
	if err != nil {
		return err
	}

	list, err := p.list(ctx, `
		SELECT `+prunableColumns+`
		FROM record r
		CROSS JOIN visible v ON v.branch = r.branch
		WHERE r.id BETWEEN ? AND ? AND +r.shown = 1 AND r.lsn > v.lo AND r.lsn <= v.hi
		ORDER BY r.id`,
		c.record, last)
	if err != nil {
		return err
	}

	if _, _, err := p.tx.Exec(ctx, "DELETE FROM change WHERE seq = ?", c.seq); err != nil {
		return err
	}

	kept := int64(0)
	for _, e := range list {
		switch {
		case slices.ContainsFunc(again, func(r [2]int64) bool { return r[0] <= e.id && e.id < r[1] }):
		case e.keep:
			kept++
			_, _, err = p.tx.Exec(ctx, insertAppends, c.seq-(last-e.id), c.steadyUS, 1, e.id)
		default:
			err = p.delete(ctx, e)
		}
		if err != nil {
			return err
		}
	}

	if kept < c.entries {
		p.feed.startSeq, p.feed.startUS = c.seq, c.steadyUS
	}
	return nil
}

// pruneUndone deletes a batch of the undone events of a branch, if c is its last retraction. Keys with several versions
// stay, like marks, because an entry that was kept may refer to them.
func (p *pruner) pruneUndone(ctx context.Context, c changeRow) (finished bool, err error) {
	list, err := p.list(ctx, `
		SELECT `+prunableColumns+`
		FROM visible v
		CROSS JOIN record r ON r.branch = v.branch AND r.shown = 1 AND r.lsn > v.undone
		WHERE v.branch = ?
			AND v.undone_seq = ?
			AND r.mark = 0
			AND NOT EXISTS (SELECT 1 FROM record o WHERE o.branch = r.branch AND o.lsn = r.lsn AND o.shown = 0)
		ORDER BY r.lsn
		LIMIT ?`,
		c.branch, c.seq, pruneBatch)
	if err != nil {
		return false, err
	}

	for _, e := range list {
		if err := p.delete(ctx, e); err != nil {
			return false, err
		}
	}

	p.work += int64(len(list))
	return len(list) < pruneBatch, nil
}

func (p *pruner) list(ctx context.Context, query string, args ...any) ([]prunable, error) {
	return sqlite.All(ctx, p.tx, "list events to prune", query, args, func(e *prunable) []any {
		return []any{&e.id, &e.branch, &e.lsn, &e.prevLSN, &e.occurredUS, &e.hasVersions, &e.keep}
	})
}

// delete deletes an event with its other versions, and records its LSN as pruned. So are the LSNs back to the event
// before it, which commands and messages have used.
func (p *pruner) delete(ctx context.Context, e prunable) error {
	const versions = "(SELECT id FROM record WHERE branch = ? AND lsn = ? AND shown = 0)"
	if e.hasVersions {
		targets := []string{"change WHERE entries = 1 AND record", "superseded WHERE record", "record WHERE id"}
		for _, from := range targets {
			if _, _, err := p.tx.Exec(ctx, "DELETE FROM "+from+" IN "+versions, e.branch, e.lsn); err != nil {
				return err
			}
		}

		// The event may have been kept as a conflict, and been appended again since.
		if _, _, err := p.tx.Exec(ctx, "DELETE FROM change WHERE entries = 1 AND record = ?", e.id); err != nil {
			return err
		}
	}

	if _, _, err := p.tx.Exec(ctx, "DELETE FROM record WHERE id = ?", e.id); err != nil {
		return err
	}
	p.events++

	if r := p.ranges[e.branch]; r != nil && r.hi == e.prevLSN {
		r.hi = e.lsn
		r.earliestUS = min(r.earliestUS, e.occurredUS)
		r.lastUS = e.occurredUS
		r.events++
		return nil
	}

	err := p.storeRange(ctx, e.branch)
	p.ranges[e.branch] = &prunedRange{e.prevLSN + 1, e.lsn, 1, e.occurredUS, e.occurredUS}
	return err
}

// storeRange adds a branch's pending range to table pruned, and joins it to the range before it.
func (p *pruner) storeRange(ctx context.Context, branch int64) error {
	r := p.ranges[branch]
	if r == nil {
		return nil
	}
	if err := pruneWaits(ctx, p.tx, branch, r.hi); err != nil {
		return err
	}

	n, _, err := p.tx.Exec(ctx, `
		UPDATE OR IGNORE pruned
		SET hi = ?, events = events + ?, earliest_us = min(earliest_us, ?), last_us = ?
		WHERE branch = ? AND hi = ?`,
		r.hi, r.events, r.earliestUS, r.lastUS, branch, r.lo-1)
	if err != nil {
		return err
	}
	if n > 0 {
		return nil
	}

	_, _, err = p.tx.Exec(ctx, `
		INSERT INTO pruned (branch, hi, lo, events, earliest_us, last_us)
		VALUES (?, ?, ?, ?, ?, ?)
		ON CONFLICT DO UPDATE SET lo = min(lo, excluded.lo), earliest_us = min(earliest_us, excluded.earliest_us)`,
		branch, r.hi, r.lo, r.events, r.earliestUS, r.lastUS)
	return err
}

func isPruned(ctx context.Context, tx sqlite.Querier, branch, lsn int64) (pruned bool, err error) {
	err = sqlite.GetRow(ctx, tx, "SELECT EXISTS (SELECT 1 FROM pruned WHERE branch = ?1 AND hi >= ?2 AND lo <= ?2)",
		[]any{branch, lsn}, &pruned)
	return pruned, err
}

// readPruned returns the pruned ranges of a branch, newest first.
func readPruned(ctx context.Context, tx *sql.Tx, branch int64) ([]prunedRange, error) {
	return sqlite.All(ctx, tx, "list pruned ranges",
		"SELECT lo, hi, events FROM pruned WHERE branch = ? ORDER BY hi DESC", []any{branch},
		func(r *prunedRange) []any { return []any{&r.lo, &r.hi, &r.events} })
}

// forgetPruned makes the pruned events of a branch after an LSN count as missing.
func forgetPruned(ctx context.Context, tx *sqlite.Tx, branch, after int64) error {
	_, _, err := tx.Exec(ctx, "DELETE FROM pruned WHERE branch = ? AND lo > ?", branch, after)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, `
		UPDATE OR REPLACE pruned
		SET hi = ?2, events = max(events - (hi - ?2), 0), last_us = NULL
		WHERE branch = ?1 AND hi > ?2`,
		branch, after)
	return err
}
