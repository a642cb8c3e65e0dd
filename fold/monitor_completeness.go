package fold

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

const (
	overdueAfter = 45   // ticks of the monitor for which a run may lack events; repair normally takes a few
	maxExamined  = 1000 // runs per check
	confirmAfter = 8    // checks after which a run that stays open is examined for a confirmation
)

// nodeTenantPart identifies the events of one source in one partition.
type nodeTenantPart struct {
	nodeTenant
	part int
}

// incompleteRun is a run that may lack events: it is queued for a gap check, or has an undelivered event.
type incompleteRun struct {
	nodeTenantPart
	times        int64          // doubt.times when the run was last examined
	waited       overdueTicks   // time since the run was opened or last examined
	overdue      bool           // the last examination found missing events
	resending    bool           // its node has resent events recently
	failed       bool           // resends of the run have kept failing
	completeTo   control.Cursor // the run is complete up to this position in its node's shipments
	seen         int            // the last check that found it open
	sinceConfirm int            // checks since confirmQueued last examined it
}

// completeness tracks how long runs stay incomplete, and derives how far each partition is complete. A run that is
// not open has every event that the stored heads report.
type completeness struct {
	scope  scope
	checks int
	runs   map[int64]*incompleteRun
	// listed is the last cursor of each partition that ended a reply, so that heads have listed every branch up to it.
	// Its Seq is control.Unchanged if this process has seen none.
	listed      map[nodeTenant]*[record.Partitions]control.Cursor
	bySource    map[nodeTenant][]*incompleteRun // an index of runs
	undelivered nodeCounts
	// lost counts the permanently lost ranges. They do not delay confirmations.
	lost nodeCounts
}

// tick advances the time. Waiting for a repair that is making progress takes longer, and the failed runs wait no more.
func (o *completeness) tick(seen *activity, failed []int64) {
	for _, r := range o.runs {
		r.waited.tick(seen.catchingUp || seen.resent[r.node])
		r.resending = seen.resent[r.node]
	}

	for _, id := range failed {
		if r := o.runs[id]; r != nil {
			r.waited = overdueAfter * busyFactor
			r.failed = true
		}
	}
}

// check reads the open runs, and the cursors that have moved. At the first check, it reads all cursors, and runs of a
// source with a stored alarm are examined at once.
func (o *completeness) check(ctx context.Context, tx *sql.Tx, stored alarmTable, moved map[nodeTenantPart]bool) error {
	queued, err := o.listQueued(ctx, tx)
	if err != nil {
		return fmt.Errorf("list incomplete runs: %w", err)
	}
	marked, err := listUndelivered(ctx, tx, o.scope)
	if err != nil {
		return fmt.Errorf("list undelivered events: %w", err)
	}

	lost, err := listLost(ctx, tx, o.scope)
	if err != nil {
		return err
	}
	o.lost = nodeCounts{}
	for _, l := range lost {
		o.lost[l.Node]++
	}

	o.checks++
	o.undelivered = nodeCounts{}
	hasMark := map[int64]bool{}
	for _, e := range marked {
		o.open(e.run, e.nodeTenant, e.runName)
		o.undelivered[e.node]++
		hasMark[e.run] = true
	}

	if err := o.examineQueued(ctx, tx, queued, hasMark, stored); err != nil {
		return err
	}
	if err := o.confirmQueued(ctx, tx, queued, hasMark); err != nil {
		return err
	}

	o.bySource = map[nodeTenant][]*incompleteRun{}
	for _, r := range o.runs {
		o.bySource[r.nodeTenant] = append(o.bySource[r.nodeTenant], r)
	}
	return o.readCursors(ctx, tx, moved)
}

// examineQueued examines the queued runs that are due, and drops the state of the runs that are no longer open.
func (o *completeness) examineQueued(
	ctx context.Context, tx *sql.Tx, queued []gapCheck, hasMark map[int64]bool, stored alarmTable,
) (err error) {
	isQueued := map[int64]bool{}
	examined := 0
	for _, d := range queued {
		isQueued[d.run] = true
		r := o.open(d.run, nodeTenant{d.node, d.tenant}, d.name)
		_, alarmed := stored[alarmKey{r.nodeTenant, missingAlarm}]
		due := r.waited.reached(overdueAfter) || r.overdue && r.times != d.times || alarmed && o.checks == 1
		if !due || examined == maxExamined {
			continue
		}

		examined++
		if r.overdue, err = d.lacksEvents(ctx, tx); err != nil {
			return fmt.Errorf("check run %s of tenant %s for gaps: %w", d.name, d.tenant, err)
		}
		r.times = d.times
		r.waited = 0
		if !r.overdue && !hasMark[d.run] {
			r.completeTo = o.cursor(r.nodeTenantPart)
		}
	}

	for id, r := range o.runs {
		if r.seen != o.checks {
			delete(o.runs, id)
		} else if !isQueued[id] {
			r.overdue = false
			r.waited = 0
		}
	}
	return nil
}

// confirmQueued advances the position of runs that stay queued although they are complete, because brief gaps keep
// recurring. While the fold is catching up, examineQueued would do so only after their node has become degraded.
func (o *completeness) confirmQueued(ctx context.Context, tx *sql.Tx, queued []gapCheck, hasMark map[int64]bool) error {
	examined := 0
	for _, d := range queued {
		r := o.runs[d.run]
		r.sinceConfirm++
		due := r.sinceConfirm >= confirmAfter && !r.overdue && !hasMark[d.run]
		if !due || examined == maxExamined {
			continue
		}

		examined++
		r.sinceConfirm = 0
		lacks, err := d.lacksEvents(ctx, tx)
		if err != nil {
			return fmt.Errorf("check run %s of tenant %s for gaps: %w", d.name, d.tenant, err)
		}
		if !lacks {
			r.completeTo = o.cursor(r.nodeTenantPart)
		}
	}
	return nil
}

