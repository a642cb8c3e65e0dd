package postgres

import (
	"bytes"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
	"postrider/internal/record"
)

type branchKey struct{ tenant, node, run, branch string }

// lsnRange is the events of a branch from one LSN to another, inclusive.
type lsnRange struct {
	branchKey
	from, to int64
}

func keyOf(e *fold.Event) lsnRange {
	return lsnRange{branchKey{e.Tenant, e.Node, e.Run, e.Branch}, e.LSN, e.LSN}
}

func rangeOf(c *fold.Change) lsnRange {
	r := keyOf(&c.Event)
	if c.Op == fold.Retract {
		r.to = c.ToLSN
	}
	return r
}

const (
	// rangesSQL is the table r of the ranges in rangeArgs. Column i counts from 1.
	rangesSQL = "unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::bigint[], " +
		"$6::bigint[]) WITH ORDINALITY r (tenant, node, run, branch, from_lsn, to_lsn, i)"
	// sameBranchSQL and inRangeSQL relate the row e to the range r.
	sameBranchSQL = "e.run = r.run AND e.node = r.node AND e.tenant = r.tenant AND e.branch = r.branch"
	inRangeSQL    = sameBranchSQL + " AND e.lsn BETWEEN r.from_lsn AND r.to_lsn"
	isMarkSQL     = "e.type = '" + record.TypeRecordDead + "'"
)

func rangeArgs(ranges []lsnRange) []any {
	var tenants, nodes, runs, branches []string
	var from, to []int64
	for _, r := range ranges {
		tenants, nodes, runs, branches = append(tenants, r.tenant), append(nodes, r.node), append(runs, r.run),
			append(branches, r.branch)
		from, to = append(from, r.from), append(to, r.to)
	}
	return []any{tenants, nodes, runs, branches, from, to}
}

// match is how the row in PostgreSQL relates to an event with the same key.
type match int

const (
	absent match = iota
	same
	different
	onlyMarkInFold // the fold has only a mark, and PostgreSQL has the event
)

// lookUp compares encoded events with PostgreSQL. Only digests cross the network.
func lookUp(ctx context.Context, tx pgx.Tx, events []*fold.Event) ([]match, error) {
	keys, matches := make([]lsnRange, len(events)), make([]match, len(events))
	for i, e := range events {
		keys[i] = keyOf(e)
	}

	var i int
	var isMark bool
	var stored []byte
	// The LIMIT keeps the planner from scanning the whole table when its statistics are out of date.
	err := eachRow(ctx, tx,
		"SELECT r.i - 1, found.* FROM "+rangesSQL+", "+
			"LATERAL (SELECT "+isMarkSQL+", "+digestSQL+" FROM postrider.events e "+
			"WHERE "+sameBranchSQL+" AND e.lsn = r.from_lsn LIMIT 1) found",
		rangeArgs(keys), []any{&i, &isMark, &stored}, func() {
			switch e := *events[i]; {
			case bytes.Equal(stored, digest(&e)), encodeIfDeep(&e) && bytes.Equal(stored, digest(&e)):
				matches[i] = same
			case e.Type == record.TypeRecordDead && !isMark:
				matches[i] = onlyMarkInFold
			default:
				matches[i] = different
			}
		})
	if err != nil {
		return nil, fmt.Errorf("read postrider.events: %w", err)
	}
	return matches, nil
}

// queryRanges evaluates an integer subquery for each range r.
func queryRanges(ctx context.Context, tx pgx.Tx, subquery string, ranges []lsnRange) (results []int64, err error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	var n int64
	err = eachRow(ctx, tx, "SELECT ("+subquery+") FROM "+rangesSQL+" ORDER BY r.i", rangeArgs(ranges), []any{&n},
		func() {
			results = append(results, n)
		})
	if err != nil {
		return nil, fmt.Errorf("count rows: %w", err)
	}
	return results, nil
}
