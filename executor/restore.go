package executor

import (
	"context"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Renew is what a restore does to the runs, in the transaction that begins the epoch. Since the backup the world may have
// seen records under the LSNs that come next, so every run goes on in a branch of its own. A step that was in hand did not
// commit; that its process is gone is not held against it.
func Renew(ctx context.Context, tx *sqlite.Tx, epoch, was int64) error {
	restored := record.NodeRestored{Epoch: epoch, BackupEpoch: was}
	if err := history.ForkAll(ctx, tx, "restore", record.Record{Kind: record.Event, Type: record.TypeNodeRestored, Data: restored.AppendData(nil), Occurred: tx.NowUS}); err != nil {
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
	return sqlite.ForkCopy(ctx, e.store, func(ctx context.Context, tx *sqlite.Tx) error { return history.ForkAll(ctx, tx, "copy") })
}
