package fold

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

const (
	scanLimit = 500 // marks checked per query
	maxGaps   = 64  // gaps per segment and scan; the next scan finds more
)

// missingRange is a range whose last event is known to exist but has not arrived.
type missingRange struct {
	tenant string
	branch int64 // row id
	tail   bool  // only heads show that it exists, so its events may still be queued at the broker
	control.Range

	// hasMark means that a mark is stored for the range's only event. runID is set only in that case.
	hasMark bool
	runID   int64
}

// gapCheck is a run queued for a scan: a row of the doubt table.
type gapCheck struct {
	run, times         int64
	tenant, node, name string
}

// listGapChecks returns the runs that were queued after the given value of doubt.queued, and the highest such value.
func (f *Fold) listGapChecks(ctx context.Context, after int64) (list []gapCheck, last int64, err error) {
	last = after
	list, err = sqlite.All(ctx, f.store, "list runs to check for gaps", `
		SELECT d.run, d.times, r.tenant, n.name, r.name, d.queued
		FROM doubt d
		CROSS JOIN run r ON r.id = d.run
		CROSS JOIN node n ON n.id = r.node
		WHERE d.queued > ?
		ORDER BY d.queued`,
		[]any{after}, func(d *gapCheck) []any { return []any{&d.run, &d.times, &d.tenant, &d.node, &d.name, &last} })
	return list, last, err
}

// dequeueGapChecks removes complete runs from the queue, unless they were queued again meanwhile.
func (f *Fold) dequeueGapChecks(ctx context.Context, complete []gapCheck) error {
	if len(complete) == 0 {
		return nil
	}

	return f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, d := range complete {
			if _, _, err := tx.Exec(ctx, "DELETE FROM doubt WHERE run = ? AND times = ?", d.run, d.times); err != nil {
				return err
			}
		}
		return nil
	})
}

// findGaps returns the missing ranges of each run.
func (f *Fold) findGaps(ctx context.Context, runs []gapCheck) ([][]missingRange, error) {
	missing := make([][]missingRange, len(runs))
	return missing, f.store.Snapshot(ctx, func(tx *sqlite.Snapshot) (err error) {
		for i, d := range runs {
			if missing[i], err = d.findMissing(ctx, tx); err != nil {
				return fmt.Errorf("check run %s of tenant %s for gaps: %w", d.name, d.tenant, err)
			}
		}
		return nil
	})
}

// findMissing evaluates the gap view for one run, and returns the ranges to request.
func (d *gapCheck) findMissing(ctx context.Context, tx sqlite.ReadTx) (list []missingRange, err error) {
	all, err := lineages(ctx, tx, d.run)
	if err != nil {
		return nil, err
	}

	for i := range all {
		l := &all[i]
		add := func(confirm, tail bool) func(segment, int64, int64) {
			return func(p segment, from, to int64) {
				list = append(list, missingRange{
					tenant:  d.tenant,
					branch:  p.branch,
					tail:    tail,
					Node:    d.node,
					DB:      databaseID(l.owner),
					Run:     d.name,
					Branch:  p.ulid,
					From:    from,
					To:      to,
					Confirm: confirm,
				})
			}
		}

		if !l.known {
			if err := l.segments[0].findMissingStart(ctx, tx, add(false, false)); err != nil {
				return nil, err
			}
			continue
		}

		skipped, err := l.findMissing(ctx, tx, add(false, false), add(false, true))
		if err != nil {
			return nil, err
		}
		if err := l.findDisputed(ctx, tx, skipped, add(true, false)); err != nil {
			return nil, err
		}
	}

	// Newer branches go first. Their events then stay parked, and the run's visibility is updated once instead of in each batch.
	slices.SortStableFunc(list, func(a, b missingRange) int { return cmp.Compare(b.Branch, a.Branch) })
	return list, nil
}

