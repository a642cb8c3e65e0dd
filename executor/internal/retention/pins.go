package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// UndeliveredSQL is true for a row d of table dead whose record may still be requeued.
const UndeliveredSQL = "d.reason = 'poison' AND d.dropped_us IS NULL"

// neededRecordsSQL lists the records (lo, hi] of a branch that must outlive their retention: dead letters, commands
// without a receipt or with one after the observed time receiptsUS, and pending device messages.
func neededRecordsSQL(branch, lo, hi, receiptsUS string) string {
	return fmt.Sprintf(`SELECT d.lsn
		FROM dead d
		WHERE d.branch = %[1]s AND d.lsn > %[2]s AND d.lsn <= %[3]s AND `+UndeliveredSQL+`
		UNION ALL
		SELECT u.lsn
		FROM unreceipted u
		WHERE u.branch = %[1]s AND u.lsn > %[2]s AND u.lsn <= %[3]s
		UNION ALL
		SELECT t.lsn
		FROM receipt t
		WHERE t.branch = %[1]s AND t.lsn > %[2]s AND t.lsn <= %[3]s AND t.at_us > %[4]s
		UNION ALL
		SELECT m.lsn
		FROM device_queue q
		CROSS JOIN device_message m ON m.branch = q.id
		WHERE q.id = %[1]s AND m.lsn > max(%[2]s, q.shipped) AND m.lsn <= min(%[3]s, q.exportable)`,
		branch, lo, hi, receiptsUS)
}

// stillPinnedSQL is true if a record in the block of record p is needed.
func stillPinnedSQL(receiptsUS string) string {
	return "EXISTS (" + neededRecordsSQL("p.branch", chain.FloorSQL("p.lsn - 1"), chain.CeilSQL("p.lsn"), receiptsUS) + ")"
}

// noReceipts is a time after which there is no receipt.
const noReceipts = math.MaxInt64

// ageReceipts decides which receipted commands the pass keeps when the disk budget deletes the records around them.
func (c *Cleaner) ageReceipts(ctx context.Context) error {
	switch {
	case !c.pass.overBudget && c.budget.Horizon == [3]int64{}: // nothing was ever deleted for space
		c.pass.receiptsUS = noReceipts
	case c.policy.KeepShipped > 0:
		return c.store.Get(ctx, "SELECT "+observedNow+" - ?2",
			[]any{c.store.SteadyUS(), c.policy.KeepShipped.Microseconds()}, &c.pass.receiptsUS)
	}
	return nil
}

var takePinStatement = `DELETE FROM remains
	WHERE run = ?1 AND what = 4 AND row = (SELECT o.id FROM ` + chain.Records.At("?2", "?3") + `)
	RETURNING low`

// pin stores d, merged with the pin of the earlier records of its block. Every pass examines every pin.
func (d pendingDelete) pin(ctx context.Context, tx *sqlite.Tx, branch int64) error {
	if d.low != chain.Floor(d.low) {
		err := tx.Get(ctx, takePinStatement, []any{d.run, branch, d.low}, &d.low)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return fmt.Errorf("pin records: %w", err)
		}
	}
	return d.queue(ctx, tx)
}

// unpinRecords queues pinned blocks for deletion once none of their records is needed.
func (c *Cleaner) unpinRecords(ctx context.Context) (more bool, err error) {
	return c.unpin(ctx, "r.run, r.row", c.pass.receiptsUS, batchRows)
}

// unpinOldestCommands queues the oldest blocks that only receipted commands pin.
func (c *Cleaner) unpinOldestCommands(ctx context.Context) (more bool, err error) {
	return c.unpin(ctx, "r.row", noReceipts, c.batch().rows/chain.BlockSize)
}

// maxListedPins is the number of pins that one search returns. It examines all pins, so it must serve many batches.
const maxListedPins = 16384

// unpinStatement checks again, because a receiver may have been restored since the search.
var unpinStatement = `DELETE FROM remains
	WHERE run = ?1 AND what = 4 AND row = ?2
		AND NOT EXISTS (SELECT 1 FROM outbox p WHERE p.id = ?2 AND ` + stillPinnedSQL("?3") + `)`

func (c *Cleaner) unpin(ctx context.Context, order string, receiptsUS int64, limit int) (more bool, err error) {
	p := &c.pass
	if len(p.pins) == 0 {
		p.pins, err = sqlite.All(ctx, c.store, "list pinned records", `SELECT r.run, r.row, r.low
			FROM remains r INDEXED BY remains_held
			LEFT JOIN outbox p ON p.id = r.row
			WHERE r.what = 4 AND NOT `+stillPinnedSQL("?1")+`
			ORDER BY `+order+` LIMIT ?2`,
			[]any{receiptsUS, maxListedPins}, func(d *pendingDelete) []any { return []any{&d.run, &d.row, &d.low} })
		if err != nil {
			return false, err
		}
		if len(p.pins) == 0 {
			return false, nil
		}
	}

	list := p.pins[:min(len(p.pins), limit)]
	p.pins = p.pins[len(list):]
	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, d := range list {
			n, _, err := tx.Exec(ctx, unpinStatement, d.run, d.row, receiptsUS)
			if n == 1 {
				d.kind = kindRecords
				err = d.queue(ctx, tx)
			}
			if err != nil {
				return fmt.Errorf("unpin records: %w", err)
			}
		}
		return nil
	})
	return err == nil, err
}
