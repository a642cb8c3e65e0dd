// Package salvage makes a salvaged copy of a node database consistent again, and reports the losses. sqlite.Salvage has
// left out the rows that were unreadable.
//
//	Lost                            Repair                                              File
//	records, checkpoints            placeholders, so that LSNs and steps have no gaps   records.go, checkpoints.go
//	pending inputs, calls           their runs are named, and stop waiting for them     work.go
//	input IDs                       rebuilt from the inputs that are left               ids.go
//	device_message, ship_log        rebuilt from the records and branches               delivery.go
//	consumed inputs, ended calls    none
//
// The last row cannot make the node repeat a call. Package restored reads such rows only to recognize what has happened since
// the last restore, and a salvaged copy is restored before it is used.
//
// Its tests are in package executor.
package salvage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// Loss is a range of records or steps that could not be salvaged.
type Loss struct {
	Tenant    string `json:"tenant"`
	Run       string `json:"run"`
	Branch    string `json:"branch"`
	What      string `json:"what"` // records, or steps for their checkpoints
	From      int64  `json:"from"` // first LSN or step
	To        int64  `json:"to"`
	Unshipped int64  `json:"unshipped"` // how many of the records were pending
}

// gap is a range of missing rows of a branch.
type gap struct {
	Loss
	branch int64
	after  int64   // ID of the branch's previous row, or 0
	ids    []int64 // the IDs of the placeholders
}

// Report lists the losses.
type Report struct {
	Lost   []Loss
	Work   []Work
	Ended  []string // the runs that were ended because none of their states is left, as tenant/run
	Tables []string // the tables that were damaged
}

// Repair replaces the missing and changed rows.
func Repair(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) (report Report, err error) {
	if err := deleteZeroed(ctx, tx, left); err != nil {
		return Report{}, err
	}
	lost, err := findLostWork(ctx, tx, left)
	if err != nil {
		return Report{}, err
	}
	if err := rememberIDs(ctx, tx, left.IDs); err != nil {
		return Report{}, err
	}
	if err := freeIDs(ctx, tx, lost); err != nil {
		return Report{}, err
	}

	// A change of a run's state may append an event, so the history must be complete first.
	if report.Lost, err = repairHistory(ctx, tx, left); err != nil {
		return Report{}, err
	}
	if report.Work, err = releaseRuns(ctx, tx, lost); err != nil {
		return Report{}, err
	}
	if err := report.checkStates(ctx, tx); err != nil {
		return Report{}, err
	}
	if err := runstate.WakePostponed(ctx, tx); err != nil {
		return Report{}, err
	}
	if err := runstate.ForgetPlaces(ctx, tx); err != nil {
		return Report{}, err
	}

	report.Tables = slices.Sorted(maps.Keys(left.Tables))
	return report, report.audit(ctx, tx)
}

// repairHistory replaces the missing records and checkpoints.
func repairHistory(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) (lost []Loss, err error) {
	if err := outbox.DeleteChanged(ctx, tx); err != nil {
		return nil, err
	}

	err = execAll(ctx, tx,
		"CREATE INDEX postrider_salvage_record ON outbox (branch, lsn)",
		"CREATE INDEX postrider_salvage_record_step ON outbox (branch, step, lsn)",
		"CREATE INDEX postrider_salvage_step ON checkpoint (branch, step)",
		"CREATE INDEX postrider_salvage_step_lsn ON checkpoint (branch, lsn, step)",
		"CREATE INDEX postrider_salvage_input ON inbox (consumed_branch, consumed_step)",
		// Placeholders reuse free IDs, so no reference to a missing row may remain.
		`DELETE FROM remains
			WHERE what IN (3, 4) AND row NOT IN (SELECT id FROM outbox)
				OR what IN (1, 2, 6) AND row NOT IN (SELECT id FROM checkpoint)`,
		`UPDATE checkpoint SET codec = 3, base_id = NULL, state = `+lostState+`
			WHERE base_id NOT IN (SELECT id FROM checkpoint)`,
		"DELETE FROM damage WHERE lsn <> 0")
	if err != nil {
		return nil, err
	}

	records, err := replaceRecords(ctx, tx, left)
	if err != nil {
		return nil, err
	}
	steps, err := replaceCheckpoints(ctx, tx)
	if err != nil {
		return nil, err
	}

	for _, g := range append(records, steps...) {
		lost = append(lost, g.Loss)
	}
	return lost, execAll(ctx, tx,
		"DROP INDEX postrider_salvage_record",
		"DROP INDEX postrider_salvage_record_step",
		"DROP INDEX postrider_salvage_step",
		"DROP INDEX postrider_salvage_step_lsn",
		"DROP INDEX postrider_salvage_input")
}

