package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// sizeOfRow is the size of an event or message o. Subtracting it from o.bytes gives the cumulative size before o without
// reading the previous record, which may have been deleted.
const sizeOfRow = "(length(o.data) + octet_length(o.type) + " +
	"COALESCE(octet_length(o.subject), 0) + COALESCE(octet_length(o.topic), 0))"

// Reship makes shipped records pending again if a consumer in this process did not receive them. held returns the LSN
// of the last event that the consumer has from a branch. The next event and all later records of that branch become
// pending. Reship returns the number of those records.
//
// It is meant for a broker that loses its messages on restart, as in `postrider dev`. Call it before the relay starts.
func (o *Outbox) Reship(
	ctx context.Context, held func(ctx context.Context, key record.BranchKey) (lsn int64, err error),
) (records int64, err error) {
	list, err := o.shippedBranches(ctx)
	if err != nil {
		return 0, fmt.Errorf("list shipped branches: %w", err)
	}

	for _, s := range list {
		at, err := held(ctx, s.key)
		if err != nil {
			return records, fmt.Errorf("find last received event of branch %s: %w", s.key.Branch, err)
		}
		if at >= s.lsn {
			continue
		}

		var n int64
		err = o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
			n, err = s.reshipAfter(ctx, tx, at)
			return err
		})
		if err != nil {
			return records, err
		}
		records += n
	}

	return records, nil
}

// shippedBranch is a branch with its shipped LSN and its fork LSN.
type shippedBranch struct {
	id, lsn, fork int64
	key           record.BranchKey
}

// shippedBranches lists the branches that have shipped a record.
func (o *Outbox) shippedBranches(ctx context.Context) ([]shippedBranch, error) {
	return sqlite.All(ctx, o.store.Reader(), "", `SELECT b.id, b.shipped, b.fork_lsn, b.tenant, r.name, b.ulid
		FROM branch b
		JOIN run r ON r.id = b.run
		WHERE b.shipped > b.fork_lsn`,
		nil, func(s *shippedBranch) []any {
			return []any{&s.id, &s.lsn, &s.fork, &s.key.Tenant, &s.key.Run, &s.key.Branch}
		})
}

// firstEventQuery finds the first event among the records (?2, ?3] of branch ?1.
var firstEventQuery = `SELECT o.lsn, o.id, o.bytes - ` + sizeOfRow + `, COALESCE(p.recorded_us, 0)
	FROM ` + chain.Records.Range("?1", "?2", "?3") + `
	LEFT JOIN outbox p ON p.id = ` + chain.Records.Previous() + `
	WHERE o.kind = 1
	ORDER BY o.lsn
	LIMIT 1`

// reshipAfter makes the first shipped event after LSN at and all later records pending, and returns their number.
func (s shippedBranch) reshipAfter(ctx context.Context, tx *sqlite.Tx, at int64) (int64, error) {
	var first, id, bytes, recorded int64
	err := tx.Get(ctx, firstEventQuery, []any{s.id, max(at, s.fork), s.lsn}, &first, &id, &bytes, &recorded)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil // only commands and messages follow, and the consumer does not track those
	}
	if err != nil {
		return 0, fmt.Errorf("find first missing event of branch %s: %w", s.key.Branch, err)
	}

	_, _, err = tx.Exec(ctx, `UPDATE branch SET
			shipped = ?,
			shipped_bytes = ?,
			shipped_us = iif(? = 0, opened_us, ?),
			backlog_id = ?
		WHERE id = ? AND shipped = ?`,
		first-1, bytes, recorded, recorded, id, s.id, s.lsn)
	if err != nil {
		return 0, err
	}

	// A device broker that is added later must not get the messages among these records.
	_, _, err = tx.Exec(ctx, `INSERT INTO device_queue (id, run, tenant, shipped, exportable, backlog_id)
		SELECT id, run, tenant, min(?2, exportable), 0, 0 FROM branch WHERE id = ?1
		ON CONFLICT DO UPDATE SET shipped = max(shipped, excluded.shipped) WHERE shipped >= exportable`,
		s.id, s.lsn)
	if err != nil {
		return 0, err
	}

	return s.lsn - first + 1, untrackRetained(ctx, tx, s.id, first)
}
