package fold

import (
	"cmp"
	"context"
	"database/sql"
	"math"
	"slices"
	"sort"

	"postrider/internal/sqlite"
)

// segment is the LSN range (lo, hi] of a branch.
type segment struct {
	branch     int64
	parent     int64 // 0 for a root or unknown branch
	ulid       string
	epoch, gen int64
	lo, hi     int64
	pruned     int64 // the greatest LSN of the branch that retention has deleted; 0 if none
}

// lastPrunedSQL is segment.pruned for the row b of table branch.
const lastPrunedSQL = "coalesce((SELECT max(hi) FROM pruned WHERE branch = b.id), 0)"

// firstWanted returns where a request for the events from one LSN to another starts, so that it leaves out pruned
// events.
func (p *segment) firstWanted(from, to int64) int64 {
	if p.pruned < to {
		return max(from, p.pruned+1)
	}
	return from
}

// lineage is the history that ends on one row of the view head.
type lineage struct {
	owner    string    // the database; see apply_identity.go
	latest   int64     // the latest epoch of that database
	known    bool      // the head is live; otherwise it is unplaced, and is the only segment
	shipped  int64     // LSN of the head's last shipped event, according to heads; 0 if none is reported
	segments []segment // root first
}

func (l *lineage) head() segment { return l.segments[len(l.segments)-1] }

// contains reports whether an LSN of a branch is part of the lineage.
func (l *lineage) contains(branch, lsn int64) bool {
	return slices.ContainsFunc(l.segments, func(p segment) bool {
		return p.branch == branch && lsn > p.lo && lsn <= p.hi
	})
}

// lineages returns the lineages of one run, oldest first. It repeats the logic of the lineage view, because SQLite
// would evaluate that recursive view for all runs before selecting one. TestOrderNeverMatters checks that the two
// agree.
func lineages(ctx context.Context, tx sqlite.Querier, run int64) ([]lineage, error) {
	list, err := listHeads(ctx, tx, run)
	if err != nil {
		return nil, err
	}

	for i := range list {
		if err := list[i].addAncestors(ctx, tx); err != nil {
			return nil, err
		}
	}

	slices.SortFunc(list, func(a, b lineage) int {
		p, q := a.head(), b.head()
		return cmp.Or(cmp.Compare(p.epoch, q.epoch), cmp.Compare(p.gen, q.gen), cmp.Compare(p.ulid, q.ulid))
	})
	return list, nil
}

// listHeads returns the lineages of a run with only their last segments. It repeats the view head, but with a + that lets
// SQLite seek to the next branch. The view scans the run's earlier branches for each one.
func listHeads(ctx context.Context, tx sqlite.Querier, run int64) (list []lineage, err error) {
	err = sqlite.EachRow(ctx, tx, "list heads", `
		SELECT
			h.owner,
			h.latest,
			b.known,
			coalesce(b.heads_lsn, 0),
			b.id,
			b.ulid,
			b.epoch,
			b.gen,
			coalesce(b.parent, 0),
			b.fork_lsn,
			`+lastPrunedSQL+`
		FROM surviving h
		CROSS JOIN branch b ON b.id = h.branch
		WHERE h.run = ? AND coalesce((
			SELECT n.parent IS NULL
			FROM surviving n
			WHERE n.run = h.run AND n.known = 1 AND n.owner = h.owner
				AND (n.epoch, n.gen, n.ulid) > (+h.epoch, +h.gen, +h.ulid)
			ORDER BY n.epoch, n.gen, n.ulid
			LIMIT 1
		), 1)`,
		[]any{run}, func(rows *sql.Rows) error {
			l := lineage{segments: []segment{{hi: math.MaxInt64}}}
			p := &l.segments[0]
			err := rows.Scan(&l.owner, &l.latest, &l.known, &l.shipped,
				&p.branch, &p.ulid, &p.epoch, &p.gen, &p.parent, &p.lo, &p.pruned)
			if err != nil {
				return err
			}

			list = append(list, l)
			return nil
		})
	return list, err
}

// addAncestors completes a lineage that has only its last segment.
func (l *lineage) addAncestors(ctx context.Context, tx sqlite.Querier) error {
	for child := l.segments[0]; child.parent != 0; {
		p := segment{branch: child.parent, hi: min(child.lo, child.hi)}
		err := sqlite.GetRow(ctx, tx,
			"SELECT ulid, epoch, gen, coalesce(parent, 0), fork_lsn, "+lastPrunedSQL+" FROM branch b WHERE id = ?",
			[]any{p.branch}, &p.ulid, &p.epoch, &p.gen, &p.parent, &p.lo, &p.pruned)
		if err != nil {
			return err
		}
		if p.gen >= child.gen { // rules out cycles
			break
		}

		l.segments = append(l.segments, p)
		child = p
	}

	slices.Reverse(l.segments)
	return nil
}

// overlapping returns the segments of a lineage that have an LSN in (after, upto].
func overlapping(segments []segment, after, upto int64) (list []segment) {
	first := sort.Search(len(segments), func(i int) bool { return segments[i].hi > after }) // hi never decreases
	for _, p := range segments[first:] {
		if max(p.lo, after) < min(p.hi, upto) {
			list = append(list, p)
		}
		if p.hi >= upto { // later segments start at hi or above, or are empty
			break
		}
	}
	return list
}

// isWaived reports whether an LSN of a lineage is in a hole or has been pruned.
func isWaived(ctx context.Context, tx sqlite.Querier, segments []segment, lsn int64) (in bool, err error) {
	for _, p := range overlapping(segments, lsn-1, lsn) {
		err = sqlite.GetRow(ctx, tx, "SELECT EXISTS (SELECT 1 FROM waived WHERE branch = ?1 AND lo <= ?2 AND hi >= ?2)",
			[]any{p.branch, lsn}, &in)
		if err != nil {
			return false, err
		}
		if in {
			return true, nil
		}
	}
	return false, nil
}
