package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// With Cursor.Batch, a branch's turn is one batch, and Drain postpones the turn while that batch is open. The events of
// an open batch are ordinary pending records: nothing about the wait is stored. A batch closes when
//
//   - it is full;
//   - its branch has a record that cannot wait (see flushes);
//   - the delay has passed since the event before it was recorded. No event then waits longer than the delay, and the
//     event of a run that has been quiet for as long does not wait at all;
//   - the open batches together take up half of a backlog limit; or
//   - a run is rewound, because the new branch must follow its parent's records, or Flush is called.
//
// Records that were committed before the cursor's first Drain never wait, so a reconnect cannot postpone them again.

const (
	// maxTurnRecords includes the device messages between the events of a batch.
	maxTurnRecords = Window / 2
	// maxOpenBatches bounds the memory. The events of further branches do not wait.
	maxOpenBatches = 1 << 14

	// A batch that is due takes along those that are due within this fraction of the delay. They then share the messages
	// that report the node's progress.
	earlyFraction = 8
)

// batching is the state of a Cursor that collects batches.
type batching struct {
	delay     time.Duration
	flushedID int64 // records up to this outbox.id do not wait

	open        map[int64]*openBatch // by branch
	openRecords int64                // number of records in all open batches
	nextDueUS   int64                // steady time before which no open batch is due
	// closed has the LSN up to which a branch's records do not wait. The entry stays until Drain has returned them.
	closed map[int64]int64

	shortlist
	scratch []byte
}

// openBatch describes the records (from, upTo] of a branch, so that each is read only once while it waits.
type openBatch struct {
	batchSize
	from  int64
	upTo  position
	dueUS int64 // steady time
}

// batchSize measures the records of one turn.
type batchSize struct {
	records int
	sent    int // the records that are not skipped
	bytes   int // size of the payloads that are sent
}

// Batch makes Drain return each branch's events in whole batches, for which they wait at most delay. A turn is then never
// cut short, so Drain may exceed its limits by a few batches. Call Batch before the first Drain.
func (c *Cursor) Batch(delay time.Duration) {
	c.batching = &batching{delay: delay, open: map[int64]*openBatch{}, closed: map[int64]int64{}}
	c.batching.active = map[int64]bool{}
}

// Flush closes the open batches, and keeps later records from waiting. It needs Batch.
func (c *Cursor) Flush() {
	c.batching.closeAll(math.MaxInt64)
}

// closeAll keeps the records up to outbox.id lastID from waiting.
func (b *batching) closeAll(lastID int64) {
	b.flushedID = max(b.flushedID, lastID)
	b.closeDue(func(*openBatch) bool { return true })
}

// UntilBatch returns the time until the next open batch is due, or the longest possible duration if there is none.
func (o *Outbox) UntilBatch(c *Cursor) time.Duration {
	if c.batching == nil || len(c.batching.open) == 0 {
		return sqlite.Forever
	}
	return o.store.Until(c.batching.nextDueUS)
}

// Batchable reports whether an item may be part of a batch. The runtime's events stay readable for every subscriber.
func (it *Item) Batchable() bool {
	return it.Kind == record.Event && !it.Withheld && !record.IsReserved(it.Type)
}

// SkippedMessage reports whether an item is a message that this relay does not send. It does not interrupt a batch.
func (it *Item) SkippedMessage() bool {
	return it.Kind == record.Message && it.Withheld && !it.FromDeviceQueue
}

// flushes reports whether an item cannot wait, and so neither can the records before it.
func (it *Item) flushes() bool { return !it.Batchable() && !it.SkippedMessage() }

// add counts an item, unless the batch has no room for it. The first record to be sent always has room.
func (b *batching) add(size *batchSize, it *Item) bool {
	next := *size
	next.records++
	if !it.SkippedMessage() {
		next.sent++
		next.bytes += b.payloadSize(it)
	}

	overflows := next.sent > max(size.sent, 1) && !record.BatchFits(next.sent, next.bytes)
	if overflows || next.records > maxTurnRecords {
		return false
	}
	*size = next
	return true
}

func (b *batching) payloadSize(it *Item) int {
	if it.Kind != record.Event || len(it.Data) > record.MaxBatchBytes {
		return len(it.Data)
	}
	b.scratch = it.AppendCloudEvent(b.scratch[:0])
	return len(b.scratch)
}

func (s batchSize) full() bool {
	return !record.BatchFits(s.sent+1, s.bytes) || s.records >= maxTurnRecords
}

// readBatch is readInOrder for a cursor that collects batches. It returns no records while the branch's batch is open.
func (o *Outbox) readBatch(ctx context.Context, c candidate, from position, after *Cursor) ([]Item, error) {
	b := after.batching
	if open := b.open[c.id]; open != nil {
		waits, err := o.extendBatch(ctx, c, from, after, open)
		if err != nil {
			return nil, err
		}
		if waits {
			return nil, nil
		}
	}

	var size batchSize
	items, full, err := o.fillBatch(ctx, c, from, after, &size)
	if err != nil {
		return nil, err
	}
	if len(items) == 0 {
		return nil, nil
	}
	last := &items[len(items)-1]

	dueUS, err := o.batchDue(ctx, c, b, items)
	if err != nil {
		return nil, err
	}

	due := dueUS <= o.store.SteadyUS()
	canStayOpen := !full && len(b.open)+len(b.closed) < maxOpenBatches
	switch {
	case due && last.LSN < c.exportable:
		b.closeUpTo(c.id, max(b.closed[c.id], c.exportable))
	case !due && canStayOpen:
		b.start(c.id, &openBatch{size, from.lsn, position{last.LSN, last.Bytes}, dueUS})
		return nil, nil
	}

	if last.LSN >= min(b.closed[c.id], c.exportable) {
		delete(b.closed, c.id)
	}
	return items, nil
}

