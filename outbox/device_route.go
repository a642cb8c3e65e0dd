package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"

	"postrider/internal/sqlite"
)

// Routing says where messages are published.
type Routing struct {
	DeviceBroker bool // messages without the uplink flag go to the device queues
	SameBroker   bool // both relays use one broker, so the messages of each can supersede the other's
}

// routingState is the result of Route. An Outbox shares it with its DeviceQueue.
type routingState struct {
	deviceBroker, twoBrokers atomic.Bool
	leftovers                atomic.Bool // there is no device broker, but device queues may have pending messages
}

const routedQuery = "SELECT device_broker FROM meta WHERE id = 1"

// Route applies r to the pending messages and to those that any process commits later. It reports whether that added
// or removed the device broker. Call it with the relay lock, before publishing. It can be repeated after a failure.
func (o *Outbox) Route(ctx context.Context, r Routing) (changed bool, err error) {
	var routed bool
	if err := o.store.Get(ctx, routedQuery, nil, &routed); err != nil {
		return false, fmt.Errorf("read the routing of messages: %w", err)
	}
	pending, err := o.hasDeviceBacklog(ctx)
	if err != nil {
		return false, err
	}

	switch {
	case r.DeviceBroker && !routed:
		err = o.adoptMessages(ctx)
	case !r.DeviceBroker && (routed || pending):
		err = o.store.Write(ctx, returnMessages)
	}
	if err != nil {
		return false, fmt.Errorf("move pending messages to the other broker's queue: %w", err)
	}

	o.routing.deviceBroker.Store(r.DeviceBroker)
	o.routing.twoBrokers.Store(r.DeviceBroker && !r.SameBroker)
	o.routing.leftovers.Store(!r.DeviceBroker && pending)
	return routed != r.DeviceBroker, nil
}

func (o *Outbox) hasDeviceBacklog(ctx context.Context) (pending bool, err error) {
	const query = "SELECT EXISTS (SELECT 1 FROM device_queue WHERE run > 0 AND shipped < exportable)"
	if err := o.store.Get(ctx, query, nil, &pending); err != nil {
		return false, fmt.Errorf("find pending device messages: %w", err)
	}
	return pending, nil
}

// adoptBatch is the number of row IDs that one transaction of adoptMessages covers. Steps wait for that transaction.
const adoptBatch = 2048

// adoptMessages moves the pending messages to the device queues, in commit order. Steps continue meanwhile, and use
// those queues once it has caught up with them.
func (o *Outbox) adoptMessages(ctx context.Context) error {
	var after int64
	if err := o.store.Get(ctx, settledQuery, nil, &after); err != nil {
		return err
	}

	for batch := int64(adoptBatch); ; {
		var done bool
		err := o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
			done, err = adoptRange(ctx, tx, after, after+batch)
			return err
		})

		switch {
		case err == nil && done:
			return nil
		case err == nil:
			after += batch
			batch = min(2*batch, adoptBatch)
		case !sqlite.IsDamage(err):
			return err
		case done && batch == 1: // the range is empty, so there is no record to pass over
			return err
		case batch > 1:
			batch /= 2
		default: // an unreadable record stays in the branch queue, whose relay reports it
			after++
		}
	}
}

// adoptRange adopts the messages with IDs in (lo, hi]. If there are no records after lo, it sets meta.device_broker
// without reading table outbox. done means that this range is the last; with an error, that it is empty.
func adoptRange(ctx context.Context, tx *sqlite.Tx, lo, hi int64) (done bool, err error) {
	var last int64
	if err := tx.Get(ctx, "SELECT "+lastRecordID, nil, &last); err != nil {
		return true, err
	}

	if lo < last {
		if err := enqueueRange(ctx, tx, lo, hi); err != nil {
			return false, err
		}
		if hi < last {
			return false, nil
		}
	}

	_, _, err = tx.Exec(ctx, "UPDATE meta SET device_broker = 1 WHERE id = 1")
	return true, err
}

