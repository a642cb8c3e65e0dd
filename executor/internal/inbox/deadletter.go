package inbox

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// InsertDeadLetter stores an undeliverable input, attached to its run if that exists. The sender need not retry; a
// repeat with the same explicit ID and content changes nothing.
func InsertDeadLetter(ctx context.Context, tx *sqlite.Tx, a Arrival, reason string) error {
	// The ID may belong to another input, so deduplicate the dead letter under a key that no sender can choose.
	deadKey := a
	deadKey.ID += "\x00" + hex.EncodeToString(a.Hash())
	if fresh, err := isNew(ctx, tx, deadKey); err != nil || !fresh {
		return err
	}

	run, _, _, err := findRun(ctx, tx, a.Tenant, a.Run)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	row, err := Insert(ctx, tx, run, a, reason)
	if err != nil {
		return err
	}

	if err := RememberID(ctx, tx, deadKey, row, ""); err != nil {
		return err
	}
	return RememberID(ctx, tx, a, row, "")
}

// MarkDead makes a dead letter of a pending input.
func MarkDead(ctx context.Context, tx *sqlite.Tx, row int64, reason string) error {
	var a Arrival
	err := tx.Get(ctx, `UPDATE inbox SET ended_us = ?, outcome = 'dead', reason = ?
		WHERE id = ?
		RETURNING tenant, run_name, agent, source`,
		[]any{tx.NowUS, reason, row}, &a.Tenant, &a.Run, &a.Agent, &a.Source)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("dead-letter input %d: %w", row, err)
	}

	reportDeadLetter(tx, row, a, reason)
	return nil
}

func reportDeadLetter(tx *sqlite.Tx, row int64, a Arrival, reason string) {
	tx.Warn("input stored as a dead letter", "n", row, "tenant", a.Tenant, "run", a.Run, "agent", a.Agent,
		"source", record.Truncate(a.Source, 256), "reason", reason)
}
