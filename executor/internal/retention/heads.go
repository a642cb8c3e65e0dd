package retention

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// A fold learns of a run that it has missed only from the node's heads. If a run expires after its unconfirmed records
// were deleted for space, its lineage therefore stays in table removed_branch, without a tombstone, until that fold confirms.

// maxKeptHeads limits those rows. Beyond it, only the newest row of each partition stays, so that every fold still
// notices a loss and has something to confirm.
const maxKeptHeads = 10_000

// KeepHeads copies the lineage of a run to table removed_branch, so that heads still list it after DeleteRun.
func KeepHeads(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, `
		INSERT INTO removed_branch (tenant, run_name, ulid, gen, epoch, parent, fork_lsn, shipped, event_lsn, ship_seq)
		SELECT
			r.tenant,
			r.name,
			b.ulid,
			b.gen,
			b.epoch,
			COALESCE(p.ulid, ''),
			b.fork_lsn,
			b.exportable,
			iif(b.id = r.live, b.event_lsn, 0),
			b.ship_seq
		FROM run r
		JOIN branch b ON b.run = r.id
		LEFT JOIN branch p ON p.id = b.parent
		WHERE r.id = ? AND b.exportable > b.fork_lsn`,
		run)
	return err
}

// knownFolds holds the stored positions of the known folds.
type knownFolds []control.Positions

func readKnownFolds(ctx context.Context, store *sqlite.Store) (folds knownFolds, err error) {
	err = sqlite.EachRow(ctx, store, "list known folds", "SELECT positions FROM fold", nil, func(rows *sql.Rows) error {
		var stored []byte
		var p control.Positions
		err := rows.Scan(&stored)
		if json.Unmarshal(stored, &p) == nil { // the fold tracker reports an invalid row
			folds = append(folds, p)
		}
		return err
	})
	return folds, err
}

// await reports whether any fold has yet to confirm a shipment of a run.
func (folds knownFolds) await(tenant, run string, seq int64) bool {
	part := record.Partition(tenant, run)
	return slices.ContainsFunc(folds, func(p control.Positions) bool { return p.Awaits(tenant, part, seq) })
}

// keptHead is the primary key of table removed_branch.
type keptHead struct{ tenant, run, branch string }

// expireRemoved deletes a batch of old tombstones, or else of released heads.
func (c *Cleaner) expireRemoved(ctx context.Context) (more bool, err error) {
	if c.policy.expiryPeriod() > 0 || c.pass.budgetExceeded {
		if more, err := c.expireTombstones(ctx); more || err != nil {
			return more, err
		}
	}

	var hasExpired bool // the runs of keys expire under any policy
	if err := c.store.Get(ctx, "SELECT expired_gen > 0 FROM meta WHERE id = 1", nil, &hasExpired); err != nil {
		return false, fmt.Errorf("read whether a run has expired: %w", err)
	}
	if !hasExpired {
		return false, nil
	}
	return c.releaseHeads(ctx)
}

// releaseHeads deletes a batch of the rows that no longer have to stand for an expired run.
func (c *Cleaner) releaseHeads(ctx context.Context) (more bool, err error) {
	if len(c.pass.heads) == 0 {
		if c.pass.heads, err = c.listReleasedHeads(ctx, maxKeptHeads); err != nil {
			return false, err
		}
		if len(c.pass.heads) == 0 {
			return false, nil
		}
	}

	batch := c.pass.heads[:min(len(c.pass.heads), batchRows)]
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, h := range batch {
			const query = "DELETE FROM removed_branch WHERE tenant = ? AND run_name = ? AND ulid = ?"
			if _, _, err := tx.Exec(ctx, query, h.tenant, h.run, h.branch); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("delete the heads of expired runs: %w", err)
	}

	c.pass.removed += len(batch)
	c.pass.heads = c.pass.heads[len(batch):]
	return len(c.pass.heads) > 0, nil
}

// listReleasedHeads returns the rows without a tombstone that are confirmed, or beyond the limit.
func (c *Cleaner) listReleasedHeads(ctx context.Context, limit int) (list []keptHead, err error) {
	folds, err := readKnownFolds(ctx, c.store)
	if err != nil {
		return nil, err
	}

	kept := map[string]uint16{} // the partitions of each tenant in which a row stays
	err = sqlite.EachRow(ctx, c.store, "list the heads of expired runs", `SELECT tenant, run_name, ulid, ship_seq
		FROM removed_branch g
		WHERE NOT EXISTS (SELECT 1 FROM tombstone t WHERE t.tenant = g.tenant AND t.name = g.run_name)
		ORDER BY ship_seq DESC`,
		nil,
		func(rows *sql.Rows) error {
			var h keptHead
			var seq int64
			if err := rows.Scan(&h.tenant, &h.run, &h.branch, &seq); err != nil {
				return err
			}

			bit := uint16(1) << record.Partition(h.tenant, h.run)
			mayStay := limit > 0 || kept[h.tenant]&bit == 0 // one row of each partition stays beyond the limit
			if folds.await(h.tenant, h.run, seq) && mayStay {
				kept[h.tenant] |= bit
				limit--
			} else {
				list = append(list, h)
			}
			return nil
		})
	return list, err
}
