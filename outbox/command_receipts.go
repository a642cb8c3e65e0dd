package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// receiptBackoff is how long a command waits for its receipt before it is resent.
var receiptBackoff = retry.Backoff{Min: 30 * time.Second, Max: time.Hour}

// Awaited is a shipped command that awaits a receipt from another node.
type Awaited struct {
	LSN      int64
	Receiver string // name of the receiving node
}

// awaitReceipts records that commands await a receipt, in the transaction that acknowledges them.
func awaitReceipts(ctx context.Context, tx *sqlite.Tx, branch int64, sent []Awaited) error {
	for _, s := range sent {
		_, _, err := tx.Exec(ctx, `INSERT INTO unreceipted (branch, lsn, receiver, since_us, sends, next_us)
			VALUES (?, ?, ?, ?, 1, ?)
			ON CONFLICT DO NOTHING`,
			branch, s.LSN, s.Receiver, tx.NowUS, tx.SteadyUS+receiptBackoff.Min.Microseconds())
		if err != nil {
			return fmt.Errorf("mark command %d of branch %d as awaiting a receipt: %w", s.LSN, branch, err)
		}
	}
	return nil
}

// Unreceipted is a command that has no receipt and is due to be resent.
type Unreceipted struct {
	record.Record
	Branch int64 // branch.id
	Sends  int   // number of sends so far
	// Over means that the command was rewound, has expired or was deleted. It must not be resent, and needs no receipt.
	Over bool
}

