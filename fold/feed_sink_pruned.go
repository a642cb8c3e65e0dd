package fold

import (
	"context"
	"database/sql"
	"fmt"
	"math"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// PrunedRange is a range of visible events that retention has deleted. A complete sink has at least Events rows in it.
type PrunedRange struct {
	Tenant, Node, Run, Branch string
	FromLSN, ToLSN, Events    int64
}

// DatedRange is a PrunedRange with the times of its events, for a sink that deletes old rows. They are in Unix
// microseconds, or math.MinInt64 if they are unknown.
type DatedRange struct {
	PrunedRange
	EarliestUS int64 // no event of the range is earlier
	LastUS     int64 // the time of the event at ToLSN
}

// visiblePruned selects the columns of a DatedRange. A rewind may have undone the end of the pruned range p.
const visiblePruned = `
		u.tenant,
		n.name,
		u.name,
		b.ulid,
		p.lo,
		min(p.hi, v.hi),
		p.events - (p.hi - min(p.hi, v.hi)),
		p.earliest_us,
		iif(p.hi <= v.hi, p.last_us, NULL)
	FROM pruned p
	CROSS JOIN visible v ON v.branch = p.branch
	CROSS JOIN branch b ON b.id = p.branch
	CROSS JOIN run u ON u.id = b.run
	CROSS JOIN node n ON n.id = u.node
	WHERE p.events > p.hi - min(p.hi, v.hi)`

// EachDatedRange passes all pruned ranges to visit, in pages. No transaction is open while visit runs. It also passes one
// range for each partition in which Prune has forgotten runs: the one that it forgot last.
func (f *Fold) EachDatedRange(ctx context.Context, visit func([]DatedRange) error) error {
	if err := f.eachRememberedRange(ctx, visit); err != nil {
		return err
	}

	// A restore may have brought the run back.
	page, err := f.listRanges(ctx, `
		SELECT tenant, node, run, branch, lo, hi, events, earliest_us, last_us
		FROM last_forgotten l
		WHERE NOT EXISTS (
			SELECT 1
			FROM run u
			CROSS JOIN branch b ON b.run = u.id
			WHERE u.tenant = l.tenant AND u.name = l.run AND b.ulid = l.branch
				AND u.node = (SELECT id FROM node WHERE name = l.node)
		)
		ORDER BY part`, nil)
	if err != nil {
		return err
	}
	if len(page) == 0 {
		return nil
	}
	return visit(page)
}

func (f *Fold) eachRememberedRange(ctx context.Context, visit func([]DatedRange) error) error {
	const pageSize = 1000
	for branch, hi, more := int64(0), int64(0), true; more; {
		page, err := f.listRanges(ctx,
			"SELECT p.branch, p.hi,"+visiblePruned+" AND (p.branch, p.hi) > (?, ?) ORDER BY p.branch, p.hi LIMIT ?",
			[]any{branch, hi, pageSize}, &branch, &hi)
		if err != nil {
			return err
		}
		if len(page) == 0 {
			return nil
		}

		if err := visit(page); err != nil {
			return err
		}
		more = len(page) == pageSize
	}
	return nil
}

// listRanges runs a query whose columns are those of key, followed by those of a DatedRange.
func (f *Fold) listRanges(ctx context.Context, query string, args []any, key ...any) (list []DatedRange, err error) {
	var r DatedRange
	var earliest, last sql.NullInt64
	columns := append(key, &r.Tenant, &r.Node, &r.Run, &r.Branch, &r.FromLSN, &r.ToLSN, &r.Events, &earliest, &last)

	err = sqlite.EachRow(ctx, f.store, "list pruned events", query, args, func(rows *sql.Rows) error {
		err := rows.Scan(columns...)
		r.EarliestUS = timeOrUnknown(earliest)
		r.LastUS = timeOrUnknown(last)
		list = append(list, r)
		return err
	})
	return list, err
}

func timeOrUnknown(us sql.NullInt64) int64 {
	if !us.Valid {
		return math.MinInt64
	}
	return us.Int64
}

// storeLastForgotten updates table last_forgotten for branches of a run that are about to be deleted.
func storeLastForgotten(ctx context.Context, tx *sqlite.Tx, run int64, branches []int64) error {
	var tenant, name string
	err := sqlite.GetRow(ctx, tx, "SELECT tenant, name FROM run WHERE id = ?", []any{run}, &tenant, &name)
	if err != nil {
		return err
	}

	for _, branch := range branches {
		for _, query := range []string{
			// A branch that a restore has brought back may have been undone since.
			"DELETE FROM last_forgotten WHERE part = ?1 AND branch = (SELECT ulid FROM branch WHERE id = ?2)",
			"INSERT OR REPLACE INTO last_forgotten SELECT ?1," + visiblePruned +
				" AND p.branch = ?2 ORDER BY p.hi DESC LIMIT 1",
		} {
			if _, _, err := tx.Exec(ctx, query, record.Partition(tenant, name), branch); err != nil {
				return fmt.Errorf("remember the last forgotten range: %w", err)
			}
		}
	}
	return nil
}
