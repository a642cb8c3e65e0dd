package fold

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// RunFilter selects runs. An empty field selects all.
type RunFilter struct {
	Tenant, Node string
	Prefix       string // only runs whose name starts with this text
}

// RunInfo summarizes the events under one run name of a node.
type RunInfo struct {
	Tenant, Node, Run string
	// Status is "open", "paused", "done" or "failed", according to the last visible events of the newest history, and
	// "unknown" if they do not tell. After a restore of the node, it is "undecided" until the fold learns whether the
	// backup had the run, and "discarded" if it did not.
	Status    string
	Events    int64     // rows in the view events
	LastEvent time.Time // time of the last of them in the order of the history; zero if there is none
	Missing   bool      // the fold knows of events that it has not received
	Parked    int64     // events that are stored, but not visible until the missing ones arrive
	Pruned    int64     // events that retention has deleted

	OriginalName string // see Fold.OriginalName

	// These are text for people, from the run's open waits. A fold does not know of awaited inputs or timers.
	WaitsFor       string // such as "approval of refund"
	PendingFailure string // see Wait.Reason
}

// Runs returns up to limit runs, sorted by tenant and name. Runs of the same name are in the order in which the fold
// first heard of their nodes. after is nil, or the last run of the previous page, of which only Tenant, Node and Run
// are needed.
func (f *Fold) Runs(ctx context.Context, q RunFilter, after *RunInfo, limit int) (list []RunInfo, err error) {
	query, args := q.summaryQuery(q.pageSQL(), after, limit)
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		list, err = readRuns(ctx, tx, query, args)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list runs: %w", err)
	}
	return list, nil
}

// readRuns executes a summaryQuery.
func readRuns(ctx context.Context, tx *sql.Tx, query string, args []any) (list []RunInfo, err error) {
	var ids []int64
	queued := map[int64]bool{}
	err = sqlite.EachRow(ctx, tx, "read a page", query, args, func(rows *sql.Rows) error {
		var b runBranch
		err := rows.Scan(&b.id, &b.Tenant, &b.Node, &b.Run, &b.OriginalName, &b.queued, &b.hasHead,
			&b.spansLSNs, &b.Events, (*storedTime)(&b.LastEvent), &b.lastType, &b.Pruned)
		if len(ids) == 0 || ids[len(ids)-1] != b.id {
			ids = append(ids, b.id)
			queued[b.id] = b.queued
			original := record.OriginalName(b.Run, b.OriginalName)
			list = append(list, RunInfo{Tenant: b.Tenant, Node: b.Node, Run: b.Run, OriginalName: original})
		}

		list[len(list)-1].add(&b)
		return err
	})
	if err != nil {
		return nil, err
	}

	for i, id := range ids {
		if !queued[id] {
			continue
		}

		list[i].Missing, list[i].Parked, err = examineRun(ctx, tx, id)
		if err != nil {
			return nil, err
		}
	}
	return list, addWaitsFor(ctx, tx, list, ids)
}

// runBranch is a row of a summaryQuery: a run, with the Events, LastEvent and Pruned of one of its branches.
type runBranch struct {
	RunInfo
	id              int64
	queued, hasHead bool   // the run has a row in table doubt, and in the view head
	spansLSNs       bool   // the branch is not completely undone
	lastType        string // the type of the last event that can tell the status
}

// visibleRecordsSQL selects the records r that a row v of table visible covers.
const visibleRecordsSQL = "FROM record r WHERE r.branch = v.branch AND r.shown = 1 AND r.lsn > v.lo AND r.lsn <= v.hi"

// pageSQL selects a page of the rows of table run. It takes pageArgs.
func (q *RunFilter) pageSQL() string {
	start := "tenant = ?1 AND name >= max(?3, ?5) AND name < ?3 || char(0x10ffff)"
	switch {
	case q.Node != "":
		start = "node = (SELECT id FROM node WHERE name = ?2) AND ?1 IN ('', +tenant)"
	case q.Tenant == "":
		start = "(tenant, name) >= (?4, ?5)"
	}

	return `
		SELECT id, tenant, name, node
		FROM run
		WHERE ` + start + `
			AND substr(name, 1, length(?3)) = ?3
			AND (+tenant, +name, +node) > (?4, ?5, coalesce((SELECT id FROM node WHERE name = ?6), 0))
		ORDER BY tenant, name, node
		LIMIT ?7`
}

func (q *RunFilter) pageArgs(after *RunInfo, limit int) []any {
	if after == nil {
		after = &RunInfo{}
	}
	return []any{q.Tenant, q.Node, q.Prefix, after.Tenant, after.Run, after.Node, max(limit, 1)}
}

