package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// receiptBackoff is how long a command waits for its receipt before it is resent.
var receiptBackoff = retry.Backoff{Min: 30 * time.Second, Max: time.Hour}

var errAwaitsClock = errors.New("the command waits for the clock")

// Unreceipted is a command that has no receipt and is due to be resent.
type Unreceipted struct {
	record.Record
	Branch int64 // branch.id
	Sends  int   // number of sends so far
	// Over means that the command was rewound, has expired or was deleted. It must not be resent, and needs no receipt.
	Over bool
}

// Unreceipted returns up to limit commands that await a receipt and are due to be resent, earliest first. A command that
// is damaged, or waits for the clock, is postponed instead, and keeps waiting for its receipt.
func (o *Outbox) Unreceipted(ctx context.Context, limit int) (list []Unreceipted, err error) {
	tx, err := snapshot(ctx, o.store)
	if err != nil {
		return nil, fmt.Errorf("list commands without a receipt: %w", err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()

	due, err := o.dueCommands(ctx, tx, limit)
	if err != nil {
		return nil, fmt.Errorf("list commands without a receipt: %w", err)
	}

	v := verifierIn(tx)
	for _, u := range due {
		var err error
		if !u.Over {
			err = o.readCommand(ctx, &v, &u)
		}

		const postpone = "UPDATE unreceipted SET next_us = ? WHERE branch = ? AND lsn = ?"
		switch {
		case sqlite.IsDamage(err):
			o.report(ctx, u.Key.Tenant, u.Key.Run, u.Key.Branch, &damagedRecord{u.Branch, u.LSN, err})
			err = o.postpone(ctx, postpone, u.Branch, u.LSN, damageRetry)
		case errors.Is(err, errAwaitsClock):
			err = o.postpone(ctx, postpone, u.Branch, u.LSN, clockRetry)
		default:
			list = append(list, u)
		}
		if err != nil {
			return nil, fmt.Errorf("read command %d of branch %s: %w", u.LSN, u.Key.Branch, err)
		}
	}

	return list, nil
}

// dueCommands lists the keys of up to limit commands that are due to be resent. readCommand adds their content.
func (o *Outbox) dueCommands(ctx context.Context, tx *sql.Tx, limit int) ([]Unreceipted, error) {
	var due []Unreceipted
	err := sqlite.EachRow(ctx, tx, "", `SELECT
			u.branch,
			u.lsn,
			u.sends,
			b.ulid,
			b.gen,
			b.epoch,
			b.tenant,
			r.name,
			b.exportable
		FROM unreceipted u
		JOIN branch b ON b.id = u.branch
		JOIN run r ON r.id = b.run
		WHERE u.next_us <= ?
		ORDER BY u.next_us
		LIMIT ?`,
		[]any{o.store.SteadyUS(), limit}, func(rows *sql.Rows) error {
			u := Unreceipted{Node: o.node}
			var exportable int64
			err := rows.Scan(&u.Branch, &u.LSN, &u.Sends,
				&u.Key.Branch, &u.Gen, &u.Epoch, &u.Key.Tenant, &u.Key.Run, &exportable)
			if err != nil {
				return err
			}

			u.Over = u.LSN > exportable
			due = append(due, u)
			return nil
		})
	return due, err
}

func (o *Outbox) readCommand(ctx context.Context, v *verifier, u *Unreceipted) error {
	stored, err := v.read(ctx, u.Branch, u.LSN-1, u.LSN)
	if errors.Is(err, errMissing) { // retention may have deleted it before a receiver's restore made it due again
		const query = "SELECT gone_lsn >= ? FROM branch WHERE id = ?"
		if err := sqlite.GetRow(ctx, v.from, query, []any{u.LSN, u.Branch}, &u.Over); err != nil {
			return err
		}
		if u.Over {
			return nil
		}
	}
	if err != nil {
		return err
	}

	it := &stored[0].Item
	o.convertExpiry(it)
	expired, known := o.CheckExpiry(it)
	if !known {
		return errAwaitsClock
	}

	it.Node = u.Node
	it.Key = u.Key
	it.Gen = u.Gen
	it.Epoch = u.Epoch
	u.Record = it.Record
	u.Over = it.Withheld || it.Kind != record.Command || expired

	return o.setOrder(ctx, u.Branch, &u.Record)
}

// SetReceiptTimeout stores how long a command may await its receipt before it is shown as unreceipted. The value is
// rounded down to seconds and applies to every process that reads the database. Nothing is written if the value is
// unchanged.
func (o *Outbox) SetReceiptTimeout(ctx context.Context, fence int64, d time.Duration) error {
	var previous int64
	if err := o.store.Get(ctx, "SELECT receipt_timeout FROM meta WHERE id = 1", nil, &previous); err != nil {
		return fmt.Errorf("set receipt timeout: %w", err)
	}

	seconds := int64(d / time.Second)
	if seconds == previous {
		return nil
	}

	err := o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE meta SET receipt_timeout = ? WHERE id = 1", seconds)
		return err
	})
	if err != nil {
		return fmt.Errorf("set receipt timeout: %w", err)
	}

	return nil
}

// SentAgain records that the commands are about to be resent, and schedules their next resend. For commands with Over
// set, it ends the wait for a receipt instead.
func (o *Outbox) SentAgain(ctx context.Context, fence int64, list []Unreceipted) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if err := checkFence(ctx, tx, fence); err != nil {
			return err
		}

		for _, u := range list {
			var err error
			if u.Over {
				_, _, err = tx.Exec(ctx, "DELETE FROM unreceipted WHERE branch = ? AND lsn = ?", u.Branch, u.LSN)
			} else {
				wait := receiptBackoff.Limit(u.Sends)
				// since_us is in the future if the clock was set back, and the command would then never be overdue.
				_, _, err = tx.Exec(ctx, `UPDATE unreceipted SET
						sends = sends + 1,
						next_us = ?,
						since_us = min(since_us, ?)
					WHERE branch = ? AND lsn = ?`,
					tx.SteadyUS+wait.Microseconds(), tx.NowUS, u.Branch, u.LSN)
			}
			if err != nil {
				return fmt.Errorf("record resend of command %d of branch %d: %w", u.LSN, u.Branch, err)
			}
		}
		return nil
	})
}

// GiveUp ends the wait for a command's receipt. The command is not resent, and is listed as dropped with why as its
// last error. id is its outbox.id.
func GiveUp(ctx context.Context, tx *sqlite.Tx, branch, lsn, id int64, why string) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO dead
			(branch, lsn, record, reason, deliveries, attempts, first_us, last_error, last_us, dropped_us)
		SELECT branch, lsn, ?3, 'poison', sends, 0, since_us, ?4, ?5, ?5
		FROM unreceipted
		WHERE branch = ?1 AND lsn = ?2
		ON CONFLICT DO NOTHING`,
		branch, lsn, id, why, tx.NowUS)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM unreceipted WHERE branch = ? AND lsn = ?", branch, lsn)
	return err
}
