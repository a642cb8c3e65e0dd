package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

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

const retryMarks = "INSERT INTO vain (branch, lsn, times) SELECT branch, lsn, 0 FROM record INDEXED BY record_mark WHERE mark = 1 AND shown = 1"

// RetryMarks has all events asked for again in whose place there are marks. It is called before a Subscriber runs.
func (f *Fold) RetryMarks(ctx context.Context) (n int64, err error) {
	err = f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		n, _, err = tx.Exec(ctx, retryMarks+" ON CONFLICT DO UPDATE SET times = 0")
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("retry marks: %w", err)
	}
	return n, nil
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

// tried says how often an event was asked for in vain.
func (f *Fold) tried(ctx context.Context, branch, lsn int64) (times int, err error) {
	err = f.store.Get(ctx, "SELECT times FROM vain WHERE branch = ? AND lsn = ?", []any{branch, lsn}, &times)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return times, err
}

// listRetries sorts the events that were asked for: open ones have a mark that may be replaced; the others have come, or never
// will, since the node has removed them or a rewind has taken them back.
func listRetries(ctx context.Context, tx *sql.Tx) (open, over []missing, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT r.tenant, b.id, n.name, r.name, b.ulid, v.lsn, v.lsn, r.id,
			e.mark AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND v.lsn BETWEEN o.lo AND o.hi)
		FROM vain v JOIN record e ON e.branch = v.branch AND e.lsn = v.lsn AND e.shown = 1
		JOIN branch b ON b.id = v.branch JOIN run r ON r.id = b.run JOIN node n ON n.id = r.node
		WHERE e.mark = 0 OR v.times < ? LIMIT ?`, vainTimes, looks)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var m missing
		var run int64
		var wanted bool
		if err := rows.Scan(&m.tenant, &m.branch, &m.Node, &m.Run, &m.Branch, &m.From, &m.To, &run, &wanted); err != nil {
			return nil, nil, err
		}
		pieces, err := lineage(ctx, tx, run)
		if err != nil {
			return nil, nil, err
		}
		// No lineage at all: a restore is being heard of.
		if wanted && (len(pieces) == 0 || slices.ContainsFunc(pieces, func(p piece) bool { return p.branch == m.branch && m.To <= p.hi })) {
			open = append(open, m)
		} else {
			over = append(over, m)
		}
	}
	return open, over, rows.Err()
}

// retries lists the marks that are to be replaced, and forgets those that are over.
func (f *Fold) retries(ctx context.Context) (list []missing, err error) {
	var over []missing
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		list, over, err = listRetries(ctx, tx)
		return err
	})
	if err != nil || len(over) == 0 {
		return list, err
	}
	return list, f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, m := range over {
			if _, _, err := tx.Exec(ctx, "DELETE FROM vain WHERE branch = ? AND lsn = ?", m.branch, m.To); err != nil {
				return err
			}
		}
		return nil
	})
}