// audit adds the losses to the audit log.
func (report *Report) audit(ctx context.Context, tx *sqlite.Tx) error {
	var entries [][2]string
	for _, l := range report.Lost {
		detail := fmt.Sprintf("lost %s %d to %d of branch %s", l.What, l.From, l.To, l.Branch)
		entries = append(entries, [2]string{l.Tenant + "/" + l.Run, detail})
	}
	for _, w := range report.Work {
		entries = append(entries, [2]string{w.Tenant + "/" + w.Run, fmt.Sprintf("lost pending work: %s (%d)", w.What, w.Count)})
	}
	if len(report.Tables) > 0 {
		entries = append(entries, [2]string{"database", "damaged tables: " + strings.Join(report.Tables, ", ")})
	}

	for _, e := range entries {
		_, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject, detail) VALUES (?, 'salvage', ?, ?)",
			tx.NowUS, e[0], e[1])
		if err != nil {
			return fmt.Errorf("audit salvage: %w", err)
		}
	}
	return nil
}

func execAll(ctx context.Context, tx *sqlite.Tx, statements ...string) error {
	for _, s := range statements {
		if _, _, err := tx.Exec(ctx, s); err != nil {
			return fmt.Errorf("repair salvaged database: %w", err)
		}
	}
	return nil
}

// findGaps lists the missing rows of a table, with parents before their children. column is a row's position in its
// branch. wanted is a query for the ranges (lo, hi] of positions that must exist, as (branch, lo, hi).
func findGaps(ctx context.Context, tx *sqlite.Tx, table, column, wanted string) (gaps []gap, err error) {
	query := fmt.Sprintf(`WITH wanted (branch, lo, hi) AS (%[3]s),
		short AS MATERIALIZED (
			SELECT *
			FROM wanted w
			WHERE hi - lo > (
				SELECT count(DISTINCT %[2]s)
				FROM %[1]s
				WHERE branch = w.branch AND %[2]s > w.lo AND %[2]s <= w.hi
			)
		),
		have (branch, lo, pos, id) AS (
			SELECT w.branch, w.lo, t.%[2]s, t.id
			FROM short w
			JOIN %[1]s t ON t.branch = w.branch AND t.%[2]s > w.lo AND t.%[2]s <= w.hi
			UNION ALL
			SELECT branch, lo, lo, 0
			FROM short
			UNION ALL
			SELECT branch, lo, hi + 1, 1 << 62
			FROM short
		)
		SELECT b.id, b.tenant, r.name, b.ulid, g.first, g.last, g.after
		FROM (
			SELECT branch, lag(pos) OVER p + 1 AS first, pos - 1 AS last, lag(id) OVER p AS after, id
			FROM have
			WINDOW p AS (PARTITION BY branch, lo ORDER BY pos)
		) g
		JOIN branch b ON b.id = g.branch
		JOIN run r ON r.id = b.run
		WHERE g.first <= g.last
		ORDER BY g.id`, table, column, wanted)

	gaps, err = sqlite.All(ctx, tx, "find missing rows of table "+table, query, nil, func(g *gap) []any {
		return []any{&g.branch, &g.Tenant, &g.Run, &g.Branch, &g.From, &g.To, &g.after}
	})
	if err != nil {
		return nil, err
	}
	if len(gaps) == 0 {
		return nil, nil
	}

	if err := assignIDs(ctx, tx, table, gaps); err != nil {
		return nil, err
	}
	slices.SortFunc(gaps, func(a, b gap) int {
		return cmp.Or(cmp.Compare(a.branch, b.branch), cmp.Compare(a.From, b.From))
	})
	return gaps, nil
}

// assignIDs chooses unused row IDs for the placeholders, so that IDs ascend within each branch. The lost rows' own IDs
// are unused, so a solution exists. To find it, each gap takes the lowest IDs after its previous row, and gaps must be
// sorted by the ID of their following row.
func assignIDs(ctx context.Context, tx *sqlite.Tx, table string, gaps []gap) error {
	type idRange struct{ first, last int64 }
	query := `SELECT first, last
		FROM (
			SELECT lag(id, 1, 0) OVER (ORDER BY id) + 1 AS first, id - 1 AS last
			FROM (SELECT id FROM ` + table + ` UNION ALL SELECT 1 << 62)
		)
		WHERE first <= last
		ORDER BY first`
	unused, err := sqlite.All(ctx, tx, "find unused IDs of table "+table, query, nil,
		func(r *idRange) []any { return []any{&r.first, &r.last} })
	if err != nil {
		return err
	}

	for i := range gaps {
		g := &gaps[i]
		n, _ := slices.BinarySearchFunc(unused, g.after, func(r idRange, id int64) int {
			return cmp.Compare(r.last, id)
		})
		for int64(len(g.ids)) <= g.To-g.From {
			if r := &unused[n]; r.first <= r.last {
				g.ids = append(g.ids, r.first)
				r.first++
			} else {
				n++
			}
		}
	}

	return nil
}
