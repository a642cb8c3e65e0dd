package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// shipment is a row of ship_log, of which records (from, upto] are still there.
type shipment struct {
	seq, branch, run int64 // branch 0: its run was removed
	from, upto       int64

	to      int64           // this time
	records []int64         // that go
	pinned  []pendingDelete // what stays for a dead letter
}

// removeShipped removes the records that were shipped long enough ago, in the order in which they were shipped. Records that
// are dead letters, or commands without a receipt, stay, and with them the others of their block of 16: they are found from the
// mark at its end, down the chain.
func (c *Cleaner) removeShipped(ctx context.Context) (more bool, err error) {
	if c.policy.KeepShipped == 0 {
		return false, nil
	}
	old, err := c.watermarksAt(ctx, c.policy.KeepShipped)
	if err != nil {
		return false, err
	}
	var list []*shipment
	gone := map[int64]int64{} // by branch, with what goes now
	err = sqlite.EachRow(ctx, c.store, "list what was shipped", `SELECT s.seq, COALESCE(b.id, 0), COALESCE(b.run, 0), COALESCE(max(b.gone_lsn, b.fork_lsn), 0), COALESCE(min(s.upto, b.shipped), 0)
		FROM ship_log s LEFT JOIN branch b ON b.id = s.branch WHERE s.seq <= ? ORDER BY s.seq LIMIT ?`, []any{old.ship, batchRows}, func(rows *sql.Rows) error {
		s := &shipment{}
		list = append(list, s)
		return rows.Scan(&s.seq, &s.branch, &s.run, &s.from, &s.upto)
	})
	if err != nil || len(list) == 0 {
		return false, err
	}
	left := fullBudget
	for i, s := range list {
		s.from = max(s.from, gone[s.branch])
		s.to = s.from
		for full := false; s.to < s.upto && !full; {
			if full, err = s.read(ctx, c.store, &left); err != nil {
				return false, err
			}
		}
		gone[s.branch] = s.to
		if s.to < s.upto {
			list = list[:i+1]
			break
		}
	}
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, s := range list {
			if moved, err := s.remove(ctx, tx); moved || err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	for _, s := range list {
		c.pass.removed += len(s.records)
	}
	return true, nil
}

// nextIndexed is the LSN or step, at or above that of ?3, which the sparse indexes have.
const nextIndexed = "(?3 + 15) / 16 * 16"

// recordsQuery lists records (?2, ?3] of branch ?1, from the mark above them, or the newest, down the chain.
const recordsQuery = `WITH RECURSIVE walk (id, prev_id, lsn) AS (
	SELECT id, prev_id, lsn FROM outbox WHERE id = COALESCE((SELECT id FROM outbox WHERE branch = ?1 AND lsn = ` + nextIndexed + ` AND lsn % 16 = 0),
		(SELECT tail_id FROM branch WHERE id = ?1 AND head_lsn < ` + nextIndexed + `))
	UNION ALL SELECT o.id, o.prev_id, o.lsn FROM walk w JOIN outbox o ON o.id = w.prev_id WHERE w.lsn > ?2 + 1)
	SELECT o.id, o.lsn, length(o.data) FROM walk w JOIN outbox o ON o.id = w.id WHERE w.lsn > ?2 AND w.lsn <= ?3 ORDER BY w.lsn`

// neededRecordsSQL lists the records of a branch between two LSNs, the lower one left out, that somebody still needs although their time
// is over.
func neededRecordsSQL(branch, lo, hi string) string {
	return fmt.Sprintf(`SELECT d.lsn FROM dead d WHERE d.branch = %[1]s AND d.lsn > %[2]s AND d.lsn <= %[3]s AND `+UndeliveredSQL+`
		UNION ALL SELECT u.lsn FROM unreceipted u WHERE u.branch = %[1]s AND u.lsn > %[2]s AND u.lsn <= %[3]s`, branch, lo, hi)
}

// UndeliveredSQL says of a row d of table dead that its record may still be wanted.
const UndeliveredSQL = "d.reason = 'poison' AND d.dropped_us IS NULL"

// read chooses the next records that go, or stay beside others, and moves to; full says that there is no room for more.
func (s *shipment) read(ctx context.Context, store *sqlite.Store, left *budget) (full bool, err error) {
	lo, hi := s.to, s.upto
	if aligned := (lo + batchRows) / 16 * 16; hi > aligned { // where reading goes on by the index
		hi = aligned
	}
	blocks := map[int64]bool{}
	err = sqlite.EachRow(ctx, store, "list dead letters", neededRecordsSQL("?1", "?2 / 16 * 16", nextIndexed), []any{s.branch, lo, hi}, func(rows *sql.Rows) error {
		var lsn int64
		err := rows.Scan(&lsn)
		blocks[(lsn-1)/16] = true
		return err
	})
	if err != nil {
		return false, err
	}
	err = sqlite.EachRow(ctx, store, "list shipped records", recordsQuery, []any{s.branch, lo, hi}, func(rows *sql.Rows) error {
		var id, lsn, size int64
		if err := rows.Scan(&id, &lsn, &size); err != nil || full {
			return err
		}
		stays := blocks[(lsn-1)/16]
		if stays && s.to == lsn-1 && lsn%16 != 1 && len(s.pinned) > 0 { // of the same block
			s.pinned[len(s.pinned)-1].row = id
			s.to = lsn
			return nil
		}
		if stays {
			size = 0
		}
		if full = !left.take(size); full {
			return nil
		}
		if s.to = lsn; stays {
			s.pinned = append(s.pinned, pendingDelete{run: s.run, kind: kindPinnedRecords, row: id, low: lsn - 1})
		} else {
			s.records = append(s.records, id)
		}
		return nil
	})
	if err == nil && !full {
		s.to = hi // also where a record is missing: nothing can be done about that here
	}
	return full, err
}

// remove does it; moved says that the branch is not as it was read.
func (s *shipment) remove(ctx context.Context, tx *sqlite.Tx) (moved bool, err error) {
	if s.to > s.from {
		n, _, err := tx.Exec(ctx, "UPDATE branch SET gone_lsn = ?3 WHERE id = ?1 AND max(gone_lsn, fork_lsn) = ?2 AND shipped >= ?3", s.branch, s.from, s.to)
		if err != nil {
			return false, fmt.Errorf("remove shipped records: %w", err)
		}
		if n == 0 {
			return true, nil
		}
	}
	for _, id := range s.records {
		if err := removeRecord(ctx, tx, id); err != nil {
			return false, err
		}
	}
	for _, b := range s.pinned {
		if err := b.queue(ctx, tx); err != nil {
			return false, err
		}
	}
	if s.to >= s.upto {
		if _, _, err := tx.Exec(ctx, "DELETE FROM ship_log WHERE seq = ?", s.seq); err != nil {
			return false, fmt.Errorf("forget what was shipped: %w", err)
		}
	}
	return false, nil
}

// removeRecord removes a record, and what is said of it if it ended without a PUBACK.
func removeRecord(ctx context.Context, tx *sqlite.Tx, id int64) error {
	var branch, lsn, kind int64
	err := tx.Get(ctx, "DELETE FROM outbox WHERE id = ? RETURNING branch, lsn, kind", []any{id}, &branch, &lsn, &kind)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err == nil {
		_, _, err = tx.Exec(ctx, "DELETE FROM dead WHERE branch = ? AND lsn = ?", branch, lsn)
	}
	if err == nil && kind == int64(record.Command) {
		_, _, err = tx.Exec(ctx, "DELETE FROM receipt WHERE branch = ? AND lsn = ?", branch, lsn)
	}
	if err != nil {
		return fmt.Errorf("remove record of row %d: %w", id, err)
	}
	return nil
}

// unpinRecords lets records go that stayed for a dead letter, where nobody needs that any more.
func (c *Cleaner) unpinRecords(ctx context.Context) (more bool, err error) {
	var list []pendingDelete
	err = sqlite.EachRow(ctx, c.store, "list records beside dead letters", `SELECT r.run, r.row, r.low FROM remains r LEFT JOIN outbox o ON o.id = r.row WHERE r.what = 4
		AND NOT EXISTS (`+neededRecordsSQL("o.branch", "(o.lsn - 1) / 16 * 16", "(o.lsn + 15) / 16 * 16")+`) LIMIT ?`, []any{batchRows}, func(rows *sql.Rows) error {
		t := pendingDelete{kind: kindRecords}
		err := rows.Scan(&t.run, &t.row, &t.low)
		list = append(list, t)
		return err
	})
	if err != nil || len(list) == 0 {
		return false, err
	}
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, t := range list {
			n, _, err := tx.Exec(ctx, "DELETE FROM remains WHERE run = ? AND what = 4 AND row = ?", t.run, t.row)
			if err == nil && n == 1 {
				err = t.queue(ctx, tx)
			}
			if err != nil {
				return fmt.Errorf("let go of records beside dead letters: %w", err)
			}
		}
		return nil
	})
	return err == nil, err
}
