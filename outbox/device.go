package outbox

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// With a device broker, a branch has two queues. All records share the branch's LSNs, so steps, rewinds and folds see
// one history. Table device_message lists the records of the second queue, and table device_queue holds its progress:
//
//	LSN             1      2        3      4        5      6
//	record          event  message  event  message  event  message
//	branch queue    sent | skipped  sent   skipped  sent   skipped     branch.shipped = 1
//	device queue           sent            sent          | sent        device_queue.shipped = 5
//
// Either queue may be ahead of the other. A rewind lowers exportable in both.

// queue names the table that holds the delivery progress. Both tables have the same delivery columns.
type queue struct {
	table   string
	leaseID int64 // relay_lease.id of the relay that serves the queue

	// columns selects the fields of a candidate.
	columns string
	// from joins the tables that columns needs. The queue's own table has the alias b.
	from string
	// mayStart is the condition that no earlier branch of the run has to go first.
	mayStart string
}

// A run's messages are sent in order, so a device queue counts as held while an earlier branch has pending messages.
const behindEarlierBranch = `EXISTS (
	SELECT 1 FROM device_queue e WHERE e.run = b.run AND e.id < b.id AND e.shipped < e.exportable)`

var (
	branchQueue = &queue{
		table:    "branch",
		leaseID:  1,
		columns:  candidateColumns,
		from:     " FROM branch b JOIN run r ON r.id = b.run LEFT JOIN branch p ON p.id = b.parent ",
		mayStart: "(p.id IS NULL OR p.shipped >= p.exportable)",
	}

	deviceQueue = &queue{
		table:   "device_queue",
		leaseID: 2,
		columns: `b.id, h.gen, h.epoch, b.shipped, 0, b.exportable, b.backlog_id,
			b.hold_us IS NOT NULL OR ` + behindEarlierBranch + `, b.tenant, r.name, h.ulid, NULL, NULL, NULL`,
		from:     " FROM device_queue b CROSS JOIN branch h ON h.id = b.id CROSS JOIN run r ON r.id = b.run ",
		mayStart: "NOT " + behindEarlierBranch,
	}
)

// perQueue builds a frequent statement once for each queue.
func perQueue(build func(q *queue) string) map[*queue]string {
	return map[*queue]string{branchQueue: build(branchQueue), deviceQueue: build(deviceQueue)}
}

// joinDeviceQueue joins table device_queue as q if the row with the given alias, which has the columns branch and lsn,
// refers to a message in that queue. COALESCE(q.shipped, b.shipped) is then the shipped LSN that applies to the row.
func joinDeviceQueue(alias string) string {
	return fmt.Sprintf(` LEFT JOIN device_queue q ON q.id = %[1]s.branch
		AND EXISTS (SELECT 1 FROM device_message m WHERE m.branch = %[1]s.branch AND m.lsn = %[1]s.lsn) `, alias)
}

// queueOf returns the queue that a record is in.
func queueOf(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) (*queue, error) {
	var routed bool
	err := tx.Get(ctx, "SELECT count(*) FROM device_message WHERE branch = ? AND lsn = ?", []any{branch, lsn}, &routed)
	if routed {
		return deviceQueue, err
	}
	return branchQueue, err
}

// DeviceQueue returns the outbox as the relay of the device broker sees it. It has a lease of its own, and its methods
// for publishing apply to the device queues. Call Route on o first.
func (o *Outbox) DeviceQueue() *Outbox { return o.forQueue(deviceQueue) }

// forQueue returns an outbox that reads q.
func (o *Outbox) forQueue(q *queue) *Outbox {
	if q == o.queue {
		return o
	}

	d := New(o.store, o.node)
	d.queue = q
	d.routing = o.routing
	d.reported = o.reported
	d.log.Store(o.log.Load())
	return d
}

// deviceMessage is a message that is about to enter its branch's device queue.
type deviceMessage struct{ branch, lsn, id, size int64 }

// enqueueIfRouted adds a new record to the device queue, if it is a message for a device broker.
func enqueueIfRouted(ctx context.Context, tx *sqlite.Tx, head Head, r *record.Record) error {
	if r.Kind != record.Message || r.Uplink {
		return nil
	}

	var routed bool
	if err := tx.Get(ctx, routedQuery, nil, &routed); err != nil {
		return err
	}
	if !routed {
		return nil
	}
	return deviceMessage{head.Branch, head.LSN, head.TailID, size(r)}.enqueue(ctx, tx)
}

// enqueue appends the message to the queue, which must have no later LSN.
func (m deviceMessage) enqueue(ctx context.Context, tx *sqlite.Tx) error {
	var total, totalBytes int64
	err := tx.Get(ctx, `SELECT COALESCE(max(total), 0), COALESCE(max(total_bytes), 0)
		FROM (SELECT total, total_bytes FROM device_message WHERE branch = ? ORDER BY lsn DESC LIMIT 1)`,
		[]any{m.branch}, &total, &totalBytes)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx,
		"INSERT INTO device_message (branch, lsn, record, size, total, total_bytes) VALUES (?, ?, ?, ?, ?, ?)",
		m.branch, m.lsn, m.id, m.size, total+1, totalBytes+m.size)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, `INSERT INTO device_queue (id, run, tenant, shipped, exportable, backlog_id)
		SELECT id, run, tenant, ?2 - 1, ?2, ?3 FROM branch WHERE id = ?1
		ON CONFLICT DO UPDATE SET
			shipped = iif(shipped < exportable, shipped, ?2 - 1),
			backlog_id = iif(shipped < exportable, backlog_id, ?3),
			exportable = ?2`,
		m.branch, m.lsn, m.id)
	return err
}

// moveDeviceQueue gives branch to the progress of the messages that Move has brought there from after lsn. Those that
// were sent are therefore not sent again under their new keys.
func moveDeviceQueue(ctx context.Context, tx *sqlite.Tx, from, lsn, to, shift int64) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO device_queue (id, run, tenant, shipped, exportable, backlog_id)
		SELECT ?2, q.run, q.tenant, max(q.shipped + ?3, m.lsn - 1), q.exportable + ?3, m.record
		FROM device_queue q, (SELECT lsn, record FROM device_message WHERE branch = ?2 ORDER BY lsn LIMIT 1) m
		WHERE q.id = ?1`,
		from, to, shift)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "UPDATE device_queue SET exportable = min(exportable, ?) WHERE id = ?", lsn, from)
	return err
}
