package folds

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// ErrUnknown means that the node knows no fold of the given name.
var ErrUnknown = errors.New("the node knows no such fold")

// Read returns the status of each known fold as stored, sorted by name. It writes nothing.
func Read(ctx context.Context, store *sqlite.Store) ([]Status, error) {
	return NewTracker(store, "", slog.New(slog.DiscardHandler)).evaluate(ctx)
}

// Cursors returns the stored confirmations of a fold for the partitions of a tenant.
func Cursors(
	ctx context.Context, store *sqlite.Store, node, fold, tenant string,
) (cursors [record.Partitions]control.Cursor, err error) {
	var epoch int64
	var clientID, stored string
	err = store.Get(ctx, `SELECT
			client_id,
			epoch,
			coalesce(
				(SELECT s.value FROM fold f, json_each(f.positions, '$.seqs') s WHERE f.name = ? AND s.key = ?),
				'[]'
			)
		FROM meta
		WHERE id = 1`,
		[]any{fold, tenant}, &clientID, &epoch, &stored)
	if err != nil {
		return cursors, fmt.Errorf("read the confirmations of fold %s: %w", fold, err)
	}

	var seqs [record.Partitions]int64
	if err := json.Unmarshal([]byte(stored), &seqs); err != nil {
		return cursors, fmt.Errorf("read the confirmations of fold %s: %w", fold, err)
	}

	db := record.DatabaseID(clientID)
	for part, seq := range seqs {
		cursors[part] = control.Cursor{Node: node, DB: db, Epoch: epoch, Seq: seq}
	}

	return cursors, nil
}

// Forget removes a known fold.
func Forget(ctx context.Context, store *sqlite.Store, name string) error {
	_, err := idempotency.Write(ctx, store, func(ctx context.Context, tx *sqlite.Tx) (string, error) {
		n, _, err := tx.Exec(ctx, "DELETE FROM fold WHERE name = ?", name)
		if err == nil && n == 0 {
			return "", ErrUnknown
		}
		return name, err
	})
	if err != nil {
		return fmt.Errorf("forget fold %s: %w", name, err)
	}
	return nil
}
