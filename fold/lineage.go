package fold

import (
	"context"
	"slices"

	"postrider/internal/sqlite"
)

// segment is the LSN range (lo, hi] of a branch.
type segment struct {
	branch int64
	ulid   string
	epoch  int64
	lo, hi int64
}

// lineage is the history that ends on one row of the view head.
type lineage struct {
	owner    string    // the database; see identity.go
	latest   int64     // its latest epoch
	known    bool      // the head is live; otherwise it is unplaced, and is the only segment
	segments []segment // root first
}

func (l *lineage) head() segment { return l.segments[len(l.segments)-1] }

// contains reports whether an LSN of a branch is part of the lineage.
func (l *lineage) contains(branch, lsn int64) bool {
	return slices.ContainsFunc(l.segments, func(p segment) bool { return p.branch == branch && lsn > p.lo && lsn <= p.hi })
}

// lineages returns the lineages of one run, oldest first. It repeats the query of the lineage view, because SQLite would
// evaluate that recursive view for all runs before selecting one. TestOrderNeverMatters checks that the two agree.
func lineages(ctx context.Context, tx sqlite.ReadTx, run int64) (list []lineage, err error) {
	rows, err := tx.QueryContext(ctx, `WITH RECURSIVE chain (head, owner, latest, depth, branch, lo, hi) AS (
			SELECT h.branch, h.owner, h.latest, 0, h.branch, h.fork_lsn, 9223372036854775807 FROM head h WHERE h.run = ?
			UNION ALL
			SELECT c.head, c.owner, c.latest, c.depth + 1, p.id, p.fork_lsn, min(c.lo, c.hi)
			FROM chain c JOIN branch b ON b.id = c.branch JOIN branch p ON p.id = b.parent AND p.gen < b.gen)
		SELECT c.head, c.owner, c.latest, h.known, b.id, b.ulid, b.epoch, c.lo, c.hi
		FROM chain c CROSS JOIN branch h ON h.id = c.head CROSS JOIN branch b ON b.id = c.branch
		ORDER BY h.epoch, h.gen, h.ulid, c.depth DESC`, run)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for last := int64(0); rows.Next(); {
		var head int64
		var l lineage
		var p segment
		if err := rows.Scan(&head, &l.owner, &l.latest, &l.known, &p.branch, &p.ulid, &p.epoch, &p.lo, &p.hi); err != nil {
			return nil, err
		}
		if head != last {
			list, last = append(list, l), head
		}
		own := &list[len(list)-1]
		own.segments = append(own.segments, p)
	}
	return list, rows.Err()
}

func inHole(ctx context.Context, tx sqlite.ReadTx, segments []segment, lsn int64) (in bool, err error) {
	for _, p := range segments {
		if lsn <= p.lo || lsn > p.hi {
			continue
		}
		err = tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM hole WHERE branch = ? AND ? BETWEEN lo AND hi)", p.branch, lsn).Scan(&in)
		if err != nil || in {
			return in, err
		}
	}
	return false, nil
}