// findMissing calls add for each gap of a live lineage, and addTail for its missing last events. skipped is the first
// stored event that the next event's prevlsn skips, or 0 if there is none.
func (l *lineage) findMissing(
	ctx context.Context, tx sqlite.ReadTx, add, addTail func(p segment, from, to int64),
) (skipped int64, err error) {
	last := int64(0)
	for _, p := range l.segments {
		var gaps []gap
		if gaps, last, err = p.gaps(ctx, tx, last); err != nil {
			return 0, err
		}

		for _, g := range gaps {
			waived, err := isWaived(ctx, tx, l.segments, g.missing)
			if err != nil {
				return 0, err
			}
			if waived {
				continue
			}

			if g.missing < g.after && skipped == 0 {
				skipped = g.after
			}
			if err := l.findRanges(ctx, tx, g, add); err != nil {
				return 0, err
			}
		}
	}

	live, end := l.head(), l.shipped
	from := live.firstWanted(max(last, live.lo)+1, end)
	if end < from {
		return skipped, nil
	}

	// A missing tail may still be in flight, so request only the last event of a long one. That event arrives after
	// everything queued at the broker, and its prevlsn then reveals whether earlier events are really missing.
	if end-from >= maxPieceLSNs {
		from = end
	}

	waived, err := isWaived(ctx, tx, l.segments, end)
	if err != nil {
		return skipped, err
	}
	if waived {
		return skipped, nil
	}
	addTail(live, from, end)
	return skipped, nil
}

// findRanges calls add for the end of a gap, and for the first event of each earlier branch in the gap. Where the events of
// such a branch end is not known yet, and a request for more would pass for a failed resend. But the first events reveal
// those ends, so a gap takes two rounds however many branches it spans.
func (l *lineage) findRanges(ctx context.Context, tx sqlite.ReadTx, g gap, add func(p segment, from, to int64)) error {
	for _, p := range overlapping(l.segments, min(g.after, g.missing-1), g.missing) {
		if g.missing <= p.hi {
			if from := p.firstWanted(max(g.after, p.lo)+1, g.missing); from <= g.missing {
				add(p, from, g.missing)
			}
			continue
		}
		if p.parent == 0 || p.lo < g.after { // it has no event branch.opened, or that is stored
			continue
		}

		waived, err := isWaived(ctx, tx, []segment{p}, p.lo+1)
		if err != nil {
			return err
		}
		if !waived {
			add(p, p.lo+1, p.lo+1)
		}
	}
	return nil
}

// findMissingStart calls add for the events before the first stored event of an unplaced branch.
func (p *segment) findMissingStart(ctx context.Context, tx sqlite.ReadTx, add func(p segment, from, to int64)) error {
	var to int64
	err := tx.QueryRowContext(ctx,
		"SELECT coalesce((SELECT prevlsn FROM record WHERE branch = ? AND shown = 1 ORDER BY lsn LIMIT 1), 0)",
		p.branch).Scan(&to)
	if err == nil && to > 0 {
		add(*p, 1, to)
	}
	return err
}

// gap has the LSNs of a row of the view gap.
type gap struct{ after, missing, next int64 }

// gaps lists the first maxGaps breaks in the segment's chain of events. before is the LSN of the event before the
// segment. last is that of its last event, or before if it has none.
func (p *segment) gaps(ctx context.Context, tx sqlite.ReadTx, before int64) (list []gap, last int64, err error) {
	return p.firstGaps(ctx, tx, before, maxGaps)
}

// firstGaps is gaps with another limit.
func (p *segment) firstGaps(
	ctx context.Context, tx sqlite.Querier, before int64, limit int,
) (list []gap, last int64, err error) {
	var lsn, prev int64
	last = before
	err = sqlite.EachRow(ctx, tx, "find gaps",
		"SELECT lsn, prevlsn FROM record WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ? ORDER BY lsn",
		[]any{p.branch, p.lo, p.hi}, func(rows *sql.Rows) error {
			if err := rows.Scan(&lsn, &prev); err != nil {
				return err
			}
			if prev != last && len(list) < limit {
				list = append(list, gap{after: last, missing: prev, next: lsn})
			}
			last = lsn
			return nil
		})
	return list, last, err
}

// queueGapCheck schedules a scan of the run for missing events.
func queueGapCheck(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, `
		INSERT INTO doubt (run, times, queued)
		VALUES (?, 1, (SELECT commit_seq FROM meta WHERE id = 1) + 1)
		ON CONFLICT DO UPDATE SET times = times + 1, queued = excluded.queued`,
		run)
	return err
}
