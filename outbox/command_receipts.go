package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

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

// Receipted stores a receipt for commands that this node sent. It returns the number of commands that were awaiting it.
func (o *Outbox) Receipted(ctx context.Context, r *record.Receipt) (n int, err error) {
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
					branch:  branch,
					lo:      g[0],
					hi:      min(g[1], head),
					outcome: it.Outcome,
					from:    r.From,
					db:      r.DB,
					epoch:   r.Epoch,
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
	branch, lo, hi int64
	outcome        record.Outcome
	from, db       string
	epoch          int64
}

// store ends the wait of the commands in the range that were sent to r.from, and returns their number.
func (r receiptRange) store(ctx context.Context, tx *sqlite.Tx) (n int64, err error) {
	_, _, err = tx.Exec(ctx, `INSERT INTO receipt (branch, lsn, hi, receiver, outcome, epoch, at_us, db)
		SELECT branch, lsn, lsn, receiver, ?2, ?3, `+sqlite.ObservedNowSQL+`, ?4
		FROM unreceipted
		WHERE branch = ?5 AND lsn BETWEEN ?6 AND ?7 AND receiver = ?8
		ON CONFLICT DO NOTHING`,
		tx.SteadyUS, string(r.outcome), r.epoch, r.db, r.branch, r.lo, r.hi, r.from)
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
