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

// lastEventSQL selects the last event in the range r.
const lastEventSQL = "SELECT e.lsn, e.time FROM postrider.events e WHERE " + inRangeSQL + " AND NOT " + isMarkSQL +
	" ORDER BY e.lsn DESC LIMIT 1"

// shortfall is a pruned range of which PostgreSQL lacks events.
type shortfall struct {
	lsnRange
	expected, missing int64
	exact             bool // otherwise the last event is missing, and the counts are upper bounds
}

func coveredRanges(
	pruned []fold.DatedRange, covers func(tenant, run string) bool,
) (covered []fold.DatedRange, ranges []lsnRange) {
	for _, p := range pruned {
		if covers(p.Tenant, p.Run) {
			covered = append(covered, p)
			ranges = append(ranges, lsnRange{branchKey{p.Tenant, p.Node, p.Run, p.Branch}, p.FromLSN, p.ToLSN})
		}
	}
	return covered, ranges
}

// findShortfalls compares the pruned ranges of the covered runs with PostgreSQL. If a range begins before the horizon, the
// fold cannot know how many of its events should be left. Then it only requires the last one, unless that is before the
// horizon too.
func findShortfalls(
	ctx context.Context, tx pgx.Tx, pruned []fold.DatedRange, covers func(tenant, run string) bool,
) (list []shortfall, err error) {
	pruned, ranges := coveredRanges(pruned, covers)
	if len(ranges) == 0 {
		return nil, nil
	}

	type found struct {
		events, lastLSN int64
		accepted        bool // the loss of the range's last event has been accepted
	}
	var all []found
	var one found
	err = eachRow(ctx, tx, `SELECT found.*, EXISTS (SELECT FROM postrider.missing e
			WHERE e.accepted AND `+sameBranchSQL+` AND r.to_lsn BETWEEN e.from_lsn AND e.to_lsn)
		FROM `+rangesSQL+`, LATERAL (SELECT count(*), coalesce(max(e.lsn), r.from_lsn - 1) FROM postrider.events e
			WHERE `+inRangeSQL+` AND NOT `+isMarkSQL+`) found
		ORDER BY r.i`,
		rangeArgs(ranges), []any{&one.events, &one.lastLSN, &one.accepted}, func() { all = append(all, one) })
	if err != nil {
		return nil, fmt.Errorf("count the pruned events in postrider.events: %w", err)
	}

	h, err := readHorizon(ctx, tx)
	if err != nil {
		return nil, err
	}

	for i, f := range all {
		switch p, r := pruned[i], ranges[i]; {
		case f.events >= p.Events:
		case !h.excludes(p.EarliestUS):
			list = append(list, shortfall{r, p.Events, p.Events - f.events, true})
		case !h.excludes(p.LastUS) && f.lastLSN < r.to && !f.accepted:
			r.from = f.lastLSN + 1
			atMost := min(p.Events-f.events, r.to-f.lastLSN)
			list = append(list, shortfall{r, atMost, atMost, false})
		}
	}
	return list, nil
}

// recordMissing adds all shortfalls to postrider.missing. A loss stays accepted unless it has grown.
func (s *session) recordMissing(ctx context.Context) error {
	return s.fold.EachDatedRange(ctx, func(pruned []fold.DatedRange) error {
		return s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
			list, err := findShortfalls(ctx, tx, pruned, s.lease.covers)
			if err != nil || len(list) == 0 {
				return err
			}
			var ranges []lsnRange
			var partitions, expected, missing []int64
			var exact []bool
			for _, m := range list {
				ranges, partitions = append(ranges, m.lsnRange),
					append(partitions, int64(record.Partition(m.tenant, m.run)))
				expected, missing, exact = append(expected, m.expected), append(missing, m.missing), append(exact, m.exact)
			}

			_, err = tx.Exec(ctx, `INSERT INTO postrider.missing AS m
				(tenant, node, run, branch, from_lsn, to_lsn, partition, expected, missing, exact)
				SELECT DISTINCT ON (r.tenant, r.node, r.run, r.branch, r.from_lsn)
				r.tenant, r.node, r.run, r.branch, r.from_lsn, r.to_lsn, n.partition, n.expected, n.missing, n.exact
				FROM `+rangesSQL+`
				JOIN unnest($7::int[], $8::bigint[], $9::bigint[], $10::boolean[])
				WITH ORDINALITY n (partition, expected, missing, exact, i) USING (i)
				ON CONFLICT (run, node, tenant, branch, from_lsn) DO UPDATE
				SET to_lsn = excluded.to_lsn, expected = excluded.expected, missing = excluded.missing,
				exact = excluded.exact, accepted = m.accepted AND excluded.missing <= m.missing
				WHERE excluded.to_lsn >= m.to_lsn OR excluded.missing > m.missing`,
				append(rangeArgs(ranges), partitions, expected, missing, exact)...)
			if err != nil {
				return fmt.Errorf("write postrider.missing: %w", err)
			}
			return nil
		})
	})
}

// unacceptedSQL selects the rows r of postrider.missing that concern the tenant $1 and the partitions $2.
const unacceptedSQL = "NOT r.accepted AND $1 IN ('', r.tenant) AND r.partition = ANY ($2::int[])"

// stillMissingSQL counts the events of the row r of postrider.missing that have not been put back.
const stillMissingSQL = "CASE WHEN NOT r.exact AND (" + hasEventSQL + ") > 0 THEN 0 " +
	"ELSE least(r.missing, r.expected - (" + countEventsSQL + ")) END"

// readMissing returns the unaccepted losses of the covered runs, without what has been put back.
func readMissing(ctx context.Context, tx pgx.Tx, covers func(tenant, run string) bool) (map[branchKey][]shortfall, error) {
	losses := map[branchKey][]shortfall{}
	var m shortfall
	err := eachRow(ctx, tx,
		"SELECT r.tenant, r.node, r.run, r.branch, r.from_lsn, r.to_lsn, r.exact, "+stillMissingSQL+
			" FROM postrider.missing r WHERE NOT r.accepted",
		nil, []any{&m.tenant, &m.node, &m.run, &m.branch, &m.from, &m.to, &m.exact, &m.missing}, func() {
			if m.missing > 0 && covers(m.tenant, m.run) {
				losses[m.branchKey] = append(losses[m.branchKey], m)
			}
		})
	if err != nil {
		return nil, fmt.Errorf("read postrider.missing: %w", err)
	}
	return losses, nil
}

// recheckMissing removes what has been put back, for example from a later backup.
func (s *session) recheckMissing(ctx context.Context) error {
	return s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		for _, statement := range []string{
			"UPDATE postrider.missing r SET missing = " + stillMissingSQL + " WHERE " + unacceptedSQL,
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

// countMissing returns the number of missing events whose loss has not been accepted. It is an upper bound if inexact.
func countMissing(ctx context.Context, tx pgx.Tx, s scope) (n int64, inexact bool, err error) {
	if err := tx.QueryRow(ctx,
		"SELECT coalesce(sum(r.missing), 0)::bigint, coalesce(bool_or(NOT r.exact), false) "+
			"FROM postrider.missing r WHERE "+unacceptedSQL,
		s.tenant, s.partitions).Scan(&n, &inexact); err != nil {
		return 0, false, fmt.Errorf("read postrider.missing: %w", err)
	}
	return n, inexact, nil
}

// FormatCount formats a number of events, which is an upper bound if it is inexact.
func FormatCount(n int64, inexact bool) string {
	if inexact {
		return fmt.Sprint("up to ", n)
	}
	return fmt.Sprint(n)
}
