package fold

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/runsearch"
	"postrider/internal/sqlite"
)

// maxExaminedRuns bounds the cost of a FindRuns call.
const maxExaminedRuns = 5000

// RunSearch selects runs by a part of their names.
type RunSearch struct {
	RunFilter
	Text      string // a part of the run's name or original name, in any case; empty selects all
	NamesOnly bool   // read only the names and the waits, whose cost does not depend on the number of events
}

// FindRuns is like Runs, but examines at most 5,000 runs for those that match a search. If next is not nil, more runs may
// match, even if the page is short or empty, and next is the value of after for the following page.
func (f *Fold) FindRuns(
	ctx context.Context, s RunSearch, after *RunInfo, limit int,
) (list []RunInfo, next *RunInfo, err error) {
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		var ids []int64
		if list, ids, next, err = s.examine(ctx, tx, after, max(limit, 1)); err != nil {
			return err
		}
		if s.NamesOnly {
			return addWaitsFor(ctx, tx, list, ids)
		}

		array, _ := json.Marshal(append([]int64{}, ids...)) // numbers always marshal
		query, args := s.summaryQuery(
			"SELECT r.id, r.tenant, r.name, r.node FROM json_each(?12) j CROSS JOIN run r ON r.id = j.value", nil, 0)
		list, err = readRuns(ctx, tx, query, append(args, string(array)))
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("find runs: %w", err)
	}
	return list, next, nil
}

// examine returns the names and row IDs of the matching runs of one page.
func (s *RunSearch) examine(
	ctx context.Context, tx *sql.Tx, after *RunInfo, limit int,
) (list []RunInfo, ids []int64, next *RunInfo, err error) {
	candidates := maxExaminedRuns
	if s.Text == "" {
		candidates = limit
	}

	var last RunInfo
	var examined int
	err = sqlite.EachRow(ctx, tx, "read a page", `
		SELECT id, tenant, (SELECT n.name FROM node n WHERE n.id = node), name, coalesce(original_name, ''),
			`+runsearch.Condition(8)+`
		FROM (
			SELECT u.*, (SELECT o.name FROM original_name o WHERE o.run = u.id) AS original_name
			FROM (`+s.pageSQL()+`) u
		)
		ORDER BY tenant, name, node`,
		append(s.pageArgs(after, candidates+1), runsearch.Args(s.Text)...), func(rows *sql.Rows) error {
			var r RunInfo
			var id int64
			var matches bool
			if err := rows.Scan(&id, &r.Tenant, &r.Node, &r.Run, &r.OriginalName, &matches); err != nil {
				return err
			}
			if next != nil {
				return nil
			}

			examined++
			overflowsPage := matches && len(list) == limit
			if examined > candidates || overflowsPage {
				next = &RunInfo{Tenant: last.Tenant, Node: last.Node, Run: last.Run}
				return nil
			}

			last = r
			if matches {
				r.OriginalName = record.OriginalName(r.Run, r.OriginalName)
				list = append(list, r)
				ids = append(ids, id)
			}
			return nil
		})
	return list, ids, next, err
}
