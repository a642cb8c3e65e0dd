package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
	"postrider/internal/record"
)

// The table postrider.missing lists the ranges that a fold has pruned and that PostgreSQL does not have completely. The
// sink cannot repair them. It fills the table before it first commits a cursor, so a usable cursor implies a complete
// table.

// countEventsSQL counts the events in the range r. A fold never prunes a mark, so a mark there stands for a lost event.
const countEventsSQL = "SELECT count(*) FROM postrider.events e WHERE " + inRangeSQL + " AND NOT " + isMarkSQL

// shortfall is a pruned range of which PostgreSQL lacks events.
type shortfall struct {
	lsnRange
	expected, missing int64
}

// findShortfalls compares the pruned ranges of the covered runs with PostgreSQL.
func findShortfalls(
	ctx context.Context, tx pgx.Tx, pruned []fold.PrunedRange, covers func(tenant, run string) bool,
) (list []shortfall, err error) {
	var ranges []lsnRange
	var expected []int64
	for _, p := range pruned {
		if covers(p.Tenant, p.Run) {
			ranges, expected = append(ranges,
				lsnRange{branchKey{p.Tenant, p.Node, p.Run, p.Branch}, p.FromLSN, p.ToLSN}), append(expected, p.Events)
		}
	}

	counts, err := queryRanges(ctx, tx, countEventsSQL, ranges)
	for i, n := range counts {
		if n < expected[i] {
			list = append(list, shortfall{ranges[i], expected[i], expected[i] - n})
		}
	}
	return list, err
}

// recordMissing adds all shortfalls to postrider.missing. A loss stays accepted unless it has grown.
func (s *session) recordMissing(ctx context.Context) error {
	return s.fold.EachPrunedRange(ctx, func(pruned []fold.PrunedRange) error {
		return s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
			list, err := findShortfalls(ctx, tx, pruned, s.lease.covers)
			if err != nil || len(list) == 0 {
				return err
			}
			var ranges []lsnRange
			var partitions, expected, missing []int64
			for _, m := range list {
				ranges, partitions = append(ranges, m.lsnRange),
					append(partitions, int64(record.Partition(m.tenant, m.run)))
				expected, missing = append(expected, m.expected), append(missing, m.missing)
			}

			_, err = tx.Exec(ctx, `INSERT INTO postrider.missing AS m
				(tenant, node, run, branch, from_lsn, to_lsn, partition, expected, missing)
				SELECT DISTINCT ON (r.tenant, r.node, r.run, r.branch, r.from_lsn)
				r.tenant, r.node, r.run, r.branch, r.from_lsn, r.to_lsn, n.partition, n.expected, n.missing
				FROM `+rangesSQL+`
				JOIN unnest($7::int[], $8::bigint[], $9::bigint[])
				WITH ORDINALITY n (partition, expected, missing, i) USING (i)
				ON CONFLICT (run, node, tenant, branch, from_lsn) DO UPDATE
				SET to_lsn = excluded.to_lsn, expected = excluded.expected, missing = excluded.missing,
				accepted = m.accepted AND excluded.missing <= m.missing
				WHERE excluded.to_lsn >= m.to_lsn OR excluded.missing > m.missing`,
				append(rangeArgs(ranges), partitions, expected, missing)...)
			if err != nil {
				return fmt.Errorf("write postrider.missing: %w", err)
			}
			return nil
		})
	})
}

// unacceptedSQL selects the rows r of postrider.missing that concern the tenant $1 and the partitions $2.
const unacceptedSQL = "NOT r.accepted AND $1 IN ('', r.tenant) AND r.partition = ANY ($2::int[])"

// recheckMissing removes what has been put back, for example from a later backup.
func (s *session) recheckMissing(ctx context.Context) error {
	return s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		for _, statement := range []string{
			"UPDATE postrider.missing r SET missing = least(r.missing, " +
				"r.expected - (" + countEventsSQL + ")) WHERE " + unacceptedSQL,
			"DELETE FROM postrider.missing r WHERE r.missing <= 0 AND " + unacceptedSQL,
		} {
			if _, err := tx.Exec(ctx, statement, s.lease.tenant, s.lease.partitions); err != nil {
				return fmt.Errorf("recheck postrider.missing: %w", err)
			}
		}
		return nil
	})
}

// forgetMissing removes the ranges that have been undone completely.
func forgetMissing(ctx context.Context, tx pgx.Tx, undone []lsnRange) error {
	if len(undone) == 0 {
		return nil
	}
	_, err := tx.Exec(ctx,
		"DELETE FROM postrider.missing e USING "+rangesSQL+" WHERE "+sameBranchSQL+
			" AND e.from_lsn >= r.from_lsn AND e.to_lsn <= r.to_lsn", rangeArgs(undone)...)
	if err != nil {
		return fmt.Errorf("delete from postrider.missing: %w", err)
	}
	return nil
}

// countMissing returns the number of missing events whose loss has not been accepted.
func countMissing(ctx context.Context, tx pgx.Tx, s scope) (n int64, err error) {
	if err := tx.QueryRow(ctx,
		"SELECT coalesce(sum(r.missing), 0)::bigint FROM postrider.missing r WHERE "+unacceptedSQL,
		s.tenant, s.partitions).Scan(&n); err != nil {
		return 0, fmt.Errorf("read postrider.missing: %w", err)
	}
	return n, nil
}
