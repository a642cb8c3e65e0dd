package fold

import (
	"context"
	"database/sql"
)

// segment is the LSN range (lo, hi] of a branch.
type segment struct {
	branch int64
	ulid   string
	lo, hi int64
}

// lineage returns the segments of one run's live lineage, root first. It repeats the query of the lineage view, because
// SQLite would evaluate that recursive view for all runs before selecting one. TestOrderNeverMatters checks that the two agree.
func lineage(ctx context.Context, tx *sql.Tx, run int64) ([]segment, error) {
	rows, err := tx.QueryContext(ctx, `WITH RECURSIVE chain (depth, branch, ulid, lo, hi) AS (
			SELECT 0, b.id, b.ulid, b.fork_lsn, 9223372036854775807 FROM live v JOIN branch b ON b.id = v.branch WHERE v.run = ?
			UNION ALL
			SELECT c.depth + 1, p.id, p.ulid, p.fork_lsn, min(c.lo, c.hi)
			FROM chain c JOIN branch b ON b.id = c.branch JOIN branch p ON p.id = b.parent AND p.gen < b.gen)
		SELECT branch, ulid, lo, hi FROM chain ORDER BY depth DESC`, run)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var segments []segment
	for rows.Next() {
		var p segment
		if err := rows.Scan(&p.branch, &p.ulid, &p.lo, &p.hi); err != nil {
			return nil, err
		}
		segments = append(segments, p)
	}
	return segments, rows.Err()
}

func inHole(ctx context.Context, tx *sql.Tx, segments []segment, lsn int64) (in bool, err error) {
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
