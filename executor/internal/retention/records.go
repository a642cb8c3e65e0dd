package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
	"postrider/outbox"
)

// shipment is a ship_log row whose records (from, upto] are not deleted yet.
type shipment struct {
	seq, branch, run int64 // branch 0: its run was removed
	from, upto       int64
	tenant, name     string // the run's tenant and name

	to      int64           // the last LSN that this batch covers
	records []int64         // rows to delete
	pinned  []pendingDelete // blocks kept for a record that is still needed
}

// removeShipped deletes records that were shipped more than KeepShipped ago, and that the known folds have confirmed.
func (c *Cleaner) removeShipped(ctx context.Context) (more bool, err error) {
	if c.policy.KeepShipped == 0 {
		return false, nil
	}
	old, err := c.watermarksAt(ctx, c.policy.KeepShipped)
	if err != nil {
		return false, err
	}
	folds, err := readKnownFolds(ctx, c.store)
	if err != nil {
		return false, err
	}
	return c.removeShipments(ctx, old.ship, folds, noReceipts)
}

// removeShipments deletes a batch of records in shipping order, up to lastSeq and except for those that folds await. A
// record that is still needed pins its whole block, because it is found through the block's later records. That
// includes a command with a receipt after the observed time receiptsUS.
func (c *Cleaner) removeShipments(
	ctx context.Context, lastSeq int64, folds knownFolds, receiptsUS int64,
) (more bool, err error) {
	list, err := c.planShipments(ctx, lastSeq, folds, receiptsUS)
	if err != nil {
		return false, err
	}
	if len(list) == 0 {
		return false, nil
	}

	remove := func(ctx context.Context, tx *sqlite.Tx) error {
		for _, s := range list {
			moved, err := s.remove(ctx, tx)
			if err != nil {
				return err
			}
			if moved {
				return nil
			}
		}
		return nil
	}

	if err = c.store.Write(ctx, remove); sqlite.IsDamage(err) {
		// Rows on or next to a damaged page cannot be deleted. They stay in the file, so that the log can advance.
		c.warnOfDamage(err)
		for _, s := range list {
			s.records = nil
		}
		err = c.store.Write(ctx, remove)
	}
	if err != nil {
		return false, err
	}

	for _, s := range list {
		c.pass.removed += len(s.records)
	}
	return true, nil
}

// maxAwaited limits the unconfirmed shipments that a batch passes over. Behind a fold that is gone, that is the whole log.
const maxAwaited = 2048

// planShipments reads the ship log up to lastSeq, and chooses the records that one transaction deletes or pins.
func (c *Cleaner) planShipments(
	ctx context.Context, lastSeq int64, folds knownFolds, receiptsUS int64,
) (list []*shipment, err error) {
	left := c.batch()
	err = sqlite.EachRow(ctx, c.store, "read ship log",
		`SELECT
			s.seq,
			COALESCE(b.id, 0),
			COALESCE(b.run, 0),
			COALESCE(max(b.gone_lsn, b.fork_lsn), 0),
			COALESCE(min(s.upto, b.shipped), 0),
			COALESCE(r.tenant, ''),
			COALESCE(r.name, '')
		FROM ship_log s
		LEFT JOIN branch b ON b.id = s.branch
		LEFT JOIN run r ON r.id = b.run
		WHERE s.seq <= ?
		ORDER BY s.seq LIMIT ?`,
		[]any{lastSeq, left.rows + maxAwaited},
		func(rows *sql.Rows) error {
			s := &shipment{}
			if err := rows.Scan(&s.seq, &s.branch, &s.run, &s.from, &s.upto, &s.tenant, &s.name); err != nil {
				return err
			}
			if s.branch == 0 || !folds.await(s.tenant, s.name, s.seq) {
				list = append(list, s)
			}
			if len(list) == left.rows {
				return sqlite.SkipRest
			}
			return nil
		})
	if err != nil {
		return nil, err
	}

	deletedLSN := map[int64]int64{} // last deleted LSN by branch, including this batch
	for i, s := range list {
		s.from = max(s.from, deletedLSN[s.branch])
		s.to = s.from
		for full := false; s.to < s.upto && !full; {
			if full, err = s.read(ctx, c.store, &left, receiptsUS); err != nil {
				return nil, err
			}
		}
		deletedLSN[s.branch] = s.to
		if s.to < s.upto {
			return list[:i+1], nil
		}
	}

	return list, nil
}

