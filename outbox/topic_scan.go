package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"postrider/internal/sqlite"
)

// An index by topic in the database would cost a page in the commit of each message. The cursor fills its topicIndex
// instead, by one pass over the records in commit order. That pass advances only when Drain meets a message beyond it.

const (
	scanPage = 4096 // positions per query
	// pagesPerDrain limits the scan in one Drain, so that events keep flowing during the pass over a large backlog.
	pagesPerDrain = 64
)

// scannedMessage is a message that is about to enter the topicIndex.
type scannedMessage struct {
	position, branch, lsn int64
	topic                 string
	queue                 *queue
}

// indexUpTo extends the index to a message. It reports false if the index is full, or this Drain has read enough.
func (o *Outbox) indexUpTo(ctx context.Context, after *Cursor, it *Item) (indexed bool, err error) {
	t := &after.order
	if it.ID <= t.scanned { // a position is never greater than the ID
		return true, nil
	}

	var position, lastID, lastMoved int64
	err = o.store.Get(context.WithoutCancel(ctx),
		"SELECT "+positionOf+", "+lastRecordID+", (SELECT COALESCE(max(position), 0) FROM moved_message)",
		[]any{it.ID}, &position, &lastID, &lastMoved)
	if err != nil {
		return false, fmt.Errorf("read the position of message %d: %w", it.ID, err)
	}

	farBehind := position > t.scanned+scanPage
	if farBehind && t.pages == 0 && t.mayScan() {
		if err := o.skipSettled(ctx, t); err != nil {
			return false, err
		}
	}

	for ; t.scanned < position && t.mayScan(); t.pages++ {
		end := min(t.scanned+scanPage, max(lastID, it.ID))
		if err := o.indexPage(ctx, after, end, t.scanned < lastMoved); err != nil {
			return false, err
		}
	}
	return position <= t.scanned, nil
}

// mayScan reports whether the index has room for another page, and this drain has time for it.
func (t *topicOrder) mayScan() bool { return !t.full() && t.pages < pagesPerDrain }

// skipSettled moves the pass to the oldest pending record of the relay's queues.
func (o *Outbox) skipSettled(ctx context.Context, t *topicOrder) error {
	query := allSettledQuery
	switch {
	case !o.serves(branchQueue):
		query = deviceSettledQuery
	case !o.serves(deviceQueue):
		query = settledQuery
	}

	var settled int64
	err := o.store.Get(ctx, "SELECT min(("+query+`),
		(SELECT COALESCE(min(position) - 1, 1 << 62) FROM moved_message WHERE position > ?))`, []any{t.scanned}, &settled)
	if err != nil && !sqlite.IsDamage(err) {
		return fmt.Errorf("find the oldest pending record: %w", err)
	}

	t.scanned = max(t.scanned, settled)
	return nil
}

// indexPage extends the index up to position end. withMoved means that a restore may have moved some of the messages.
func (o *Outbox) indexPage(ctx context.Context, after *Cursor, end int64, withMoved bool) error {
	t := &after.order
	list, err := o.pendingMessages(ctx, unmovedMessagesQuery, t.scanned+1, end)
	if err != nil {
		return err
	}

	if withMoved {
		moved, err := o.pendingMessages(ctx, movedMessagesQuery, t.scanned+1, end)
		if err != nil {
			return err
		}
		list = append(list, moved...)
	}

	slices.SortFunc(list, func(a, b scannedMessage) int { return cmp.Compare(a.position, b.position) })
	for i := range list {
		t.add(&list[i], after.branches)
	}
	t.scanned = end
	clear(t.backlogs) // they may end before the new messages
	return nil
}

var (
	unmovedMessagesQuery = pendingMessagesQuery("o.id", "outbox o") +
		" AND NOT EXISTS (SELECT 1 FROM moved_message WHERE record = o.id)"
	movedMessagesQuery = pendingMessagesQuery("v.position", "moved_message v CROSS JOIN outbox o ON o.id = v.record")
)

func pendingMessagesQuery(position, from string) string {
	return `SELECT ` + position + `, o.branch, o.lsn, o.topic, q.id IS NOT NULL
		FROM ` + from + `
		CROSS JOIN branch b ON b.id = o.branch` + joinDeviceQueue("o") + `
		WHERE ` + position + ` BETWEEN ? AND ?
			AND o.kind = 3
			AND o.lsn > COALESCE(q.shipped, b.shipped) AND o.lsn <= b.exportable
			AND NOT EXISTS (SELECT 1 FROM dead d WHERE d.branch = o.branch AND d.lsn = o.lsn AND d.reason = 'poison')`
}

// pendingMessages lists the relay's messages with the positions first to last. It leaves out unreadable records, which
// the turn of their branch reports.
func (o *Outbox) pendingMessages(ctx context.Context, query string, first, last int64) (list []scannedMessage, err error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	// The query is short, so it ignores cancellation.
	err = sqlite.EachRow(context.WithoutCancel(ctx), o.store, "list pending messages", query, []any{first, last},
		func(rows *sql.Rows) error {
			m := scannedMessage{queue: branchQueue}
			var forDevice bool
			if err := rows.Scan(&m.position, &m.branch, &m.lsn, &m.topic, &forDevice); err != nil {
				return scanDamage(ctx, err)
			}

			if forDevice {
				m.queue = deviceQueue
			}
			if o.serves(m.queue) {
				list = append(list, m)
			}
			return nil
		})
	switch {
	case !sqlite.IsDamage(err):
		return list, err
	case first == last:
		return list, nil
	}

	middle := first + (last-first)/2
	if list, err = o.pendingMessages(ctx, query, first, middle); err != nil {
		return nil, err
	}
	rest, err := o.pendingMessages(ctx, query, middle+1, last)
	return append(list, rest...), err
}
