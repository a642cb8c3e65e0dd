package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// A message that was overtaken (see topic_order.go) or requeued can come up after a later-committed one on its topic, and
// would undo that one at the device. Table retained therefore holds each topic's last-committed message that has a
// PUBACK, with or without the retain flag. It is written in the transaction that marks the message as shipped, so it
// never names a message that the broker may lack.

// Values of retained.broker.
const (
	onlyBroker = iota
	uplinkBroker
	deviceBroker
)

// retainedBroker returns the broker whose PUBACKs this outbox stores.
func (o *Outbox) retainedBroker() int64 {
	switch {
	case !o.routing.twoBrokers.Load():
		return onlyBroker
	case o.queue == deviceQueue:
		return deviceBroker
	}
	return uplinkBroker
}

// otherBroker returns the broker whose messages do not supersede it, or -1. Adding or removing a device broker does not
// reset the order of the messages for devices, because the devices usually stay where they are.
func (o *Outbox) otherBroker(it *Item) int64 {
	switch {
	case o.queue == deviceQueue:
		return uplinkBroker
	case it.Uplink:
		return deviceBroker
	}
	return -1
}

// Retained is a message, with or without the retain flag, that the broker has acknowledged.
type Retained struct {
	Topic    string
	Position int64 // the message's RetainedOrder.Position
}

// RetainedOrder places a message among the others on its topic. Positions ascend in commit order.
type RetainedOrder struct {
	Position int64
	Acked    int64 // the highest position on the topic whose PUBACK is committed; 0: none
	// Incomplete means that Acked may be too low, because an earlier version has shipped later records. Call TrackShipped
	// and ask again.
	Incomplete bool
}

// Superseded reports whether the message must be skipped, because the broker has acknowledged a later one.
func (r RetainedOrder) Superseded() bool { return r.Acked > r.Position }

const (
	// positionOf is the position of the message with outbox.id ?1.
	positionOf         = "COALESCE((SELECT position FROM moved_message WHERE record = ?1), ?1)"
	retainedOrderQuery = `SELECT
			` + positionOf + `,
			COALESCE((SELECT max(position) FROM retained WHERE topic = ?2 AND broker <> ?3), 0),
			untracked_id
		FROM meta
		WHERE id = 1`
)

// RetainedOrder returns the order of a message from Drain or Suspect. It takes three lookups by primary key,
// and ignores cancellation of ctx, because the driver would otherwise start a goroutine for every message.
func (o *Outbox) RetainedOrder(ctx context.Context, it *Item) (r RetainedOrder, err error) {
	var untracked int64
	err = o.store.Get(context.WithoutCancel(ctx), retainedOrderQuery, []any{it.ID, it.Topic, o.otherBroker(it)},
		&r.Position, &r.Acked, &untracked)
	if err != nil {
		return RetainedOrder{}, fmt.Errorf("read the order of message %d: %w", it.ID, err)
	}
	r.Incomplete = r.Position < untracked
	return r, nil
}

// trackRetained stores the PUBACKs of messages.
func trackRetained(ctx context.Context, tx *sqlite.Tx, broker int64, acked ...Retained) error {
	slices.SortFunc(acked, func(a, b Retained) int { return cmp.Compare(b.Position, a.Position) })

	stored := map[string]int64{}
	for _, m := range acked { // newest first, so that each topic is written once
		if m.Position <= stored[m.Topic] {
			continue
		}
		stored[m.Topic] = m.Position

		_, _, err := tx.Exec(ctx, `INSERT INTO retained (topic, position, broker)
			VALUES (?, ?, ?)
			ON CONFLICT DO UPDATE SET position = excluded.position
			WHERE position < excluded.position`,
			m.Topic, m.Position, broker)
		if err != nil {
			return fmt.Errorf("acknowledge message %d: %w", m.Position, err)
		}
	}

	return nil
}