// open returns the state of a run that is open in this check. A new one was complete at the previous check.
func (o *completeness) open(id int64, src nodeTenant, name string) *incompleteRun {
	r := o.runs[id]
	if r == nil {
		r = &incompleteRun{nodeTenantPart: nodeTenantPart{src, record.Partition(src.tenant, name)}}
		r.completeTo = o.cursor(r.nodeTenantPart)
		if o.checks == 1 {
			r.completeTo.Seq = control.Unchanged
		}
		o.runs[id] = r
	}

	r.seen = o.checks
	return r
}

func (o *completeness) listQueued(ctx context.Context, tx *sql.Tx) (list []gapCheck, err error) {
	err = sqlite.EachRow(ctx, tx, "list incomplete runs", `
		SELECT d.run, d.times, r.tenant, n.name, r.name
		FROM doubt d
		CROSS JOIN run r ON r.id = d.run
		CROSS JOIN node n ON n.id = r.node
		ORDER BY d.run`,
		nil, func(rows *sql.Rows) error {
			var d gapCheck
			if err := rows.Scan(&d.run, &d.times, &d.tenant, &d.node, &d.name); err != nil {
				return err
			}
			if o.scope.hasRun(d.tenant, d.name) {
				list = append(list, d)
			}
			return nil
		})
	return list, err
}

// lacksEvents reports whether the run has a gap or a missing tail.
func (d *gapCheck) lacksEvents(ctx context.Context, tx sqlite.ReadTx) (bool, error) {
	ranges, err := d.findMissing(ctx, tx)
	if err != nil {
		return false, err
	}

	for _, m := range ranges {
		if m.Confirm {
			continue
		}

		// The start of an unplaced branch is requested even if it is in a hole.
		waived, err := isWaived(ctx, tx, []segment{{branch: m.branch, hi: m.To}}, m.To)
		if err != nil {
			return false, err
		}
		if !waived {
			return true, nil
		}
	}
	return false, nil
}

// The two queries select the same columns.
const (
	allCursorsSQL = `
		SELECT n.name, c.tenant, c.part, c.db, c.epoch, c.seq, c.partial
		FROM cursor c
		JOIN node n ON n.id = c.node`
	// The parameter is a JSON array of [node, tenant, partition].
	movedCursorsSQL = `
		SELECT n.name, c.tenant, c.part, c.db, c.epoch, c.seq, c.partial
		FROM json_each(?) j
		CROSS JOIN node n ON n.name = j.value ->> 0
		CROSS JOIN cursor c ON c.tenant = j.value ->> 1 AND c.part = j.value ->> 2 AND c.node = n.id`
)

// readCursors brings listed up to date.
func (o *completeness) readCursors(ctx context.Context, tx *sql.Tx, moved map[nodeTenantPart]bool) error {
	first := o.listed == nil
	listed, query, args := o.listed, movedCursorsSQL, []any(nil)
	switch {
	case first:
		listed, query = map[nodeTenant]*[record.Partitions]control.Cursor{}, allCursorsSQL
	case len(moved) == 0:
		return nil
	default:
		keys := make([][3]any, 0, len(moved))
		for p := range moved {
			keys = append(keys, [...]any{p.node, p.tenant, p.part})
		}
		text, err := json.Marshal(keys)
		if err != nil {
			return err
		}
		args = []any{string(text)}
	}

	err := sqlite.EachRow(ctx, tx, "list cursors", query, args, func(rows *sql.Rows) error {
		var p nodeTenantPart
		var c control.Cursor
		var partial bool
		if err := rows.Scan(&p.node, &p.tenant, &p.part, &c.DB, &c.Epoch, &c.Seq, &partial); err != nil {
			return err
		}

		switch {
		case c.DB == "", !o.scope.hasTenant(p.tenant): // the cursors of 0.1.0 have no database ID
			return nil
		case partial && first:
			c.Seq = control.Unchanged
		case partial:
			c.Seq = seqIn(o.cursor(p), c.DB, c.Epoch)
		}

		if listed[p.nodeTenant] == nil {
			listed[p.nodeTenant] = new([record.Partitions]control.Cursor)
		}
		listed[p.nodeTenant][p.part] = c
		return nil
	})
	if err == nil {
		o.listed = listed
	}
	return err
}

// cursor returns an entry of listed, or the zero cursor.
func (o *completeness) cursor(p nodeTenantPart) control.Cursor {
	if cursors := o.listed[p.nodeTenant]; cursors != nil {
		return cursors[p.part]
	}
	return control.Cursor{}
}

// seqIn returns the position of a cursor in one epoch of a database.
func seqIn(c control.Cursor, db string, epoch int64) int64 {
	sameEpoch := c.DB == db && c.Epoch == epoch
	if c.Seq != control.Unchanged && !sameEpoch {
		return 0
	}
	return c.Seq
}

// confirmed returns how far the given partitions of a source are complete, in one epoch of its database.
func (o *completeness) confirmed(src nodeTenant, db string, epoch int64, parts []int) control.Confirmed {
	var seqs [record.Partitions]int64
	for _, part := range parts {
		seqs[part] = seqIn(o.cursor(nodeTenantPart{src, part}), db, epoch)
	}
	for _, r := range o.bySource[src] {
		seqs[r.part] = min(seqs[r.part], seqIn(r.completeTo, db, epoch))
	}

	c := control.Confirmed{Node: src.node, DB: db, Epoch: epoch, Seqs: make([]int64, len(parts))}
	for i, part := range parts {
		c.Seqs[i] = seqs[part]
	}
	return c
}
