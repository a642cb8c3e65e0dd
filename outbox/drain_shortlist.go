package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Branches with an open batch have a backlog, so every Drain would visit them all. A cursor that collects batches
// therefore follows the new records, and keeps a shortlist of the branches that need a look. Drain serves those in its
// usual order. It visits all backlogs only while the list may be incomplete.

const (
	maxShortlist   = 256
	urgentPerDrain = 4
	// After more than maxNewRecords, visiting all backlogs is cheaper than finding the branches of the new records.
	maxNewRecords = 4096
	// A scan after each rescanInterval finds the backlogs that began without a new record or a rewind.
	rescanInterval = time.Minute
)

type shortlist struct {
	active   map[int64]bool // branches that have, or may have, unread records outside an open batch
	complete bool           // no branch outside active has such records
	overflow bool           // active had no room for a branch during this Drain
	// urgent has the branches that have waited for a batch, and now have a record that may be unable to wait.
	urgent []int64

	// loaded has the active branches that have a backlog, by backlog_id. It is valid during a Drain if useList is set.
	loaded  []candidate
	useList bool

	lastID, rewinds int64 // as of the last Drain
	newRecords      int64 // records appended between the last two calls of Drain
	rescanUS        int64 // steady time; 0 before the first Drain
}

// activate makes Drain look at a branch.
func (s *shortlist) activate(branch int64) {
	if len(s.active) < maxShortlist || s.active[branch] {
		s.active[branch] = true
	} else {
		s.complete = false
		s.overflow = true
	}
}

const changesQuery = `SELECT ` + lastRecordID + `,
		rewinds,
		iif(max_backlog > 0 AND max_tenant_backlog > 0,
			min(max_backlog, max_tenant_backlog),
			max(max_backlog, max_tenant_backlog))
	FROM meta
	WHERE id = 1`

// drainBatches is drainAll for a cursor that collects batches.
func (o *Outbox) drainBatches(ctx context.Context, after *Cursor, limit int) ([]Item, error) {
	b := after.batching
	var lastID, rewinds, backlogLimit int64
	if err := o.store.Get(ctx, changesQuery, nil, &lastID, &rewinds, &backlogLimit); err != nil {
		return nil, fmt.Errorf("look for new records: %w", err)
	}

	nowUS := o.store.SteadyUS()
	if b.rescanUS == 0 || rewinds != b.rewinds {
		b.closeAll(lastID)
	}
	if rewinds != b.rewinds || nowUS >= b.rescanUS {
		b.complete = false
		b.rewinds = rewinds
		b.rescanUS = nowUS + rescanInterval.Microseconds()
	}
	if err := o.activateChanged(ctx, b, lastID); err != nil {
		return nil, err
	}
	if len(b.open) > 0 && nowUS >= b.nextDueUS {
		soonUS := nowUS + b.delay.Microseconds()/earlyFraction
		b.closeDue(func(open *openBatch) bool { return open.dueUS <= soonUS })
	}

	items, err := o.drainUrgent(ctx, after)
	if err != nil {
		return items, err
	}
	more, err := o.drainActive(ctx, after, limit)
	items = append(items, more...)
	if err != nil {
		return items, err
	}

	nearsLimit := backlogLimit > 0 && 2*b.openRecords >= backlogLimit
	if !nearsLimit {
		return items, nil
	}

	b.closeAll(lastID) // otherwise the node would refuse inputs until they are due
	if len(items) > 0 {
		return items, nil
	}
	return o.drainActive(ctx, after, limit)
}

// changedBranchesQuery lists the branches of the records with IDs in (?1, ?2]. The other columns tell whether these include
// one that flushes a batch, and an event.
const changedBranchesQuery = `SELECT
		branch,
		max(kind = 2
			OR kind = 1 AND type GLOB '` + record.ReservedPrefix + `*'
			OR kind = 3 AND NOT EXISTS (SELECT 1 FROM device_message m WHERE m.branch = o.branch AND m.lsn = o.lsn)),
		max(kind = 1)
	FROM outbox o
	WHERE id > ? AND id <= ?
	GROUP BY branch`

// activateChanged activates the branches that have got records since the last Drain, up to outbox.id lastID.
func (o *Outbox) activateChanged(ctx context.Context, b *batching, lastID int64) error {
	b.newRecords = lastID - b.lastID
	if b.newRecords == 0 {
		return nil
	}
	if b.newRecords > maxNewRecords {
		b.complete = false
		b.lastID = lastID
		return nil
	}

	err := sqlite.EachRow(ctx, o.store, "list the branches of new records", changedBranchesQuery, []any{b.lastID, lastID},
		func(rows *sql.Rows) error {
			var branch int64
			var flushes, event bool
			if err := rows.Scan(&branch, &flushes, &event); err != nil {
				return scanDamage(ctx, err)
			}

			open := b.open[branch]
			urgent := flushes && (open != nil || b.closed[branch] != 0) || event && open != nil && open.sent == 0
			if urgent && len(b.urgent) < maxShortlist {
				b.urgent = append(b.urgent, branch)
			}
			b.activate(branch)
			return nil
		})
	if sqlite.IsDamage(err) {
		b.complete = false
	} else if err != nil {
		return err
	}

	b.lastID = lastID
	return nil
}