// Unreceipted returns up to limit commands that await a receipt and are due to be resent, earliest first. A damaged
// command is postponed instead, and keeps waiting for its receipt.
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

	v := verifier{tx: tx}
	for _, u := range due {
		var err error
		if !u.Over {
			err = o.readCommand(ctx, &v, &u)
		}
		if sqlite.IsDamage(err) {
			o.report(ctx, u.Key.Tenant, u.Key.Run, u.Key.Branch, &damagedRecord{u.Branch, u.LSN, err})
			err = o.postpone(ctx, "UPDATE unreceipted SET next_us = ? WHERE branch = ? AND lsn = ?", u.Branch, u.LSN)
		} else {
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
	rows, err := tx.QueryContext(ctx, `SELECT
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
		o.store.SteadyUS(), limit)
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	var due []Unreceipted
	for rows.Next() {
		u := Unreceipted{Record: record.Record{Node: o.node}}
		var exportable int64
		err := rows.Scan(&u.Branch, &u.LSN, &u.Sends,
			&u.Key.Branch, &u.Gen, &u.Epoch, &u.Key.Tenant, &u.Key.Run, &exportable)
		if err != nil {
			return nil, err
		}
		u.Over = u.LSN > exportable
		due = append(due, u)
	}

	return due, errors.Join(rows.Err(), rows.Close())
}

func (o *Outbox) readCommand(ctx context.Context, v *verifier, u *Unreceipted) error {
	stored, err := v.read(ctx, u.Branch, u.LSN-1, u.LSN)
	if errors.Is(err, errMissing) { // retention may have deleted it before a receiver's restore made it due again
		const query = "SELECT gone_lsn >= ? FROM branch WHERE id = ?"
		if err := v.tx.QueryRowContext(ctx, query, u.LSN, u.Branch).Scan(&u.Over); err != nil || u.Over {
			return err
		}
	}
	if err != nil {
		return err
	}

	r := stored[0].Record
	r.Node, r.Key, r.Gen, r.Epoch = u.Node, u.Key, u.Gen, u.Epoch
	u.Record = r
	u.Over = stored[0].Withheld || r.Kind != record.Command
	if u.Expires != 0 {
		u.Expires = o.store.Wall(u.Expires)
		u.Over = u.Over || o.Expired(&u.Record)
	}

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

// Receipted stores a receipt for commands that this node sent. It returns the number of commands that were awaiting it.
func (o *Outbox) Receipted(ctx context.Context, r *record.Receipt) (n int, err error) {
	return o.ReceiptedBy(ctx, r, "")
}

// ReceiptedBy is like Receipted, and also stores the receiver's instance, for a receipt that has no database ID.
func (o *Outbox) ReceiptedBy(ctx context.Context, r *record.Receipt, instance string) (n int, err error) {
	err = o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		n = 0
		for _, it := range r.Items {
			var branch, shipped, head int64
			err := tx.Get(ctx, `SELECT b.id, b.shipped, b.head_lsn
				FROM branch b
				JOIN run r ON r.id = b.run
				WHERE b.ulid = ? AND b.tenant = ? AND r.name = ?`,
				[]any{it.Branch, it.Tenant, it.Run}, &branch, &shipped, &head)
			if errors.Is(err, sql.ErrNoRows) {
				continue // the run was removed, or a restore of this node lost the branch
			}
			if err != nil {
				return fmt.Errorf("store receipt from node %s: %w", r.From, err)
			}

			for _, g := range it.Ranges {
				part := receiptRange{
					branch:   branch,
					lo:       g[0],
					hi:       min(g[1], head),
					outcome:  it.Outcome,
					from:     r.From,
					db:       r.DB,
					instance: instance,
					epoch:    r.Epoch,
				}
				stored, err := part.store(ctx, tx)
				if err != nil {
					return err
				}
				n += int(stored)
				if part.hi > shipped {
					o.early.add(part)
				}
			}
		}
		return forgetExpired(ctx, tx)
	})
	return n, err
}

// receiptRange is a receipt for consecutive LSNs of one branch.
type receiptRange struct {
	branch, lo, hi     int64
	outcome            record.Outcome
	from, db, instance string
	epoch              int64
}

// store ends the wait of the commands in the range that were sent to r.from, and returns their number.
func (r receiptRange) store(ctx context.Context, tx *sqlite.Tx) (n int64, err error) {
	_, _, err = tx.Exec(ctx, `INSERT INTO receipt (branch, lsn, hi, receiver, outcome, epoch, at_us, db, instance)
		SELECT branch, lsn, lsn, receiver, ?, ?, ?, ?, ?
		FROM unreceipted
		WHERE branch = ? AND lsn BETWEEN ? AND ? AND receiver = ?
		ON CONFLICT DO NOTHING`,
		string(r.outcome), r.epoch, tx.NowUS, r.db, r.instance, r.branch, r.lo, r.hi, r.from)
	if err != nil {
		return 0, fmt.Errorf("store receipt from node %s: %w", r.from, err)
	}

	_, _, err = tx.Exec(ctx, `UPDATE command_order AS c SET receipted = 1
		WHERE branch = ? AND lsn BETWEEN ? AND ?
			AND EXISTS (SELECT 1 FROM receipt WHERE branch = c.branch AND lsn = c.lsn)`,
		r.branch, r.lo, r.hi)
	if err != nil {
		return 0, fmt.Errorf("store receipt from node %s: %w", r.from, err)
	}

	n, _, err = tx.Exec(ctx, "DELETE FROM unreceipted WHERE branch = ? AND lsn BETWEEN ? AND ? AND receiver = ?",
		r.branch, r.lo, r.hi, r.from)
	if err != nil {
		return 0, fmt.Errorf("store receipt from node %s: %w", r.from, err)
	}
	return n, nil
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

// maxEarlyReceipts bounds the memory of earlyReceipts. A command whose receipt is forgotten is resent.
const maxEarlyReceipts = 4096

// earlyReceipts keeps the receipts that arrived before Ack stored their commands as shipped. The receiver only has to
// commit sooner than this node, so that is common on a fast network. Ack applies them; otherwise those commands would
// be resent.
//
// Applying a receipt twice has no effect, so add and apply may be called from a write unit.
type earlyReceipts struct {
	mu   sync.Mutex
	list []receiptRange // oldest first
}

func (e *earlyReceipts) add(r receiptRange) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list[max(0, len(e.list)+1-maxEarlyReceipts):], r)
}

// apply stores the receipts for the commands that tx has just marked as shipped.
func (e *earlyReceipts) apply(ctx context.Context, tx *sqlite.Tx, s *Shipped) error {
	if len(s.Commands) == 0 {
		return nil
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	for _, r := range e.list {
		if r.branch == s.Branch && r.lo <= s.LSN {
			if _, err := r.store(ctx, tx); err != nil {
				return err
			}
		}
	}

	return nil
}

// forgetShipped removes the receipts that a committed Ack has applied completely.
func (e *earlyReceipts) forgetShipped(shipped []Shipped) {
	e.forget(func(r receiptRange) bool {
		return slices.ContainsFunc(shipped, func(s Shipped) bool { return s.Branch == r.branch && r.hi <= s.LSN })
	})
}

// forgetBefore removes a receiver's receipts from earlier epochs, because a restore may have lost their commands.
func (e *earlyReceipts) forgetBefore(receiver string, epoch int64) {
	e.forget(func(r receiptRange) bool { return r.from == receiver && r.epoch < epoch })
}

func (e *earlyReceipts) forget(match func(receiptRange) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = slices.DeleteFunc(e.list, match)
}
