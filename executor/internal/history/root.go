package history

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// Root is the first branch of a run that is being created. Its numbers are chosen first, so that each row of the run is
// written once.
type Root struct {
	Row, Gen int64

	id    string
	epoch int64
}

// NextRoot returns the root for a new run. Its generation number continues from a removed run of the same name and from all
// expired runs, whose names are unknown. Consumers therefore treat the new run as the later one.
//
// assumedID is empty, or a result of BranchIDAfter that a step has already seen. It may be lower than the IDs of the runs
// that were created during that step, but never than that of an expired one.
func NextRoot(ctx context.Context, tx *sqlite.Tx, tenant, name, assumedID string) (r Root, err error) {
	var last, expired string
	err = tx.Get(ctx, `SELECT
			1 + max(COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'branch'), 0), COALESCE((SELECT max(id) FROM branch), 0)),
			1 + max(expired_gen, COALESCE((SELECT gens FROM tombstone WHERE tenant = ? AND name = ?), 0)),
			epoch, expired_branch, `+LastBranchSQL+`
		FROM meta
		WHERE id = 1`,
		[]any{tenant, name}, &r.Row, &r.Gen, &r.epoch, &expired, &last)
	if err != nil {
		return Root{}, fmt.Errorf("open branch: %w", err)
	}

	r.id = assumedID
	if assumedID <= expired {
		r.id, err = BranchIDAfter(last)
	}
	return r, err
}

// Store stores the branch of a run with its first record, and with step 0, whose state is null.
func (r Root) Store(ctx context.Context, tx *sqlite.Tx, run int64, tenant string, first record.Record) error {
	head, err := outbox.Append(ctx, tx, outbox.Head{Branch: r.Row}, 0, []record.Record{first})
	if err != nil {
		return err
	}

	_, checkpoint, err := tx.Exec(ctx, `INSERT INTO checkpoint (
			branch, step, next, lsn, event_lsn, bytes, started_us, committed_us, codec, state
		)
		VALUES (?, 0, 'wait', ?, ?, ?, ?, ?, 1, ?)`,
		r.Row, head.LSN, head.EventLSN, head.Bytes, tx.NowUS, tx.NowUS, []byte("null"))
	if err != nil {
		return fmt.Errorf("store step 0: %w", err)
	}

	_, _, err = tx.Exec(ctx, `INSERT INTO branch (
			id, ulid, run, tenant, gen, epoch, fork_step, fork_lsn, opened_us, head_step, head_lsn, event_lsn, head_id,
			tail_id, head_bytes, exportable, export_bytes, shipped, shipped_bytes, shipped_us, backlog_id
		)
		VALUES (?1, ?2, ?3, ?4, ?5, ?6, 0, 0, ?7, 0, ?8, ?9, ?10, ?11, ?12, ?8, ?12, 0, 0, ?7, ?11)`,
		r.Row, r.id, run, tenant, r.Gen, r.epoch, tx.NowUS, head.LSN, head.EventLSN, checkpoint, head.TailID, head.Bytes)
	if err != nil {
		return fmt.Errorf("open branch: %w", err)
	}
	return nil
}
