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
)

// Hold puts the record at lsn on probation, if it is the branch's first pending record. Drain then skips the branch,
// and Suspect returns the record, which the relay sends as a trial. So Hold, and the column hold_us, cannot serve to
// merely delay a branch.
func (o *Outbox) Hold(ctx context.Context, fence, branch, lsn int64) error {
	return o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		err := o.updateProgress(ctx, tx, "SET hold_us = ? WHERE id = ? AND shipped = ? AND shipped < exportable",
			tx.SteadyUS, branch, lsn-1)
		if err != nil {
			return fmt.Errorf("put branch %d on probation: %w", branch, err)
		}
		return nil
	})
}

var probationQuery = perQueue(func(q *queue) string {
	return `SELECT ` + q.columns + `, b.shipped + 1, b.deliveries` + q.from + `
		WHERE b.hold_us <= ? AND b.shipped < b.exportable AND ` + q.mayStart + `
		ORDER BY b.hold_us
		LIMIT 1`
})

// requeuedHere matches the requeued dead letters that a relay sends; see requeuedHereArgs. A message follows the current
// routing, whichever broker has rejected it.
const requeuedHere = "(for_device IS 1 AND ?) = ?"

func (o *Outbox) requeuedHereArgs() []any {
	return []any{o.routing.deviceBroker.Load(), o.queue == deviceQueue}
}

// A requeued record waits until its queue has passed it, so that it follows its mark. A rewind may have abandoned it
// since it was requeued.
var requeuedQuery = `SELECT ` + candidateColumns + `, d.lsn, d.deliveries
	FROM dead d
	JOIN branch b ON b.id = d.branch
	JOIN run r ON r.id = b.run
	LEFT JOIN branch p ON p.id = b.parent` + joinDeviceQueue("d") + `
	WHERE ` + requeuedHere + `
		AND d.requeued_us <= ? AND d.lsn <= COALESCE(q.shipped, b.shipped) AND d.lsn <= b.exportable
	ORDER BY d.requeued_us
	LIMIT 1`

// Suspect returns the next record that is due to be sent alone, or nil if there is none. Records on probation come
// first. If all is set, Suspect also returns requeued dead letters. A record that is damaged, or waits for the
// clock, is postponed instead.
func (o *Outbox) Suspect(ctx context.Context, all bool) (*Item, error) {
	for _, q := range o.queues() {
		it, err := o.readSuspect(ctx, q, false)
		if err != nil {
			return nil, err
		}
		if it != nil {
			return it, nil
		}
	}
	if !all {
		return nil, nil
	}
	return o.readSuspect(ctx, branchQueue, true)
}

// readSuspect returns the next due record on probation in q, or the next requeued one.
func (o *Outbox) readSuspect(ctx context.Context, q *queue, requeued bool) (*Item, error) {
	find, args := probationQuery[q], []any{}
	postpone := "UPDATE " + q.table + " SET hold_us = ? WHERE id = ? AND shipped + 1 = ? AND hold_us IS NOT NULL"
	if requeued {
		find, args = requeuedQuery, o.requeuedHereArgs()
		postpone = "UPDATE dead SET requeued_us = ? WHERE branch = ? AND lsn = ? AND requeued_us IS NOT NULL"
	}

	var c candidate
	var lsn, deliveries int64
	err := o.store.Get(ctx, find, append(args, o.store.SteadyUS()), append(c.fields(), &lsn, &deliveries)...)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find records on probation: %w", err)
	}

	var items []Item
	if q == deviceQueue {
		items, err = o.readMessages(ctx, c, lsn-1, 1, 0)
	} else {
		items, err = o.readRecords(ctx, c, position{lsn: lsn - 1}, lsn, math.MaxInt64, requeued)
	}
	if sqlite.IsDamage(err) {
		return nil, o.postpone(ctx, postpone, c.id, lsn, damageRetry)
	}
	if err != nil {
		return nil, err
	}
	if len(items) == 0 {
		return nil, nil
	}

	it := &items[0]
	if _, known := o.CheckExpiry(it); !known {
		return nil, o.postpone(ctx, postpone, c.id, lsn, clockRetry)
	}
	it.Requeued = requeued
	it.Deliveries = deliveries
	return it, nil
}

