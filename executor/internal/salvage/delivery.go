package salvage

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// logLastShipments restores each branch's last row in table ship_log. That row covers the earlier ones, and retention finds
// the shipped records only through it.
const logLastShipments = `INSERT OR IGNORE INTO ship_log (seq, branch, upto, at_us)
	SELECT ship_seq, id, shipped, shipped_us
	FROM branch
	WHERE ship_seq > 0 AND shipped > max(gone_lsn, fork_lsn)`

// listDeviceMessages fills the empty table device_message. A device queue has every message without the uplink flag up to
// its last LSN, and the withheld ones after that. This also takes in the messages that were shipped before there was a
// device broker, which stay shipped. The running total of bytes still has the size of a deleted payload.
const listDeviceMessages = `INSERT INTO device_message (branch, lsn, record, size, total, total_bytes)
	SELECT branch, lsn, id, size, row_number() OVER queue, sum(size) OVER queue
	FROM (
		SELECT o.branch, o.lsn, o.id, max(
			length(o.data) + octet_length(o.topic) + octet_length(o.type),
			COALESCE(o.bytes - p.bytes, 0)
		) AS size
		FROM outbox o
		JOIN device_queue q ON q.id = o.branch
		JOIN branch b ON b.id = o.branch
		LEFT JOIN outbox p ON p.branch = o.branch AND p.lsn = o.lsn - 1
		WHERE o.kind = 3 AND o.uplink IS NOT 1
			AND (o.lsn <= max(q.shipped, q.exportable) OR o.lsn > b.exportable AND (SELECT device_broker FROM meta))
	)
	WINDOW queue AS (PARTITION BY branch ORDER BY lsn)`

// skipToFirstMessage keeps a queue from waiting for a lost message that has become a mark.
const skipToFirstMessage = `UPDATE device_queue AS q SET
		shipped = COALESCE(
			(SELECT min(lsn) - 1 FROM device_message WHERE branch = q.id AND lsn > q.shipped AND lsn <= q.exportable),
			exportable
		)
	WHERE shipped < exportable`

// rebuildDelivery rebuilds the damaged tables that follow from the records and their branches. The placeholders must exist.
func rebuildDelivery(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) error {
	if left.Tables["ship_log"] {
		if err := execAll(ctx, tx, logLastShipments); err != nil {
			return err
		}
	}
	if !left.Tables["device_message"] {
		return nil
	}

	// Among the records that retention has deleted, only device_message told which ones stayed as pending messages.
	var unknown bool
	err := tx.Get(ctx, `SELECT EXISTS (
			SELECT 1 FROM device_queue q JOIN branch b ON b.id = q.id WHERE q.shipped < min(q.exportable, b.gone_lsn))`,
		nil, &unknown)
	if err != nil {
		return fmt.Errorf("find pending device messages: %w", err)
	}
	if unknown && left.Tables["outbox"] {
		return fmt.Errorf("%w: it is unknown which pending device messages are lost", sqlite.ErrDamaged)
	}

	return execAll(ctx, tx, listDeviceMessages, skipToFirstMessage)
}