// summaryQuery returns a query for the runBranch rows of the runs that a subquery selects. It is one statement for a whole
// page, because an older file derives all of table visible for each statement.
func (q *RunFilter) summaryQuery(runs string, after *RunInfo, limit int) (query string, args []any) {
	return `
		SELECT
			u.id,
			u.tenant,
			n.name,
			u.name,
			` + originalNameSQL + `,
			EXISTS (SELECT 1 FROM doubt d WHERE d.run = u.id),
			EXISTS (SELECT 1 FROM surviving s WHERE s.run = u.id), -- it has a head; that view would cost more for each branch
			coalesce(v.hi > v.lo, 0),
			(SELECT count(*) ` + visibleRecordsSQL + `),
			(SELECT r.occurred_us ` + visibleRecordsSQL + ` ORDER BY r.lsn DESC LIMIT 1),
			coalesce((
				SELECT r.type ` + visibleRecordsSQL + ` AND r.type NOT IN (?8, ?9, ?10) AND r.type NOT GLOB ?11
				ORDER BY r.lsn DESC
				LIMIT 1
			), ''),
			(SELECT coalesce(sum(p.events), 0) FROM pruned p WHERE p.branch = b.id)
		FROM (` + runs + `) u
		CROSS JOIN node n ON n.id = u.node
		LEFT JOIN branch b ON b.run = u.id
		LEFT JOIN visible v ON v.branch = b.id
		ORDER BY u.tenant, u.name, u.node, ` + historyOrderSQL,
		append(q.pageArgs(after, limit), record.TypeBranchOpened, record.TypeNodeRestored, record.TypeAgentFailure,
			record.CallEventPrefix+"*")
}

// add accounts for the next branch of the run, in the order of its history.
func (r *RunInfo) add(b *runBranch) {
	r.Pruned += b.Pruned
	r.Events += b.Events
	if b.Events > 0 {
		r.LastEvent = b.LastEvent
	}

	switch {
	case !b.hasHead && (b.spansLSNs || r.Status == "undecided"):
		r.Status = "undecided"
	case !b.hasHead:
		r.Status = "discarded"
	case b.lastType == record.TypeRunDone:
		r.Status = "done"
	case b.lastType == record.TypeRunFailed:
		r.Status = "failed"
	case b.lastType == record.TypeRunPaused:
		r.Status = "paused"
	case b.lastType == record.TypeRecordDead, b.lastType == "" && r.Status == "":
		r.Status = "unknown"
	case b.lastType != "":
		r.Status = "open"
	}
}

// examineRun reports whether a run lacks events, and counts the stored events that are hidden until those arrive.
func examineRun(ctx context.Context, tx sqlite.ReadTx, run int64) (missing bool, parked int64, err error) {
	missing, err = (&gapCheck{run: run}).lacksEvents(ctx, tx)
	if err != nil {
		return false, 0, err
	}
	if !missing {
		return false, 0, nil
	}

	all, err := lineages(ctx, tx, run)
	if err != nil {
		return true, 0, err
	}

	for _, l := range all {
		for _, p := range l.segments {
			var n int64
			err := tx.QueryRowContext(ctx, `
				SELECT count(*)
				FROM record
				WHERE branch = ?1
					AND shown = 1
					AND lsn <= ?3
					AND lsn > max(?2, coalesce((SELECT hi FROM visible WHERE branch = ?1), 0))`,
				p.branch, p.lo, p.hi).Scan(&n)
			if err != nil {
				return true, parked, err
			}
			parked += n
		}
	}
	return true, parked, nil
}

// Tenants returns up to limit tenants of which the fold has runs, in ascending order.
func (f *Fold) Tenants(ctx context.Context, limit int) ([]string, error) {
	return f.names(ctx, "list tenants", `
		WITH RECURSIVE t (name) AS (
			SELECT min(tenant)
			FROM run
			UNION ALL
			SELECT (SELECT min(tenant) FROM run WHERE tenant > t.name)
			FROM t
			WHERE t.name IS NOT NULL
		)
		SELECT name
		FROM t
		WHERE name IS NOT NULL
		LIMIT ?`,
		limit)
}

// RunNames returns up to limit distinct names of a tenant's runs that start with prefix, in ascending order.
func (f *Fold) RunNames(ctx context.Context, tenant, prefix string, limit int) (names []string, err error) {
	return f.names(ctx, "list runs",
		"SELECT DISTINCT name FROM run WHERE tenant = ? AND name >= ? AND name < ? ORDER BY name LIMIT ?",
		tenant, prefix, prefix+"\U0010ffff", limit)
}
