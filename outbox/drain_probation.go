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
// and Suspect returns the record.
func (o *Outbox) Hold(ctx context.Context, fence, branch, lsn int64) error {
	return o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE branch SET hold_us = ? WHERE id = ? AND shipped = ? AND shipped < exportable",
			tx.SteadyUS, branch, lsn-1)
		if err != nil {
			return fmt.Errorf("put branch %d on probation: %w", branch, err)
		}
		return nil
	})
}

const (
	// As in Drain, the parent's records up to the fork go first.
	heldQuery = `SELECT ` + candidateColumns + `, b.shipped + 1, b.deliveries, 0
		FROM branch b
		JOIN run r ON r.id = b.run
		LEFT JOIN branch p ON p.id = b.parent
		WHERE b.hold_us <= ? AND b.shipped < b.exportable AND (p.id IS NULL OR p.shipped >= p.exportable)
		ORDER BY b.hold_us
		LIMIT 1`

	// A requeued record waits until its branch has passed it, so that it follows its mark. A rewind may have abandoned
	// it since it was requeued.
	requeuedQuery = `SELECT ` + candidateColumns + `, d.lsn, d.deliveries, 1
		FROM dead d
		JOIN branch b ON b.id = d.branch
		JOIN run r ON r.id = b.run
		LEFT JOIN branch p ON p.id = b.parent
		WHERE d.requeued_us <= ? AND d.lsn <= b.shipped AND d.lsn <= b.exportable
		ORDER BY d.requeued_us
		LIMIT 1`
)

// Suspect returns the next record that is due to be sent alone, or nil if there is none. Records on probation come
// first. If all is set, Suspect also returns requeued dead letters. A damaged record is postponed instead.
func (o *Outbox) Suspect(ctx context.Context, all bool) (*Item, error) {
	var c candidate
	var lsn, deliveries int64
	var requeued bool
	find := func(query string) error {
		return o.store.Get(ctx, query, []any{o.store.SteadyUS()}, append(c.fields(), &lsn, &deliveries, &requeued)...)
	}

	err := find(heldQuery)
	if errors.Is(err, sql.ErrNoRows) && all {
		err = find(requeuedQuery)
	}
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find records on probation: %w", err)
	}

	items, err := o.readRecords(ctx, c, position{lsn: lsn - 1}, lsn, math.MaxInt64, requeued)
	switch {
	case sqlite.IsDamage(err) && requeued:
		return nil, o.postpone(ctx,
			"UPDATE dead SET requeued_us = ? WHERE branch = ? AND lsn = ? AND requeued_us IS NOT NULL", c.id, lsn)
	case sqlite.IsDamage(err):
		return nil, o.postpone(ctx,
			"UPDATE branch SET hold_us = ? WHERE id = ? AND shipped + 1 = ? AND hold_us IS NOT NULL", c.id, lsn)
	case err != nil || len(items) == 0:
		return nil, err
	}

	it := &items[0]
	it.Requeued, it.Deliveries = requeued, deliveries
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

		var attempts int64
		err := tx.Get(ctx, `UPDATE branch SET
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
		if err != nil || !t.Strike || t.Limit == 0 || attempts < t.Limit {
			return err
		}

		dead = true
		return Bury(ctx, tx, it.Branch, it.LSN, it.ID, false)
	})
	if err != nil {
		return false, fmt.Errorf("store probation result for record %d of branch %d: %w", it.LSN, it.Branch, err)
	}

	return dead, nil
}

// resetAttempts clears the delivery attempts that a branch records for its first pending record.
const resetAttempts = "deliveries = 0, attempts = 0, attempt_us = NULL, hold_us = NULL, " +
	"first_us = NULL, first_error = NULL, last_error = NULL"
