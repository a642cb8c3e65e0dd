package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// pendingMessagesSQL ends a query for up to ?3 pending messages m of branch ?1 with LSNs in (?2, ?4].
const pendingMessagesSQL = ` WHERE m.branch = ?1
		AND m.lsn > ?2
		AND m.lsn <= (SELECT min(exportable, ?4) FROM device_queue WHERE id = ?1)
	ORDER BY m.lsn
	LIMIT ?3`

// readMessages is readRecords for a device queue. It reads none of the records between the messages, and returns at
// most limit messages.
func (o *Outbox) readMessages(ctx context.Context, c candidate, after int64, limit int, budget int64) ([]Item, error) {
	items, err := o.scanMessages(ctx, c, after, limit, budget)
	if err == nil || len(items) > 0 {
		return items, nil // the next read meets the error again
	}

	if sqlite.IsDamage(err) {
		var lsn int64
		query := "SELECT m.lsn FROM device_message m" + pendingMessagesSQL
		if o.store.Get(ctx, query, []any{c.id, after, 1, c.exportable}, &lsn) != nil {
			lsn = after + 1
		}
		o.report(ctx, c.tenant, c.run, c.ulid, &damagedRecord{c.id, lsn, err})
	}
	return nil, fmt.Errorf("read the device queue of branch %s after %d: %w", c.ulid, after, err)
}

// scanMessages returns the messages before the first error, too.
func (o *Outbox) scanMessages(
	ctx context.Context, c candidate, after int64, limit int, budget int64,
) (items []Item, err error) {
	base, err := o.emptyItem(ctx, c)
	if err != nil {
		return nil, err
	}
	base.FromDeviceQueue = true

	var checksums checksummer

	// A missing record gives NULLs, which scanRow reports as damage. The query is short, so it ignores cancellation.
	err = sqlite.EachRow(context.WithoutCancel(ctx), o.store, "", `SELECT `+rowColumns+`,
			EXISTS (SELECT 1 FROM dead d WHERE d.branch = m.branch AND d.lsn = m.lsn AND d.reason = 'poison')
		FROM device_message m
		LEFT JOIN outbox o ON o.id = m.record AND o.lsn = m.lsn`+pendingMessagesSQL,
		[]any{c.id, after, limit, c.exportable}, func(rows *sql.Rows) error {
			it := base
			var dead bool
			if err := scanRow(ctx, rows, &it, &dead); err != nil {
				return err
			}
			if err := it.verify(&checksums); err != nil {
				return err
			}

			o.prepare(&it, nil, false)
			it.Withheld = dead
			items = append(items, it)
			budget -= size(&it.Record)
			if budget <= 0 {
				return sqlite.SkipRest
			}
			return nil
		})
	return items, err
}

// skipDeviceMessages flags those among consecutive records of a branch that are in its device queue.
func (o *Outbox) skipDeviceMessages(ctx context.Context, items []Item) error {
	if !slices.ContainsFunc(items, func(it Item) bool { return it.Kind == record.Message }) {
		return nil
	}

	first := items[0].LSN
	lsns, err := sqlite.RowIDs(ctx, o.store, "list device messages",
		"SELECT lsn FROM device_message WHERE branch = ? AND lsn BETWEEN ? AND ?",
		items[0].Branch, first, items[len(items)-1].LSN)
	for _, lsn := range lsns {
		it := &items[lsn-first]
		it.Withheld = true // the device queue decides whether it is sent
		it.Retain = false
		it.Expires = 0
	}
	return err
}

// ackMessages advances a device queue to just before its next message. It reports false if s is not about that queue's
// messages, or they are already acknowledged.
func ackMessages(ctx context.Context, tx *sqlite.Tx, s *Shipped) (advanced bool, err error) {
	err = tx.Get(ctx, `UPDATE device_queue SET
			shipped = COALESCE(
				(SELECT min(lsn) - 1 FROM device_message WHERE branch = ?1 AND lsn > ?2),
				max(?2, exportable)
			),
			`+resetAttempts+`
		WHERE id = ?1 AND shipped < ?2 AND EXISTS (SELECT 1 FROM device_message WHERE branch = ?1 AND lsn = ?2)
		RETURNING 1`,
		[]any{s.Branch, s.LSN}, &advanced)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("acknowledge the device queue of branch %d up to %d: %w", s.Branch, s.LSN, err)
	}
	return advanced, nil
}
