package fold

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	scanLimit = 500 // runs or marks checked per query
	maxGaps   = 64  // per segment and scan; the next scan finds more
)

// missingRange is a range whose last event is known to exist but has not arrived.
type missingRange struct {
	tenant string
	branch int64 // row id
	latest int64 // the latest epoch of the branch's database
	record.Range
}

// gapCheck is a run queued for a scan: a row of the doubt table.
type gapCheck struct {
	run, times         int64
	tenant, node, name string
}

// scanGaps checks one page of queued runs and returns their missing ranges. The page starts after the row ID after, and
// runs that includes rejects are skipped. Complete runs leave the queue. more is the value of after for the next page, or 0
// on the last page.
func (f *Fold) scanGaps(ctx context.Context, after int64, includes func(tenant, run string) bool) (list []missingRange, more int64, err error) {
	var complete []gapCheck
	err = f.snapshot(ctx, func(tx *sql.Tx) error {
		runs, err := listGapChecks(ctx, tx, after)
		if err != nil {
			return err
		}
		if len(runs) == scanLimit {
			more = runs[scanLimit-1].run
		}
		for _, d := range runs {
			if !includes(d.tenant, d.name) {
				continue
			}
			ranges, err := d.findMissing(ctx, tx)
			if err != nil {
				return fmt.Errorf("check run %s of tenant %s for gaps: %w", d.name, d.tenant, err)
			}
			if len(ranges) == 0 {
				complete = append(complete, d)
			}
			list = append(list, ranges...)
		}
		return nil
	})
	if err != nil || len(complete) == 0 {
		return list, more, err
	}
	err = f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, d := range complete {
			if _, _, err := tx.Exec(ctx, "DELETE FROM doubt WHERE run = ? AND times = ?", d.run, d.times); err != nil {
				return err
			}
		}
		return nil
	})
	return list, more, err
}

func listGapChecks(ctx context.Context, tx *sql.Tx, after int64) (list []gapCheck, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT d.run, d.times, r.tenant, n.name, r.name FROM doubt d JOIN run r ON r.id = d.run JOIN node n ON n.id = r.node
		WHERE d.run > ? ORDER BY d.run LIMIT ?`, after, scanLimit)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var d gapCheck
		if err := rows.Scan(&d.run, &d.times, &d.tenant, &d.node, &d.name); err != nil {
			return nil, err
		}
		list = append(list, d)
	}
	return list, rows.Err()
}

// findMissing evaluates the gap view for one run, and returns the ranges to request.
func (d *gapCheck) findMissing(ctx context.Context, tx *sql.Tx) (list []missingRange, err error) {
	all, err := lineages(ctx, tx, d.run)
	for i := 0; i < len(all) && err == nil; i++ {
		l := &all[i]
		add := func(confirm bool) func(segment, int64, int64) {
			return func(p segment, from, to int64) {
				list = append(list, missingRange{tenant: d.tenant, branch: p.branch, latest: l.latest,
					Range: record.Range{Node: d.node, DB: databaseID(l.owner), Run: d.name, Branch: p.ulid, From: from, To: to, Confirm: confirm}})
			}
		}
		if !l.known {
			err = l.segments[0].findMissingStart(ctx, tx, add(false))
			continue
		}
		var skipped int64
		if skipped, err = l.findMissing(ctx, tx, add(false)); err == nil {
			err = l.findDisputed(ctx, tx, skipped, add(true))
		}
	}
	return list, err
}

// findMissing calls add for each missing range of a live lineage. skipped is the first stored event that the next event's
// prevlsn skips, or 0 if there is none.
func (l *lineage) findMissing(ctx context.Context, tx *sql.Tx, add func(p segment, from, to int64)) (skipped int64, err error) {
	last := int64(0)
	for _, p := range l.segments {
		gaps, err := p.gaps(ctx, tx, last)
		if err != nil {
			return 0, err
		}
		for _, g := range gaps {
			if in, err := inHole(ctx, tx, l.segments, g.missing); err != nil {
				return 0, err
			} else if in {
				continue
			}
			if g.missing < g.after && skipped == 0 {
				skipped = g.after
			}
			for _, q := range l.segments {
				if from := max(g.after, q.lo) + 1; g.missing > q.lo && g.missing <= q.hi && from <= g.missing {
					add(q, from, g.missing)
				}
			}
		}
		var newest int64
		if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(lsn), 0) FROM record WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?", p.branch, p.lo, p.hi).Scan(&newest); err != nil {
			return 0, err
		}
		last = max(last, newest)
	}
	// A missing tail may still be in flight, so request only its last event. That event arrives after everything queued at
	// the broker, and its prevlsn then reveals whether earlier events are really missing.
	live := l.head()
	var end int64
	if err := tx.QueryRowContext(ctx, "SELECT coalesce(heads_lsn, 0) FROM branch WHERE id = ?", live.branch).Scan(&end); err != nil {
		return 0, err
	}
	in, err := inHole(ctx, tx, l.segments, end)
	if err == nil && end > max(last, live.lo) && !in {
		add(live, end, end)
	}
	return skipped, err
}

// findMissingStart calls add for the events before the first stored event of an unplaced branch.
func (p *segment) findMissingStart(ctx context.Context, tx *sql.Tx, add func(p segment, from, to int64)) error {
	var to int64
	err := tx.QueryRowContext(ctx, "SELECT coalesce((SELECT prevlsn FROM record WHERE branch = ? AND shown = 1 ORDER BY lsn LIMIT 1), 0)", p.branch).Scan(&to)
	if err == nil && to > 0 {
		add(*p, 1, to)
	}
	return err
}

type gap struct{ after, missing int64 }

// gaps lists the breaks in the segment's chain of events. last is the LSN of the event before the segment.
func (p *segment) gaps(ctx context.Context, tx *sql.Tx, last int64) (list []gap, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT before, prevlsn FROM (
			SELECT lsn, prevlsn, lag(lsn, 1, ?) OVER (ORDER BY lsn) AS before FROM record WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?)
		WHERE prevlsn <> before ORDER BY lsn LIMIT ?`, last, p.branch, p.lo, p.hi, maxGaps)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var h gap
		if err := rows.Scan(&h.after, &h.missing); err != nil {
			return nil, err
		}
		list = append(list, h)
	}
	return list, rows.Err()
}

// queueGapCheck schedules a scan of the run for missing events.
func queueGapCheck(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO doubt (run, times) VALUES (?, 1) ON CONFLICT DO UPDATE SET times = times + 1", run)
	return err
}
