package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"postrider/internal/sqlite"
)

// Branches with an open batch have a backlog, so every Drain would visit them all. A cursor that collects batches
// therefore follows the new records, and keeps a shortlist of the branches that need a look. Drain serves those in its
// usual order. It visits all backlogs only while the list may be incomplete.

const (
	maxShortlist   = 256
	maxNewRecords  = 4096        // after more than these, visiting all backlogs is cheaper than finding their branches
	rescanInterval = time.Minute // finds backlogs that began without a new record or a rewind
)

type shortlist struct {
	active   map[int64]bool // branches that have, or may have, unread records outside an open batch
	complete bool           // no other branch has any
	overflow bool           // active had no room for a branch during this Drain

	loaded  []candidate // the active branches that have a backlog, by backlog_id; valid during a Drain if useList
	useList bool

	lastID, rewinds int64 // as of the last Drain
	rescanUS        int64 // steady time; 0 before the first Drain
}

// activate makes Drain look at a branch.
func (s *shortlist) activate(branch int64) {
	if len(s.active) < maxShortlist || s.active[branch] {
		s.active[branch] = true
	} else {
		s.complete, s.overflow = false, true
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
		b.complete, b.rewinds, b.rescanUS = false, rewinds, nowUS+rescanInterval.Microseconds()
	}
	if err := o.activateChanged(ctx, &b.shortlist, lastID); err != nil {
		return nil, err
	}
	if len(b.open) > 0 && nowUS >= b.nextDueUS {
		soonUS := nowUS + b.delay.Microseconds()/earlyFraction
		b.closeDue(func(open *openBatch) bool { return open.dueUS <= soonUS })
	}

	items, err := o.drainActive(ctx, after, limit)
	if err != nil || backlogLimit <= 0 || b.openRecords == 0 || 2*b.openRecords < backlogLimit {
		return items, err
	}

	b.closeAll(lastID) // otherwise the node would refuse inputs until they are due
	if len(items) > 0 {
		return items, nil
	}
	return o.drainActive(ctx, after, limit)
}

// activateChanged activates the branches that have got records since the last Drain, up to outbox.id lastID.
func (o *Outbox) activateChanged(ctx context.Context, s *shortlist, lastID int64) error {
	if lastID-s.lastID > maxNewRecords {
		s.complete = false
	}

	if s.complete && lastID > s.lastID {
		branches, err := sqlite.RowIDs(ctx, o.store, "list the branches of new records",
			"SELECT DISTINCT branch FROM outbox WHERE id > ? AND id <= ?", s.lastID, lastID)
		if sqlite.IsDamage(err) {
			s.complete = false
		} else if err != nil {
			return err
		}
		for _, branch := range branches {
			s.activate(branch)
		}
	}

	s.lastID = lastID
	return nil
}

// drainActive serves the shortlist if it is complete, and otherwise all backlogs.
func (o *Outbox) drainActive(ctx context.Context, after *Cursor, limit int) ([]Item, error) {
	b := after.batching
	b.useList, b.overflow = b.complete, false
	defer func() { b.useList, b.loaded = false, nil }()

	if b.useList {
		if err := o.loadShortlist(ctx, b); err != nil {
			return nil, err
		}
	} else {
		clear(b.active) // a round over all backlogs finds them again, without those that have been removed
	}

	items, exhausted, err := o.drainAll(ctx, after, limit)
	if exhausted && !b.useList && !b.overflow {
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

// loadShortlist reads the active branches, and forgets those that have no backlog.
func (o *Outbox) loadShortlist(ctx context.Context, b *batching) error {
	if len(b.active) == 0 {
		return nil
	}

	branches := slices.Collect(maps.Keys(b.active))
	ids, err := json.Marshal(branches)
	if err == nil {
		b.loaded, err = o.scanCandidates(ctx, shortlistQuery, string(ids))
	}
	if err != nil {
		return fmt.Errorf("read the branches of new records: %w", err)
	}
	slices.SortFunc(b.loaded, func(x, y candidate) int { return cmp.Compare(x.backlog, y.backlog) })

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