// trackAcked is trackRetained after the queues have advanced. It writes nothing if no record is left that the messages
// could supersede, which is the usual case while the broker is up.
func (o *Outbox) trackAcked(ctx context.Context, tx *sqlite.Tx, acked []Retained) error {
	if len(acked) == 0 {
		return nil
	}

	var needed bool
	err := tx.Get(ctx, `SELECT EXISTS (SELECT 1 FROM device_queue WHERE run > 0 AND shipped < exportable)
			OR ? AND EXISTS (SELECT 1 FROM branch WHERE tenant >= '' AND shipped < exportable)
			OR EXISTS (`+deadLetterIDs+` AND record > 0)
			OR EXISTS (SELECT 1 FROM damage WHERE branch > 0)`,
		[]any{o.retainedBroker() != deviceBroker}, &needed)
	if err != nil {
		return fmt.Errorf("look for unsent records: %w", err)
	}
	if !needed {
		return nil
	}
	return trackRetained(ctx, tx, o.retainedBroker(), acked...)
}

// trackRequeued is trackRetained for a requeued dead letter.
func (o *Outbox) trackRequeued(ctx context.Context, tx *sqlite.Tx, it *Item) error {
	m := Retained{Topic: it.Topic}
	if err := tx.Get(ctx, "SELECT "+positionOf, []any{it.ID}, &m.Position); err != nil {
		return fmt.Errorf("read the position of message %d: %w", it.ID, err)
	}
	return trackRetained(ctx, tx, o.retainedBroker(), m)
}

// trackBatch is the number of row IDs that one call of TrackShipped covers.
const trackBatch = 4096

// TrackShipped adds the next batch of messages that an earlier version has shipped to table retained, newest first.
// The upgrade leaves this to the relay, which needs only the records after the oldest message that it still
// has to send. Each record is read once. Unreadable ones are left out, so that they hold up no other branch.
func (o *Outbox) TrackShipped(ctx context.Context, fence int64) error {
	var hi int64
	if err := o.store.Get(ctx, "SELECT untracked_id FROM meta WHERE id = 1", nil, &hi); err != nil {
		return fmt.Errorf("find untracked records: %w", err)
	}

	lo := max(hi-trackBatch, 0)
	acked := map[int64][]Retained{} // by broker
	err := sqlite.EachRow(ctx, o.store, "list shipped messages", `SELECT
			o.topic,
			COALESCE(m.position, o.id),
			CASE WHEN o.uplink AND ?3 THEN 1
				WHEN EXISTS (SELECT 1 FROM device_message WHERE branch = o.branch AND lsn = o.lsn) THEN 2
				ELSE 0 END
		FROM outbox o
		LEFT JOIN moved_message m ON m.record = o.id
		WHERE o.id > ?1
			AND o.id <= ?2
			AND o.kind = 3
			AND (SELECT state FROM record_state WHERE id = o.id) = 'shipped'`,
		[]any{lo, hi, o.routing.twoBrokers.Load()}, func(rows *sql.Rows) error {
			var m Retained
			var broker int64
			if err := rows.Scan(&m.Topic, &m.Position, &broker); err != nil {
				return scanDamage(ctx, err)
			}
			acked[broker] = append(acked[broker], m)
			return nil
		})
	if err != nil && !sqlite.IsDamage(err) {
		return err
	}

	return o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET untracked_id = ? WHERE id = 1", lo); err != nil {
			return fmt.Errorf("track shipped messages: %w", err)
		}
		for broker, list := range acked {
			if err := trackRetained(ctx, tx, broker, list...); err != nil {
				return err
			}
		}
		return nil
	})
}

