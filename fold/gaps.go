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
	record.Range
}

// gapCheck is a run queued for a scan: a row of the doubt table.
type gapCheck struct {
	run, times         int64
	tenant, node, name string
}

// backfillGapChecks queues a gap check, once, for the runs stored before the doubt table existed.
func (f *Fold) backfillGapChecks(ctx context.Context) error {
	var done bool
	if err := f.store.Get(ctx, "SELECT doubted FROM meta WHERE id = 1", nil, &done); done || err != nil {
		return err
	}
	return f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO doubt (run, times) SELECT id, 1 FROM run WHERE true ON CONFLICT DO NOTHING")
		if err == nil {
			_, _, err = tx.Exec(ctx, "UPDATE meta SET doubted = 1 WHERE id = 1")
		}
		return err
	})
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
	add := func(branch int64, ulid string, from, to int64) {
		list = append(list, missingRange{tenant: d.tenant, branch: branch, Range: record.Range{Node: d.node, Run: d.name, Branch: ulid, From: from, To: to}})
	}
	segments, err := lineage(ctx, tx, d.run)
	if err != nil {
		return nil, err
	}
	last := int64(0)
	for _, p := range segments {
		gaps, err := p.gaps(ctx, tx, last)
		if err != nil {
			return nil, err
		}
		for _, g := range gaps {
			if in, err := inHole(ctx, tx, segments, g.missing); err != nil {
				return nil, err
			} else if in {
				continue
			}
			for _, q := range segments {
				if from := max(g.after, q.lo) + 1; g.missing > q.lo && g.missing <= q.hi && from <= g.missing {
					add(q.branch, q.ulid, from, g.missing)
				}
			}
		}
		var newest int64
		if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(lsn), 0) FROM record WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?", p.branch, p.lo, p.hi).Scan(&newest); err != nil {
			return nil, err
		}
		last = max(last, newest)
	}
	if len(segments) > 0 {
		// A missing tail may still be in flight, so request only its last event. That event arrives after everything queued at
		// the broker, and its prevlsn then reveals whether earlier events are really missing.
		live := segments[len(segments)-1]
		var end int64
		if err := tx.QueryRowContext(ctx, "SELECT coalesce(heads_lsn, 0) FROM branch WHERE id = ?", live.branch).Scan(&end); err != nil {
			return nil, err
		}
		in, err := inHole(ctx, tx, segments, end)
		if err != nil {
			return nil, err
		}
		if end > max(last, live.lo) && !in {
			add(live.branch, live.ulid, end, end)
		}
	}
	// An unplaced branch is missing its first events.
	rows, err := tx.QueryContext(ctx, `SELECT b.id, b.ulid, (SELECT r.prevlsn FROM record r WHERE r.branch = b.id AND r.shown = 1 ORDER BY r.lsn LIMIT 1)
		FROM unplaced u JOIN branch b ON b.id = u.branch WHERE u.run = ?`, d.run)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var branch int64
		var ulid string
		var to sql.NullInt64
		if err := rows.Scan(&branch, &ulid, &to); err != nil {
			return nil, err
		}
		if to.Int64 > 0 {
			add(branch, ulid, 1, to.Int64)
		}
	}
	return list, rows.Err()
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