// drainUrgent gives a few urgent branches a turn. Without batches, they would have had no backlog, and so gone first.
func (o *Outbox) drainUrgent(ctx context.Context, after *Cursor) (items []Item, err error) {
	b := after.batching
	n := min(len(b.urgent), urgentPerDrain)
	list, err := o.readBacklogs(ctx, b.urgent[:n])
	if err != nil {
		return nil, err
	}
	b.urgent = slices.Delete(b.urgent, 0, n)

	for _, c := range list {
		more, err := o.drainTurn(ctx, c, after, quantum, after.budget())
		items = append(items, more...)
		if err != nil {
			return items, err
		}
	}
	return items, nil
}

// drainActive serves the shortlist if it is complete, and otherwise all backlogs.
func (o *Outbox) drainActive(ctx context.Context, after *Cursor, limit int) ([]Item, error) {
	b := after.batching
	b.useList = b.complete
	b.overflow = false
	defer func() {
		b.useList = false
		b.loaded = nil
	}()

	if b.useList {
		if err := o.loadShortlist(ctx, b); err != nil {
			return nil, err
		}
	} else {
		clear(b.active) // a round over all backlogs finds them again, without those that have been removed
	}

	items, exhausted, err := o.drainAll(ctx, after, limit)
	sawAllBacklogs := exhausted && !b.useList
	if sawAllBacklogs && !b.overflow {
		b.complete = true
		maps.DeleteFunc(b.closed, func(branch, _ int64) bool { return !b.active[branch] })
	}
	return items, err
}

const shortlistQuery = `SELECT ` + candidateColumns + `
	FROM json_each(?) j
	CROSS JOIN branch b ON b.id = j.value
	JOIN run r ON r.id = b.run
	LEFT JOIN branch p ON p.id = b.parent
	WHERE b.shipped < b.exportable`

// readBacklogs returns those of the branches that have a backlog, by backlog_id.
func (o *Outbox) readBacklogs(ctx context.Context, branches []int64) (list []candidate, err error) {
	if len(branches) == 0 {
		return nil, nil
	}

	ids, err := json.Marshal(branches)
	if err == nil {
		list, err = o.scanCandidates(ctx, shortlistQuery, string(ids))
	}
	if err != nil {
		return nil, fmt.Errorf("read the branches of new records: %w", err)
	}

	slices.SortFunc(list, func(x, y candidate) int { return cmp.Compare(x.backlog, y.backlog) })
	return list, nil
}

// loadShortlist reads the active branches, and forgets those that have no backlog.
func (o *Outbox) loadShortlist(ctx context.Context, b *batching) (err error) {
	branches := slices.Collect(maps.Keys(b.active))
	b.loaded, err = o.readBacklogs(ctx, branches)
	if err != nil {
		return err
	}

	clear(b.active)
	for i := range b.loaded {
		b.active[b.loaded[i].id] = true
	}
	for _, branch := range branches {
		if !b.active[branch] {
			b.remove(branch)
			delete(b.closed, branch)
		}
	}
	return nil
}

// NewRecords returns how many records were committed between the last two calls of Drain, or 0 without Batch.
func (c *Cursor) NewRecords() int {
	if c.batching == nil {
		return 0
	}
	return int(min(c.batching.newRecords, maxNewRecords))
}

// afterTurn keeps a branch active for as long as it has unread records outside an open batch.
func (c *Cursor) afterTurn(branch candidate) {
	b := c.batching
	open := b.open[branch.id]
	switch {
	case max(branch.shipped, c.branches[branch.id].lsn) >= branch.exportable:
		b.remove(branch.id)
		delete(b.closed, branch.id)
		delete(b.active, branch.id)
	case open != nil && open.upTo.lsn == branch.exportable:
		delete(b.active, branch.id)
	default:
		b.activate(branch.id)
	}
}

// shortlisted returns the backlogs to serve, if they are fewer than all.
func (c *Cursor) shortlisted() (list []candidate, ok bool) {
	if c.batching == nil {
		return nil, false
	}
	return c.batching.loaded, c.batching.useList
}

// tenantsOf returns the sorted tenants of a shortlist.
func tenantsOf(list []candidate) (tenants []string) {
	for i := range list {
		tenants = append(tenants, list[i].tenant)
	}
	slices.Sort(tenants)
	return slices.Compact(tenants)
}

// selectCandidates is candidatesQuery for a shortlist.
func selectCandidates(list []candidate, tenant string, after, upTo int64, limit int) (found []candidate) {
	for i := 0; i < len(list) && len(found) < limit; i++ {
		if c := &list[i]; c.tenant == tenant && c.backlog > after && c.backlog <= upTo {
			found = append(found, *c)
		}
	}
	return found
}
