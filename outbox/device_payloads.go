package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
)

// A message that has left its device queue keeps its row until the branch queue has passed it too, because a backlog has
// no gaps. Only the uplink's relay may pass it: a restore trusts the keys up to branch.shipped, and without the uplink a
// rollback stays undetected. But nothing reads the payload once the step is pruned.

const (
	// Deleting a payload below minTrimmedSize frees no page.
	minTrimmedSize = 256
	trimWindow     = 4096 // LSNs that one query covers
	trimBatch      = 16   // rows per transaction
)

// PayloadTrimmer deletes the payloads of finished device messages that wait for the uplink. The zero value is ready to
// use. It is not safe for concurrent use.
type PayloadTrimmer struct {
	left     []span          // the ranges that the current pass has yet to read
	searched map[int64]int64 // the last LSN by branch
}

// Trim does one batch of a pass over the messages of pruned steps that were recorded up to untilUS. It returns the number
// of payloads deleted, and whether the pass has more work.
func (t *PayloadTrimmer) Trim(ctx context.Context, store *sqlite.Store, untilUS int64) (n int, more bool, err error) {
	if len(t.left) == 0 {
		if err := t.startPass(ctx, store); err != nil {
			return 0, len(t.left) > 0, err
		}
	}

	for len(t.left) > 0 && n == 0 {
		var done bool
		n, done, err = t.trimRange(ctx, store, t.left[0], untilUS)
		if err != nil {
			t.left = t.left[1:] // the next call continues with the other ranges
			return n, len(t.left) > 0, err
		}
		if done {
			t.left = t.left[1:]
		}
	}
	return n, len(t.left) > 0, nil
}

// startPass lists the branches whose device queue is ahead, and forgets the others.
func (t *PayloadTrimmer) startPass(ctx context.Context, store *sqlite.Store) (err error) {
	t.left, err = sqlite.All(ctx, store, "list device queues", `SELECT b.id, b.shipped, min(q.shipped, b.exportable)
		FROM branch b INDEXED BY branch_backlog
		CROSS JOIN device_queue q ON q.id = b.id
		WHERE b.tenant >= '' AND b.shipped < b.exportable AND q.shipped > b.shipped`,
		nil, func(s *span) []any { return []any{&s.branch, &s.lo, &s.hi} })

	searched := make(map[int64]int64, len(t.left))
	for _, s := range t.left {
		searched[s.branch] = max(s.lo, t.searched[s.branch])
	}
	t.searched = searched
	return err
}

// trimRange does one batch of a range. done means that the range has no further message that is old enough.
func (t *PayloadTrimmer) trimRange(
	ctx context.Context, store *sqlite.Store, s span, untilUS int64,
) (n int, done bool, err error) {
	lo := t.searched[s.branch]
	hi := min(s.hi, lo+trimWindow)

	var ids []int64
	err = sqlite.EachRow(ctx, store, "list finished device messages",
		`SELECT o.id, m.lsn, o.step >= r.oldest OR o.recorded_us > ?
		FROM device_message m
		CROSS JOIN outbox o ON o.id = m.record AND o.branch = m.branch AND o.lsn = m.lsn
		CROSS JOIN branch b ON b.id = m.branch
		CROSS JOIN run r ON r.id = b.run
		WHERE m.branch = ? AND m.lsn > ? AND m.lsn <= ? AND m.size >= ? AND length(o.data) > 0
			AND NOT EXISTS (SELECT 1 FROM dead d WHERE d.branch = m.branch AND d.lsn = m.lsn AND d.reason = 'poison')
		ORDER BY m.lsn`,
		[]any{untilUS, s.branch, lo, hi, minTrimmedSize}, func(rows *sql.Rows) error {
			var id, lsn int64
			if err := rows.Scan(&id, &lsn, &done); err != nil {
				return scanDamage(ctx, err)
			}
			if done || len(ids) == trimBatch {
				hi = lsn - 1
				return sqlite.SkipRest
			}
			ids = append(ids, id)
			return nil
		})
	if err == nil && len(ids) > 0 {
		err = store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error { return deletePayloads(ctx, tx, s.branch, ids) })
	}
	if err != nil {
		return 0, false, err
	}

	t.searched[s.branch] = hi
	return len(ids), done || hi == s.hi, nil
}

// deletePayloads leaves the running totals of bytes unchanged, so device_message.size still has each record's share.
func deletePayloads(ctx context.Context, tx *sqlite.Tx, branch int64, ids []int64) error {
	for _, id := range ids {
		old, err := readForRekey(ctx, tx, id)
		if errors.Is(err, sql.ErrNoRows) {
			continue // its run was removed meanwhile
		}
		if err != nil {
			return err
		}

		// Assigning the ID makes SQLite delete and insert the row. An update in place never merges pages.
		old.Data = nil
		_, _, err = tx.Exec(ctx, "UPDATE outbox SET id = id, data = x'', checksum = ? WHERE id = ?",
			old.checksumAs(branch, &old.Record), id)
		if err != nil {
			return fmt.Errorf("delete the payload of message %d: %w", id, err)
		}
	}
	return nil
}