var (
	// recordsQuery lists records (?2, ?3] of branch ?1, and neededQuery the needed ones in their blocks.
	recordsQuery = "SELECT o.id, o.lsn, length(o.data) FROM " + chain.Records.Range("?1", "?2", "?3") + "ORDER BY o.lsn"
	neededQuery  = neededRecordsSQL("?1", chain.FloorSQL("?2"), chain.CeilSQL("?3"), "?4")
)

// read chooses the next records to delete or pin, and advances s.to. It reports whether the batch is full.
func (s *shipment) read(ctx context.Context, store *sqlite.Store, left *batch, receiptsUS int64) (full bool, err error) {
	lo, hi := s.to, min(s.upto, chain.Floor(s.to+batchRows))
	needed, err := sqlite.RowIDs(ctx, store, "list needed records", neededQuery, s.branch, lo, hi, receiptsUS)
	if err != nil {
		return false, err
	}

	err = sqlite.EachRow(ctx, store, "list shipped records", recordsQuery,
		[]any{s.branch, lo, hi},
		func(rows *sql.Rows) error {
			var id, lsn, size int64
			if err := rows.Scan(&id, &lsn, &size); err != nil {
				return err
			}
			if full {
				return nil
			}

			pinned := slices.ContainsFunc(needed, func(n int64) bool { return chain.Ceil(n) == chain.Ceil(lsn) })
			extendsBlock := len(s.pinned) > 0 && s.to == lsn-1 && s.to != chain.Floor(s.to)
			if pinned && extendsBlock {
				s.pinned[len(s.pinned)-1].row = id
				s.to = lsn
				return nil
			}

			if pinned {
				size = 0
			}
			full = !left.take(size)
			if full {
				return nil
			}

			s.to = lsn
			if pinned {
				s.pinned = append(s.pinned, pendingDelete{run: s.run, kind: kindPinnedRecords, row: id, low: lsn - 1})
			} else {
				s.records = append(s.records, id)
			}
			return nil
		})
	if err != nil && !sqlite.IsDamage(err) {
		return full, err
	}

	if !full {
		s.to = hi // also skips missing and unreadable records, which cannot be repaired here
	}
	return full, nil
}

// remove deletes and pins the records that read chose. It does nothing and reports moved if the branch has changed
// since.
func (s *shipment) remove(ctx context.Context, tx *sqlite.Tx) (moved bool, err error) {
	if s.to > s.from {
		n, _, err := tx.Exec(ctx, `UPDATE branch SET gone_lsn = ?3
			WHERE id = ?1 AND max(gone_lsn, fork_lsn) = ?2 AND shipped >= ?3`,
			s.branch, s.from, s.to)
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
		if err := b.pin(ctx, tx, s.branch); err != nil {
			return false, err
		}
	}

	if s.to >= s.upto {
		if _, _, err := tx.Exec(ctx, "DELETE FROM ship_log WHERE seq = ?", s.seq); err != nil {
			return false, fmt.Errorf("delete from ship log: %w", err)
		}
	}
	return false, nil
}

// removeRecord deletes a record with its rows in the tables of delivery state.
func removeRecord(ctx context.Context, tx *sqlite.Tx, id int64) error {
	var branch, lsn, kind int64
	err := tx.Get(ctx, "DELETE FROM outbox WHERE id = ? RETURNING branch, lsn, kind", []any{id}, &branch, &lsn, &kind)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove record %d: %w", id, err)
	}

	if _, _, err := tx.Exec(ctx, "DELETE FROM dead WHERE branch = ? AND lsn = ?", branch, lsn); err != nil {
		return fmt.Errorf("remove record %d: %w", id, err)
	}
	if kind == int64(record.Message) {
		_, _, err := tx.Exec(ctx, "DELETE FROM device_message WHERE branch = ? AND lsn = ?", branch, lsn)
		if err != nil {
			return fmt.Errorf("remove record %d: %w", id, err)
		}
	}
	if kind == int64(record.Command) {
		if _, _, err := tx.Exec(ctx, "DELETE FROM command_order WHERE branch = ? AND lsn = ?", branch, lsn); err != nil {
			return fmt.Errorf("remove record %d: %w", id, err)
		}
		if _, _, err := tx.Exec(ctx, "DELETE FROM receipt WHERE branch = ? AND lsn = ?", branch, lsn); err != nil {
			return fmt.Errorf("remove record %d: %w", id, err)
		}
	}

	return nil
}

// pruneRetained deletes the rows that order messages, once the relay no longer needs them.
func (c *Cleaner) pruneRetained(ctx context.Context) (more bool, err error) {
	removed, err := outbox.PruneRetained(ctx, c.store)
	if sqlite.IsDamage(err) {
		c.warnOfDamage(err)
		return false, nil
	}

	c.pass.removed += removed
	return removed > 0, err
}
