package outbox

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// Shipped reports that every record of a branch up to LSN was acknowledged by the broker or skipped.
type Shipped struct {
	Branch   int64 // branch.id
	LSN      int64
	Bytes    int64     // Item.Bytes of the record at LSN
	Recorded int64     // recorded time of the record at LSN, in microseconds
	Expired  []int64   // LSNs of the records that expired and were not sent
	Commands []Awaited // the commands that were sent

	// Retained has every message that was sent, also one without the retain flag, because all keep the order of their topic.
	Retained   []Retained
	Superseded []int64 // LSNs of the retained messages that were skipped as superseded
	// Overtaken has the messages that were skipped for a later one, other than the superseded ones. They become dead
	// letters.
	Overtaken []Overtaken
}

// Overtaken identifies a message by its LSN and its outbox.id.
type Overtaken struct{ LSN, ID int64 }

// Ack advances the shipped LSN of each branch and logs the shipments, in one transaction with one update per branch. It
// never lowers a shipped LSN. It accepts LSNs beyond exportable, because a rewind may commit while a record is in
// flight.
//
// Ack returns ErrFenced and changes nothing if fence is not the newest. It returns ErrNotNow if the database is
// temporarily not writable.
func (o *Outbox) Ack(ctx context.Context, fence int64, shipped []Shipped) error {
	err := o.store.WriteBulk(ctx, o.ackUnit(fence, shipped))
	if err == nil {
		o.early.forgetShipped(shipped)
	}
	if sqlite.IsOutage(err) {
		return fmt.Errorf("%w: %w", ErrNotNow, err)
	}
	return err
}

// DeferredAck awaits the store's next transaction. Its Finish method withdraws it, or reports whether it was committed.
type DeferredAck = sqlite.Deferred

// DeferAck is Ack as part of the store's next transaction, for events and withheld records. It returns at once.
func (o *Outbox) DeferAck(fence int64, shipped []Shipped) *DeferredAck {
	return o.store.Defer(o.ackUnit(fence, shipped))
}

func (o *Outbox) ackUnit(fence int64, shipped []Shipped) sqlite.Unit {
	return func(ctx context.Context, tx *sqlite.Tx) error {
		var seq int64
		if err := tx.Get(ctx, lastShipmentQuery, nil, &seq); err != nil {
			return fmt.Errorf("read last shipment number: %w", err)
		}

		if err := o.queue.checkFence(ctx, tx, fence); err != nil {
			return err
		}

		var messages []Retained
		for _, s := range shipped {
			q, advanced, err := o.advance(ctx, tx, &s, seq+1)
			if err != nil {
				return err
			}

			messages = append(messages, s.Retained...) // their PUBACKs count even if the branch has been removed meanwhile
			if !advanced {
				continue // already acknowledged
			}

			if err := markSkipped(ctx, tx, s.Branch, s.Expired, "expired"); err != nil {
				return err
			}
			if err := markSkipped(ctx, tx, s.Branch, s.Superseded, "superseded"); err != nil {
				return err
			}
			if err := deadLetterOvertaken(ctx, tx, s.Branch, s.Overtaken); err != nil {
				return err
			}
			if q == deviceQueue { // folds and retention follow the shipments of the branch queue
				continue
			}

			if err := awaitReceipts(ctx, tx, s.Branch, s.Commands); err != nil {
				return err
			}
			if err := o.early.apply(ctx, tx, &s); err != nil {
				return err
			}

			seq++
			_, _, err = tx.Exec(ctx, "INSERT INTO ship_log (seq, branch, upto, at_us) VALUES (?, ?, ?, ?)",
				seq, s.Branch, s.LSN, tx.NowUS)
			if err != nil {
				return fmt.Errorf("log shipment of branch %d: %w", s.Branch, err)
			}
		}

		return o.trackAcked(ctx, tx, messages)
	}
}

// advance is where records stop being pending. It raises the shipped LSN of the queue that s is about, and returns that
// queue. seq numbers the shipment.
func (o *Outbox) advance(ctx context.Context, tx *sqlite.Tx, s *Shipped, seq int64) (q *queue, advanced bool, err error) {
	if o.queue == branchQueue {
		n, _, err := tx.Exec(ctx, `UPDATE branch SET shipped = ?1,
				shipped_bytes = ?2,
				shipped_us = ?3,
				ship_seq = ?5,
				event_seq = iif(event_lsn > shipped, ?5, event_seq),
				`+resetAttempts+`
			WHERE id = ?4 AND shipped < ?1 AND ?1 <= head_lsn`,
			s.LSN, s.Bytes, s.Recorded, s.Branch, seq)
		if err != nil {
			return nil, false, fmt.Errorf("acknowledge branch %d up to %d: %w", s.Branch, s.LSN, err)
		}

		// Without a device broker, this relay also sends the messages that one has left in the device queue. The branch has
		// already passed those, so an acknowledgement that changed no row may belong to that queue.
		if n > 0 || o.routing.deviceBroker.Load() {
			return branchQueue, n > 0, nil
		}
	}

	advanced, err = ackMessages(ctx, tx, s)
	return deviceQueue, advanced, err
}

// markSkipped stores why records of a branch were not sent.
func markSkipped(ctx context.Context, tx *sqlite.Tx, branch int64, lsns []int64, reason string) error {
	for _, lsn := range lsns {
		_, _, err := tx.Exec(ctx, `INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us)
			VALUES (?, ?, ?, 0, ?, ?)
			ON CONFLICT DO NOTHING`,
			branch, lsn, reason, tx.NowUS, tx.NowUS)
		if err != nil {
			return fmt.Errorf("mark record %d of branch %d as %s: %w", lsn, branch, reason, err)
		}
	}
	return nil
}

// lastShipmentQuery selects the number of the last shipment, even if retention has deleted it, or 0.
const lastShipmentQuery = "SELECT COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'ship_log'), 0)"