func enqueueRange(ctx context.Context, tx *sqlite.Tx, lo, hi int64) error {
	var list []deviceMessage
	err := sqlite.EachRow(ctx, tx, "list pending messages", `SELECT o.branch, o.lsn, o.id, `+sizeOfRow+`
		FROM outbox o
		CROSS JOIN branch b ON b.id = o.branch
		WHERE o.id > ? AND o.id <= ?
			AND o.kind = 3 AND o.uplink IS NOT 1
			AND o.lsn > b.shipped AND o.lsn <= b.exportable
			AND NOT EXISTS (SELECT 1 FROM device_queue q WHERE q.id = o.branch AND q.shipped >= o.lsn)
			AND NOT EXISTS (SELECT 1 FROM device_message m WHERE m.branch = o.branch AND m.lsn >= o.lsn)
		ORDER BY o.id`,
		[]any{lo, hi}, func(rows *sql.Rows) error {
			var m deviceMessage
			if err := rows.Scan(&m.branch, &m.lsn, &m.id, &m.size); err != nil {
				return scanDamage(ctx, err)
			}
			list = append(list, m)
			return nil
		})
	if err != nil {
		return err
	}

	for _, m := range list {
		if err := m.enqueue(ctx, tx); err != nil {
			return err
		}

		// If the message held its branch, it no longer does.
		_, _, err := tx.Exec(ctx, "UPDATE branch SET hold_us = NULL WHERE id = ? AND shipped = ?", m.branch, m.lsn-1)
		if err != nil {
			return err
		}
	}
	return nil
}

// returnMessages moves the pending messages back to the branch queues. Those that a branch has already passed cannot
// return. They are the leftovers, which the remaining relay sends before the other records of their run.
func returnMessages(ctx context.Context, tx *sqlite.Tx) error {
	for _, statement := range []string{
		"UPDATE meta SET device_broker = 0 WHERE id = 1",
		`DELETE FROM device_message WHERE (branch, lsn) IN (
			SELECT m.branch, m.lsn
			FROM device_queue q
			CROSS JOIN branch b ON b.id = q.id
			CROSS JOIN device_message m ON m.branch = q.id AND m.lsn > max(q.shipped, b.shipped)
			WHERE q.shipped < q.exportable)`,
		`UPDATE device_queue SET
				exportable = min(exportable, (SELECT b.shipped FROM branch b WHERE b.id = device_queue.id)),
				` + resetAttempts + `
			WHERE shipped < exportable`,
		// A record on probation would otherwise overtake the leftovers.
		"UPDATE branch SET hold_us = NULL WHERE run IN (SELECT run FROM device_queue WHERE shipped < exportable)",
	} {
		if _, _, err := tx.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// queues returns the queues that this outbox's relay serves.
func (o *Outbox) queues() []*queue {
	if o.queue == branchQueue && o.routing.leftovers.Load() {
		return []*queue{deviceQueue, branchQueue}
	}
	return []*queue{o.queue}
}

// serves reports whether the relay that reads this outbox, or its leftovers, sends the records of q.
func (o *Outbox) serves(q *queue) bool { return q == o.queue || o.routing.leftovers.Load() }

// drainLeftovers is Drain for the leftovers. A run's other records wait for them, so they can share the cursor.
func (o *Outbox) drainLeftovers(ctx context.Context, tenant string, after *Cursor, limit int) ([]Item, error) {
	if o.queue != branchQueue || !o.routing.leftovers.Load() {
		return nil, nil
	}

	pending, err := o.hasDeviceBacklog(ctx)
	if err != nil {
		return nil, err
	}
	o.routing.leftovers.Store(pending)
	return o.DeviceQueue().Drain(ctx, tenant, after, limit)
}

// awaitsLeftovers reports whether the run of a branch has leftovers.
func (o *Outbox) awaitsLeftovers(ctx context.Context, branch int64) (waits bool, err error) {
	if o.queue != branchQueue || !o.routing.leftovers.Load() {
		return false, nil
	}

	err = o.store.Get(ctx, `SELECT EXISTS (
			SELECT 1 FROM device_queue WHERE run = (SELECT run FROM branch WHERE id = ?) AND shipped < exportable)`,
		[]any{branch}, &waits)
	if err != nil {
		return false, fmt.Errorf("find pending device messages of branch %d: %w", branch, err)
	}
	return waits, nil
}

// updateProgress runs an UPDATE with the given SET and WHERE clauses on the queues of this outbox, until it changes a row.
func (o *Outbox) updateProgress(ctx context.Context, tx *sqlite.Tx, clauses string, args ...any) error {
	for _, q := range o.queues() {
		n, _, err := tx.Exec(ctx, "UPDATE "+q.table+" "+clauses, args...)
		if err != nil {
			return err
		}
		if n > 0 {
			return nil
		}
	}
	return nil
}
