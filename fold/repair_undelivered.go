package fold

import (
	"context"
	"database/sql"
	"slices"

	"postrider/internal/record"
)

// undeliveredEvent is an event that the node has, and for which the fold holds only a mark because every resend failed.
type undeliveredEvent struct {
	nodeTenant
	run, branch, lsn int64
	runName, ulid    string
}

// listUndelivered returns the undelivered events in the current histories of a scope, sorted by tenant, run and node.
// Events in a hole are left out, because the node has deleted them or an operator has accepted their loss.
func listUndelivered(ctx context.Context, tx *sql.Tx, s scope) ([]undeliveredEvent, error) {
	// The last column spares most runs the query for their lineages.
	rows, err := tx.QueryContext(ctx, `
		SELECT
			n.name,
			r.tenant,
			r.id,
			b.id,
			e.lsn,
			r.name,
			b.ulid,
			b.epoch = p.latest AND NOT EXISTS (SELECT 1 FROM branch o WHERE o.run = r.id AND o.id <> b.id)
		FROM record e INDEXED BY record_mark
		CROSS JOIN branch b ON b.id = e.branch
		CROSS JOIN run r ON r.id = b.run
		CROSS JOIN node n ON n.id = r.node
		CROSS JOIN epoch p ON p.node = n.id AND p.db = b.db AND p.epoch = b.epoch
		WHERE e.mark = 1
			AND e.shown = 1
			AND (
				instr(CAST(e.data AS TEXT), ?1)
				OR EXISTS (
					SELECT 1
					FROM record v
					WHERE v.branch = b.id
						AND v.lsn = e.lsn
						AND v.shown = 0
						AND v.mark = 1
						AND instr(CAST(v.data AS TEXT), ?1)
				)
			)
			AND NOT EXISTS (SELECT 1 FROM hole h WHERE h.branch = b.id AND e.lsn BETWEEN h.lo AND h.hi)
		ORDER BY r.tenant, r.name, n.name, b.ulid, e.lsn`,
		`"reason":"`+record.Undelivered+`"`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	var list []undeliveredEvent
	var histories []lineage
	for run := int64(0); rows.Next(); {
		var e undeliveredEvent
		var current bool
		if err := rows.Scan(&e.node, &e.tenant, &e.run, &e.branch, &e.lsn, &e.runName, &e.ulid, &current); err != nil {
			return nil, err
		}

		if !s.hasRun(e.tenant, e.runName) {
			continue
		}

		if !current && e.run != run {
			if histories, err = lineages(ctx, tx, e.run); err != nil {
				return nil, err
			}
			run = e.run
		}
		if current || slices.ContainsFunc(histories, func(l lineage) bool { return l.contains(e.branch, e.lsn) }) {
			list = append(list, e)
		}
	}
	return list, rows.Err()
}
