package outbox

import (
	"context"
	"database/sql"
	"math"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

const (
	// quantum is the number of records in one turn of a branch. It is whole blocks, so that every row walked is used.
	quantum = 4 * chain.BlockSize
	// drainBytes is the byte limit of one Drain, checked per turn. A single larger record is still returned.
	drainBytes = 1 << 20
)

// Item is a pending record with the data that Ack needs. For a dead event, Record is the event's mark.
type Item struct {
	record.Record
	Branch int64 // branch.id
	ID     int64 // outbox.id, which ascends in commit order
	Bytes  int64 // cumulative size of the branch's records, up to and including this one
	// Withheld means that the relay must skip the record. Either it hands over an input whose creating step was
	// rewound, or it is a dead command or message, which has no mark, or the device queue sends it.
	Withheld bool
	// FromDeviceQueue means that the item was read from a device queue, whose LSNs have gaps.
	FromDeviceQueue bool
	// Only Suspect sets these fields.
	Requeued   bool  // the record is a requeued dead letter
	Deliveries int64 // sends without a PUBACK so far

	// checksum is NULL only for a record from before schema version 4; see storedChecksum.
	checksum sql.NullInt64
	// storedExpiry is outbox.expires_us as it is stored, in steady time. Expires is by the wall clock.
	storedExpiry int64
}

// Drain returns up to limit pending records after the cursor, and advances the cursor. An empty tenant means all
// tenants, which are served in turn.
//
// Records ascend by LSN within a branch. Branches are served in turn, but a newly backlogged branch goes first for one
// turn of up to 64 records. A child branch is served only after Drain has returned the records that its parent keeps in
// the lineage. A branch is not served beyond a damaged record. The messages on one topic are in commit order, across
// branches and tenants, unless a branch stays on probation or damaged for too long.
//
// Drain returns fewer than limit records if no more are available, or if they reach about 1 MiB. After an error it
// returns no records, and the cursor has not moved past any.
func (o *Outbox) Drain(ctx context.Context, tenant string, after *Cursor, limit int) ([]Item, error) {
	after.order.startDrain(tenant)
	leftovers, err := o.drainLeftovers(ctx, tenant, after, (limit+1)/2)
	if err != nil {
		return nil, err
	}
	limit -= len(leftovers)

	var items []Item
	switch {
	case tenant != "":
		items, err = o.drainTenant(ctx, tenant, after, limit, after.budget())
	case o.batches(after):
		items, err = o.drainBatches(ctx, after, limit)
	default:
		items, _, err = o.drainAll(ctx, after, limit)
	}
	items = slices.Insert(items, 0, leftovers...)
	if err != nil {
		after.Return(items)
		return nil, err
	}
	return items, nil
}

// batches reports whether Drain collects batches. The leftovers of a device queue share the cursor, and never wait.
func (o *Outbox) batches(c *Cursor) bool { return c.batching != nil && o.queue == branchQueue }

// drainAll is Drain for all tenants. exhausted means that a last round over the backlogs has found no more records. On
// error, it also returns the items that the cursor has already passed.
func (o *Outbox) drainAll(ctx context.Context, after *Cursor, limit int) (items []Item, exhausted bool, err error) {
	tenants, err := o.backloggedTenants(ctx, after)
	if err != nil {
		return nil, false, err
	}

	budget := after.budget()
	for again := true; again; {
		again = false

		// Start after the tenant served last. Each tenant gets an equal share, and an unused share goes to the
		// following ones.
		first, _ := slices.BinarySearch(tenants, after.tenant+"\x00")
		for i := range tenants {
			t := tenants[(first+i)%len(tenants)]
			left := len(tenants) - i
			share := (limit - len(items) + left - 1) / left
			if share <= 0 || budget <= 0 {
				return items, false, nil
			}

			bytes := (budget + int64(left) - 1) / int64(left)
			more, err := o.drainTenant(ctx, t, after, share, bytes)
			if items == nil {
				items = more
			} else {
				items = append(items, more...)
			}
			if err != nil {
				return items, false, err
			}

			used := sizeOf(more)
			budget -= used
			after.tenant = t
			again = again || len(more) >= share || used >= bytes // otherwise the tenant has no more records
		}
	}

	return items, true, nil
}

// maxCandidates is the maximum number of branches that one query returns.
const maxCandidates = 256

// drainTenant is Drain for one tenant. On error, it also returns the items that the cursor has already passed.
func (o *Outbox) drainTenant(
	ctx context.Context, tenant string, after *Cursor, limit int, budget int64,
) ([]Item, error) {
	t, err := o.roundRobinOf(ctx, tenant, after)
	if err != nil {
		return nil, err
	}

	b := tenantBatch{tenant: tenant, limit: limit, budget: budget}
	if err := o.serveNewBacklogs(ctx, &b, t, after); err != nil {
		return b.items, err
	}

	err = o.serveRing(ctx, &b, t, after)
	return b.items, err
}

// tenantBatch collects the records of one call of drainTenant.
type tenantBatch struct {
	tenant string
	items  []Item
	limit  int   // maximum number of items
	budget int64 // bytes left
}

func (b *tenantBatch) full() bool { return len(b.items) >= b.limit || b.budget <= 0 }

// serveNewBacklogs gives each newly backlogged branch one turn. They get at most half of the batch, so that a steady
// stream of them cannot starve the ring.
func (o *Outbox) serveNewBacklogs(ctx context.Context, b *tenantBatch, t *roundRobin, after *Cursor) error {
	half := (b.limit + t.odd) / 2
	reserved := b.budget / 2
	t.odd ^= 1

	if after.freshFirst {
		if err := o.serveShortBacklogs(ctx, b, after, half, reserved); err != nil {
			return err
		}
	}

	fresh, err := o.candidates(ctx, after, b.tenant, t.maxSeen, math.MaxInt64, min(half, maxCandidates))
	if err != nil {
		return err
	}

	for _, c := range fresh {
		if len(b.items) >= half || b.budget <= reserved {
			break
		}
		if err := o.serve(ctx, b, c, after, half, b.budget-reserved); err != nil {
			return err
		}
		t.maxSeen = c.backlog
	}

	return nil
}

// serveShortBacklogs serves those of the latest backlogs that have few unread records, newest first. On a slow link, a
// round of the ring can take minutes. A quiet run would wait that long if its backlog began before the session, just
// after many others, or with a record that is still in flight.
func (o *Outbox) serveShortBacklogs(ctx context.Context, b *tenantBatch, after *Cursor, upTo int, reserved int64) error {
	const latest, few = 64, 8

	list, err := o.latestCandidates(ctx, after, b.tenant, latest)
	if err != nil {
		return err
	}

	for _, c := range list {
		if len(b.items) >= upTo || b.budget <= reserved {
			break
		}
		if c.exportable-max(c.shipped, after.branches[c.id].lsn) > few {
			continue
		}
		if err := o.serve(ctx, b, c, after, upTo, b.budget-reserved); err != nil {
			return err
		}
	}

	return nil
}

// serveRing serves the backlogged branches in turn, until the batch is full or a complete round yields no records.
func (o *Outbox) serveRing(ctx context.Context, b *tenantBatch, t *roundRobin, after *Cursor) error {
	b.budget = max(b.budget, 1)
	if o.batches(after) { // the whole batch of a new backlog must not take the ring's turn
		b.limit = max(b.limit, len(b.items)+1)
	}

	// Pages start small, because a few long backlogs are enough to fill the batch.
	pageSize := min(b.limit/quantum+1, maxCandidates)
	for ends := 0; ends < 2 && !b.full(); {
		ring, err := o.candidates(ctx, after, b.tenant, t.lastServed, t.roundEnd, pageSize)
		if err != nil {
			return err
		}

		for _, c := range ring {
			if b.full() {
				return nil
			}

			before := len(b.items)
			if err := o.serve(ctx, b, c, after, b.limit, b.budget); err != nil {
				return err
			}
			if len(b.items) > before {
				ends = 0
			}
			t.lastServed = c.backlog
			t.maxSeen = max(t.maxSeen, c.backlog)
		}

		if len(ring) < pageSize {
			ends++
			t.lastServed = 0
			t.roundEnd, err = o.newestBacklog(ctx, b.tenant)
			if err != nil {
				return err
			}
		}
		pageSize = min(2*pageSize, maxCandidates)
	}

	return nil
}

// serve gives a branch one turn. It stops when the batch has upTo records or the turn has used the given bytes.
func (o *Outbox) serve(ctx context.Context, b *tenantBatch, c candidate, after *Cursor, upTo int, bytes int64) error {
	more, err := o.drainTurn(ctx, c, after, min(quantum, upTo-len(b.items)), bytes)
	b.budget -= sizeOf(more)

	if len(more) == quantum && len(b.items) < b.limit { // the batch will probably fill up
		b.items = slices.Grow(b.items, min(b.limit, Window)-min(len(b.items), Window))
	}
	b.items = append(b.items, more...)
	return err
}

func sizeOf(items []Item) (n int64) {
	for i := range items {
		n += size(&items[i].Record)
	}
	return n
}

// drainBranch returns one branch's next records and advances the cursor. It returns none while the branch must wait. For a
// new reason to wait, see "Holding a branch back" in the package comment.
func (o *Outbox) drainBranch(ctx context.Context, c candidate, after *Cursor, limit int, budget int64) ([]Item, error) {
	from := position{c.shipped, c.shippedBytes}
	if p, ok := after.branches[c.id]; ok && p.lsn > from.lsn {
		from = p
	}

	if o.batches(after) {
		defer after.afterTurn(c)
	}

	if from.lsn >= c.exportable || c.onProbation {
		return nil, nil
	}
	if c.parent.Valid && max(c.parentShipped.Int64, after.branches[c.parent.Int64].lsn) < c.parentExportable.Int64 {
		return nil, nil // the parent's records up to the fork go first
	}
	if retryUS, damaged := after.damaged[c.id]; damaged && o.store.SteadyUS() < retryUS {
		return nil, nil
	}

	waits, err := o.awaitsLeftovers(ctx, c.id)
	if err != nil {
		return nil, err
	}
	if waits {
		return nil, nil
	}

	var items []Item
	if o.batches(after) {
		items, err = o.readBatch(ctx, c, from, after)
	} else {
		items, err = o.readInOrder(ctx, after, c, from, limit, budget)
	}
	if sqlite.IsDamage(err) {
		after.damaged[c.id] = o.store.SteadyUS() + damageRetry.Microseconds()
		after.order.stop = nil // the branch waits for this record, and not for a later one
		return nil, nil
	}

	if n := len(items); n > 0 {
		after.branches[c.id] = position{items[n-1].LSN, items[n-1].Bytes}
	}
	return items, err
}

// readTurn reads up to limit records of the outbox's queue.
func (o *Outbox) readTurn(ctx context.Context, c candidate, from position, limit int, budget int64) ([]Item, error) {
	if o.queue == deviceQueue {
		return o.readMessages(ctx, c, from.lsn, limit, budget)
	}

	hi := from.lsn + int64(limit)
	aligned := chain.Floor(hi)
	if hi >= c.exportable {
		hi = c.exportable
	} else if aligned > from.lsn {
		hi = aligned // end at an indexed LSN, so that no walk reads extra rows
	}

	if hi-from.lsn >= chain.BlockSize { // small reads are not delayed
		o.GiveWay()
	}
	return o.readRecords(ctx, c, from, hi, budget, false)
}