// Trial is the result of sending a record from Suspect without receiving a PUBACK.
type Trial struct {
	Cause  string        // the error
	Strike bool          // the record is at fault, so the trial counts as a failed delivery
	Limit  int64         // failed deliveries after which the record becomes a dead letter; 0: no limit
	Pause  time.Duration // delay until the next trial
}

// Tried stores the result of a trial and reports whether the record became a dead letter. Its branch then continues:
// Drain returns a mark in place of a dead event, and flags a dead command or message as withheld. The runtime's own
// events never become dead letters. A requeued record is an ordinary dead letter again after one failed delivery.
func (o *Outbox) Tried(ctx context.Context, fence int64, it *Item, t Trial) (dead bool, err error) {
	if it.Kind == record.Event && record.IsReserved(it.Type) {
		t.Limit = 0
	}

	err = o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		dead = false
		next := tx.SteadyUS + t.Pause.Microseconds()

		if it.Requeued {
			dead = t.Strike
			_, _, err := tx.Exec(ctx, `UPDATE dead SET
					requeued_us = iif(?1, NULL, ?2),
					deliveries = deliveries + 1,
					attempts = attempts + ?1,
					last_error = ?3,
					last_us = ?4
				WHERE branch = ?5 AND lsn = ?6 AND requeued_us IS NOT NULL`,
				t.Strike, next, t.Cause, tx.NowUS, it.Branch, it.LSN)
			return err
		}

		q, err := queueOf(ctx, tx, it.Branch, it.LSN)
		if err != nil {
			return err
		}

		var attempts int64
		err = tx.Get(ctx, `UPDATE `+q.table+` SET
				hold_us = ?1,
				deliveries = deliveries + 1,
				attempts = attempts + ?2,
				last_error = ?3,
				attempt_us = ?4
			WHERE id = ?5 AND shipped = ?6 AND shipped < exportable AND hold_us IS NOT NULL
			RETURNING attempts`,
			[]any{next, t.Strike, t.Cause, tx.NowUS, it.Branch, it.LSN - 1}, &attempts)
		if errors.Is(err, sql.ErrNoRows) {
			return nil // a rewind or an operator has already dealt with the record
		}
		if err != nil {
			return err
		}

		reachesLimit := t.Strike && t.Limit != 0 && attempts >= t.Limit
		if !reachesLimit {
			return nil
		}

		dead = true
		if err := Bury(ctx, tx, it.Branch, it.LSN, it.ID, false); err != nil {
			return err
		}
		return o.answerIfCommand(ctx, tx, it)
	})
	if err != nil {
		return false, fmt.Errorf("store probation result for record %d of branch %d: %w", it.LSN, it.Branch, err)
	}

	return dead, nil
}

// resetAttempts clears the delivery attempts that a branch records for its first pending record.
const resetAttempts = "deliveries = 0, attempts = 0, attempt_us = NULL, hold_us = NULL, " +
	"first_us = NULL, first_error = NULL, last_error = NULL"

// OnDeadCommand makes Tried call f in the transaction that makes a dead letter of a command. id is its outbox.id. Call it
// before the Outbox is used.
func (o *Outbox) OnDeadCommand(f func(ctx context.Context, tx *sqlite.Tx, id int64) error) {
	o.deadCommand = &f
}

// answerIfCommand passes a new dead letter to the function of OnDeadCommand, if it is a command.
func (o *Outbox) answerIfCommand(ctx context.Context, tx *sqlite.Tx, it *Item) error {
	if it.Kind != record.Command || o.deadCommand == nil {
		return nil
	}
	return (*o.deadCommand)(ctx, tx, it.ID)
}