// fillBatch reads the records after from for as long as they fit into size. full means that the batch cannot grow,
// because of its size or because the next record cannot be read now.
func (o *Outbox) fillBatch(
	ctx context.Context, c candidate, from position, after *Cursor, size *batchSize,
) (items []Item, full bool, err error) {
	for from.lsn < c.exportable && !size.full() {
		// The additional block makes up for the alignment in readTurn.
		more, err := o.readInOrder(ctx, after, c, from, record.MaxBatchEvents+chain.BlockSize-1, record.MaxBatchBytes)
		if len(items) > 0 && sqlite.IsDamage(err) {
			return items, true, nil // the next turn meets the error again
		}
		if err != nil {
			return items, true, err
		}
		if len(more) == 0 {
			return items, true, nil
		}

		for i := range more {
			if !after.batching.add(size, &more[i]) {
				return append(items, more[:i]...), true, nil
			}
		}
		items = append(items, more...)
		from = position{more[len(more)-1].LSN, more[len(more)-1].Bytes}
	}
	return items, size.full(), nil
}

// extendBatch adds a branch's new records to its open batch, and reports whether that is still open.
func (o *Outbox) extendBatch(
	ctx context.Context, c candidate, from position, after *Cursor, open *openBatch,
) (waits bool, err error) {
	b := after.batching
	b.remove(c.id)
	if open.from != from.lsn || open.upTo.lsn > c.exportable { // records were returned to the cursor, or rewound
		return false, nil
	}

	hadEvent := open.sent > 0
	items, full, err := o.fillBatch(ctx, c, open.upTo, after, &open.batchSize)
	if err != nil {
		return false, err
	}
	if full {
		return false, nil
	}

	for i := range items {
		it := &items[i]
		if it.flushes() {
			return false, nil
		}
		if it.Batchable() && !hadEvent {
			dueUS, err := o.eventDue(ctx, c, b, it)
			if err != nil {
				return false, err
			}
			open.dueUS, hadEvent = min(open.dueUS, dueUS), true
		}
		open.upTo = position{it.LSN, it.Bytes}
	}

	if open.dueUS <= o.store.SteadyUS() {
		b.closeUpTo(c.id, c.exportable)
		return false, nil
	}
	b.start(c.id, open)
	return true, nil
}

// batchDue returns the steady time until which the records of one turn may wait.
func (o *Outbox) batchDue(ctx context.Context, c candidate, b *batching, items []Item) (dueUS int64, err error) {
	first := &items[0]
	if first.ID <= b.flushedID || first.LSN <= b.closed[c.id] {
		return 0, nil
	}

	var event *Item
	for i := range items {
		if items[i].flushes() {
			return 0, nil
		}
		if event == nil && items[i].Batchable() {
			event = &items[i]
		}
	}

	dueUS = o.dueAfter(first.Recorded, b.delay)
	if event == nil {
		return dueUS, nil
	}
	eventUS, err := o.eventDue(ctx, c, b, event)
	return min(dueUS, eventUS), err
}

var previousEventQuery = "SELECT o.type, o.recorded_us FROM " + chain.Records.At("?1", "?2")

// eventDue returns the steady time until which the first event of a batch may wait. It does not wait if the event before
// it is the runtime's, such as the start of the run, or is no longer readable.
func (o *Outbox) eventDue(ctx context.Context, c candidate, b *batching, event *Item) (dueUS int64, err error) {
	var previous record.Record
	err = o.store.Get(ctx, previousEventQuery, []any{c.id, event.PrevLSN}, &previous.Type, &previous.Recorded)
	switch {
	case errors.Is(err, sql.ErrNoRows), sqlite.IsDamage(err), err == nil && record.IsReserved(previous.Type):
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("read the event before record %d of branch %s: %w", event.LSN, c.ulid, err)
	}
	return o.dueAfter(previous.Recorded, b.delay), nil
}

// dueAfter returns the steady time at which delay has passed since a recorded time. A time in the future is from before
// the clock was set back, and says nothing about the wait so far.
func (o *Outbox) dueAfter(recordedUS int64, delay time.Duration) int64 {
	steadyUS := o.store.SteadyUS()
	age := o.store.NowUS() - recordedUS
	if age < 0 {
		return 0
	}
	return steadyUS + delay.Microseconds() - age
}

// start lets a branch wait for its batch.
func (b *batching) start(branch int64, open *openBatch) {
	if len(b.open) == 0 || open.dueUS < b.nextDueUS {
		b.nextDueUS = open.dueUS
	}
	b.open[branch] = open
	b.openRecords += int64(open.records)
	delete(b.closed, branch)
}

// remove forgets a branch's open batch, if it has one.
func (b *batching) remove(branch int64) {
	if open := b.open[branch]; open != nil {
		b.openRecords -= int64(open.records)
		delete(b.open, branch)
	}
}

// closeUpTo keeps a branch's records up to lsn from waiting.
func (b *batching) closeUpTo(branch, lsn int64) {
	b.remove(branch)
	if _, known := b.closed[branch]; known || len(b.open)+len(b.closed) < maxOpenBatches {
		b.closed[branch] = lsn
	}
	b.activate(branch)
}

// closeDue closes the open batches for which due returns true.
func (b *batching) closeDue(due func(*openBatch) bool) {
	b.nextDueUS = sqlite.Forever.Microseconds()
	for branch, open := range b.open {
		if due(open) {
			b.closeUpTo(branch, open.upTo.lsn)
		} else {
			b.nextDueUS = min(b.nextDueUS, open.dueUS)
		}
	}
}
