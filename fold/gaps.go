package fold

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	looks   = 500 // runs in doubt that are looked through at once
	maxGaps = 64  // of a piece of a run, found at once; the next look finds more
)

// missing is a range of which the last event is known to exist and is not here.
type missing struct {
	tenant string
	branch int64 // row id
	record.Range
}

// inDoubt is a run that is looked through.
type inDoubt struct {
	run, times         int64
	tenant, node, name string
}

// doubtOld has the runs looked through that came before anybody kept table doubt.
func (f *Fold) doubtOld(ctx context.Context) error {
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

// missing looks through some of the runs in doubt after row id after, those that the fold takes, and lists what they lack. The
// others are in doubt no more. more says from where to go on; 0: that was the last one.
func (f *Fold) missing(ctx context.Context, after int64, takes func(tenant, run string) bool) (list []missing, more int64, err error) {
	var clear []inDoubt
	err = f.snapshot(ctx, func(tx *sql.Tx) error {
		runs, err := listDoubts(ctx, tx, after)
		if err != nil {
			return err
		}
		if len(runs) == looks {
			more = runs[looks-1].run
		}
		for _, d := range runs {
			if !takes(d.tenant, d.name) {
				continue
			}
			lacks, err := d.lacks(ctx, tx)
			if err != nil {
				return fmt.Errorf("look through run %s of tenant %s: %w", d.name, d.tenant, err)
			}
			if len(lacks) == 0 {
				clear = append(clear, d)
			}
			list = append(list, lacks...)
		}
		return nil
	})
	if err != nil || len(clear) == 0 {
		return list, more, err
	}
	err = f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, d := range clear {
			if _, _, err := tx.Exec(ctx, "DELETE FROM doubt WHERE run = ? AND times = ?", d.run, d.times); err != nil {
				return err
			}
		}
		return nil
	})
	return list, more, err
}

func listDoubts(ctx context.Context, tx *sql.Tx, after int64) (list []inDoubt, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT d.run, d.times, r.tenant, n.name, r.name FROM doubt d JOIN run r ON r.id = d.run JOIN node n ON n.id = r.node
		WHERE d.run > ? ORDER BY d.run LIMIT ?`, after, looks)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var d inDoubt
		if err := rows.Scan(&d.run, &d.times, &d.tenant, &d.node, &d.name); err != nil {
			return nil, err
		}
		list = append(list, d)
	}
	return list, rows.Err()
}

// lacks is view gap for one run, as ranges to ask for.
func (d *inDoubt) lacks(ctx context.Context, tx *sql.Tx) (list []missing, err error) {
	add := func(branch int64, ulid string, from, to int64) {
		list = append(list, missing{tenant: d.tenant, branch: branch, Range: record.Range{Node: d.node, Run: d.name, Branch: ulid, From: from, To: to}})
	}
	pieces, err := lineage(ctx, tx, d.run)
	if err != nil {
		return nil, err
	}
	last := int64(0)
	for _, p := range pieces {
		gaps, err := p.gaps(ctx, tx, last)
		if err != nil {
			return nil, err
		}
		for _, g := range gaps {
			if in, err := inHole(ctx, tx, pieces, g.missing); err != nil {
				return nil, err
			} else if in {
				continue
			}
			for _, q := range pieces {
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
	if len(pieces) > 0 {
		// The end may be on its way. Only its last event is asked for: it comes behind what waits at the broker, and shows what is
		// missing before it.
		live := pieces[len(pieces)-1]
		var end int64
		if err := tx.QueryRowContext(ctx, "SELECT coalesce(heads_lsn, 0) FROM branch WHERE id = ?", live.branch).Scan(&end); err != nil {
			return nil, err
		}
		in, err := inHole(ctx, tx, pieces, end)
		if err != nil {
			return nil, err
		}
		if end > max(last, live.lo) && !in {
			add(live.branch, live.ulid, end, end)
		}
	}
	// Branches that nobody can place: their beginning is missing.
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

type hiatus struct{ after, missing int64 }

// gaps lists where events of a piece do not follow each other; last is the one before the piece.
func (p *piece) gaps(ctx context.Context, tx *sql.Tx, last int64) (list []hiatus, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT before, prevlsn FROM (
			SELECT lsn, prevlsn, lag(lsn, 1, ?) OVER (ORDER BY lsn) AS before FROM record WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?)
		WHERE prevlsn <> before ORDER BY lsn LIMIT ?`, last, p.branch, p.lo, p.hi, maxGaps)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var h hiatus
		if err := rows.Scan(&h.after, &h.missing); err != nil {
			return nil, err
		}
		list = append(list, h)
	}
	return list, rows.Err()
}

// doubt has a run looked through.
func doubt(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO doubt (run, times) VALUES (?, 1) ON CONFLICT DO UPDATE SET times = times + 1", run)
	return err
}
