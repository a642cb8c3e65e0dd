package executor

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Renew is what a restore does to the runs, in the transaction that begins the epoch. Since the backup the world may have
// seen records under the LSNs that come next, so every run goes on in a branch of its own. A step that was in hand did not
// commit; that its process is gone is not held against it.
func Renew(ctx context.Context, tx *sqlite.Tx, epoch, was int64) error {
	restored := record.NodeRestored{Epoch: epoch, BackupEpoch: was}
	if err := forkAll(ctx, tx, "restore", record.Record{Kind: record.Event, Type: record.TypeNodeRestored, Data: restored.AppendData(nil), Occurred: tx.NowUS}); err != nil {
		return err
	}
	_, _, err := tx.Exec(ctx, `UPDATE run SET status = 'ready', wake_us = ?, claim = claim + 1, claim_step = NULL, claim_input = NULL, claim_alone = NULL,
		claim_boot = NULL, updated_us = ? WHERE status = 'running'`, tx.SteadyUS, tx.NowUS)
	if err == nil { // what the broker's session was told since the backup, nobody knows here
		_, _, err = tx.Exec(ctx, "UPDATE subscription SET granted = 0")
	}
	if err != nil {
		return fmt.Errorf("renew runs: %w", err)
	}
	return nil
}

// forkCopy is a node's first act on a database that was copied: see sqlite.ForkCopy.
func (e *Executor) forkCopy(ctx context.Context) error {
	return sqlite.ForkCopy(ctx, e.store, func(ctx context.Context, tx *sqlite.Tx) error { return forkAll(ctx, tx, "copy") })
}

// forkAll has every run, ~node too, go on in a new branch, which begins with branch.opened and then has first. It forks at the
// head LSN and not at the last step's: whatever was committed stays and is exported, and the run rests or goes on as it did.
func forkAll(ctx context.Context, tx *sqlite.Tx, reason string, first ...record.Record) error {
	runs, err := liveHeads(ctx, tx)
	if err != nil {
		return err
	}
	for _, r := range runs {
		r.reason = reason
		opened := record.BranchOpened{Parent: r.ulid, ForkStep: r.step, ForkLSN: r.lsn, Reason: reason}
		event := record.Record{Kind: record.Event, Type: record.TypeBranchOpened, Data: opened.AppendData(nil), Occurred: tx.NowUS}
		if _, err := openBranch(ctx, tx, r.branchStart, append([]record.Record{event}, first...)...); err != nil {
			return fmt.Errorf("fork run %d: %w", r.run, err)
		}
	}
	return nil
}

// liveHead is where a run's live branch ends, and the next one may begin.
type liveHead struct {
	branchStart
	ulid string
}

func liveHeads(ctx context.Context, tx *sqlite.Tx) (list []liveHead, err error) {
	rows, err := tx.Query(ctx, `SELECT r.id, r.tenant, b.id, b.ulid, b.head_step, b.head_lsn, b.event_lsn, b.head_id
		FROM run r JOIN branch b ON b.id = r.live ORDER BY r.id`)
	if err != nil {
		return nil, fmt.Errorf("list runs: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var h liveHead
		if err := rows.Scan(&h.run, &h.tenant, &h.parent, &h.ulid, &h.step, &h.lsn, &h.eventLSN, &h.checkpoint); err != nil {
			return nil, fmt.Errorf("list runs: %w", err)
		}
		list = append(list, h)
	}
	return list, rows.Err()
}
