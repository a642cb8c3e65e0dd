package outbox

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// longAgoUS is a steady time that has passed, however the clock is corrected.
const longAgoUS = 1_000_000

// expiringMessagesQuery lists the pending messages of branch ?1 that expire after ?2. A device queue may be behind the
// branch's own.
var expiringMessagesQuery = `SELECT o.id
	FROM outbox o
	WHERE o.kind = 3 AND o.expires_us > ?2 AND (SELECT state FROM record_state WHERE id = o.id) = 'pending' AND o.id IN (
		SELECT o.id FROM ` + chain.Records.Range("?1", "(SELECT shipped FROM branch WHERE id = ?1)",
	"(SELECT exportable FROM branch WHERE id = ?1)") + `
		UNION ALL
		SELECT record FROM device_message WHERE branch = ?1 AND lsn > (SELECT shipped FROM device_queue WHERE id = ?1)
	)`

// ExpireMessages makes those pending messages of a run expire at once that have an expiry time. No relay may have read
// them yet.
func ExpireMessages(ctx context.Context, tx *sqlite.Tx, run int64) error {
	branches, err := sqlite.RowIDs(ctx, tx, "list the branches of a run", "SELECT id FROM branch WHERE run = ?", run)
	if err != nil {
		return err
	}

	for _, branch := range branches {
		ids, err := sqlite.RowIDs(ctx, tx, "list expiring messages", expiringMessagesQuery, branch, longAgoUS)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if err := expireMessage(ctx, tx, branch, id); err != nil {
				return fmt.Errorf("let the messages of branch %d expire: %w", branch, err)
			}
		}
	}
	return nil
}

func expireMessage(ctx context.Context, tx *sqlite.Tx, branch, id int64) error {
	old, err := readForRekey(ctx, tx, id)
	if err != nil {
		return err
	}

	r := old.Record
	r.Expires = longAgoUS
	_, _, err = tx.Exec(ctx, "UPDATE outbox SET expires_us = ?, checksum = ? WHERE id = ?",
		r.Expires, old.checksumAs(branch, &r), id)
	return err
}