// untrackRetained follows a change that made a branch's records pending again, from lsn on. Their earlier results no
// longer count, so TrackShipped must rebuild table retained from the records that stay shipped.
func untrackRetained(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) error {
	_, _, err := tx.Exec(ctx, `DELETE FROM dead
		WHERE branch = ?1 AND lsn >= ?2 AND reason = 'superseded'
			AND NOT EXISTS (SELECT 1 FROM device_message m WHERE m.branch = ?1 AND m.lsn = dead.lsn)`,
		branch, lsn)
	if err != nil {
		return fmt.Errorf("reset the order of messages: %w", err)
	}

	for _, query := range []string{
		"DELETE FROM retained",
		"UPDATE meta SET untracked_id = " + lastRecordID + " WHERE id = 1",
	} {
		if _, _, err := tx.Exec(ctx, query); err != nil {
			return fmt.Errorf("reset the order of messages: %w", err)
		}
	}

	return nil
}

// keepPosition passes the position of a message on to the row that replaces it.
func keepPosition(ctx context.Context, tx *sqlite.Tx, oldID, newID int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO moved_message (record, position) VALUES (?2, "+positionOf+")", oldID, newID)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM moved_message WHERE record = ?", oldID)
	return err
}

const (
	// pruneBatch limits the rows per table in one transaction, because steps wait for that transaction.
	pruneBatch   = 128
	lastRecordID = "COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'outbox'), 0)"
)

var (
	// settledQuery selects an outbox.id up to which no record is pending. A backlog that never ends keeps its
	// backlog_id, so the last indexed record that was shipped bounds it too.
	settledQuery = `SELECT COALESCE(
			min(max(b.backlog_id - 1, ` + chain.Records.LowerBound("b.id", "b.shipped") + `)),
			` + lastRecordID + `
		)
		FROM branch b
		WHERE b.shipped < b.exportable`

	// allSettledQuery is settledQuery for both queues.
	allSettledQuery = "SELECT min((" + settledQuery + "), (" + deviceSettledQuery + "))"

	deviceSettledQuery = `SELECT COALESCE(min(m.record) - 1, ` + lastRecordID + `)
		FROM device_queue q
		CROSS JOIN device_message m ON m.branch = q.id AND m.lsn = q.shipped + 1
		WHERE q.shipped < q.exportable`
)

const (
	deadLetterIDs = "SELECT record FROM dead WHERE reason = 'poison' AND dropped_us IS NULL"

	// A pending message that was moved may be older than any row of table retained.
	unneededRetainedQuery = `SELECT position
		FROM retained
		WHERE position <= ?1
			AND NOT EXISTS (SELECT 1 FROM moved_message WHERE record > ?1)
			AND topic NOT IN (
				SELECT topic
				FROM outbox
				WHERE id IN (` + deadLetterIDs + ` AND record <= ?1) AND kind = 3
			)
		LIMIT ?2`

	unneededMovedQuery = `SELECT record
		FROM moved_message m
		WHERE record <= ?1 AND NOT EXISTS (` + deadLetterIDs + ` AND record = m.record)
		LIMIT ?2`
)

// PruneRetained deletes a batch of the rows that order messages, and returns their number. A topic's row stays
// while an older record is pending, or while an older dead letter on the topic can be requeued.
func PruneRetained(ctx context.Context, store *sqlite.Store) (removed int, err error) {
	// Reading outside the transaction is safe: a record that is neither pending nor a dead letter is never sent again.
	var settled int64
	if err := store.Get(ctx, allSettledQuery, nil, &settled); err != nil {
		return 0, fmt.Errorf("find the oldest pending record: %w", err)
	}

	for _, table := range []struct{ list, remove string }{
		{unneededRetainedQuery, "DELETE FROM retained WHERE position = ?"},
		{unneededMovedQuery, "DELETE FROM moved_message WHERE record = ?"},
	} {
		keys, err := sqlite.RowIDs(ctx, store, "list settled messages", table.list, settled, pruneBatch)
		if err != nil {
			return removed, err
		}
		if len(keys) == 0 {
			continue
		}

		err = store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			for _, key := range keys {
				if _, _, err := tx.Exec(ctx, table.remove, key); err != nil {
					return fmt.Errorf("prune message %d: %w", key, err)
				}
			}
			return nil
		})
		if err != nil {
			return removed, err
		}
		removed += len(keys)
	}

	return removed, nil
}
