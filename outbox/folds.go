package outbox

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

// ErrUnknownFold means that the node knows no fold of the given name.
var ErrUnknownFold = errors.New("the node knows no such fold")

// Folds returns the status of each known fold as stored, sorted by name. It writes nothing.
func (o *Outbox) Folds(ctx context.Context) ([]FoldStatus, error) {
	return NewFoldTracker(o, slog.New(slog.DiscardHandler)).evaluate(ctx)
}

// ConfirmedCursors returns, for each partition of a tenant, the position up to which a fold has confirmed the node's
// shipments, as stored. It is the start of the current epoch if the fold is unknown or has confirmed nothing.
func (o *Outbox) ConfirmedCursors(
	ctx context.Context, fold, tenant string,
) (cursors [record.Partitions]control.Cursor, err error) {
	db, err := o.DB(ctx)
	if err != nil {
		return cursors, err
	}

	var epoch int64
	var stored string
	err = o.store.Get(ctx, `SELECT
			epoch,
			coalesce(
				(SELECT s.value FROM fold f, json_each(f.positions, '$.seqs') s WHERE f.name = ? AND s.key = ?),
				'[]'
			)
		FROM meta
		WHERE id = 1`,
		[]any{fold, tenant}, &epoch, &stored)
	if err != nil {
		return cursors, fmt.Errorf("read the confirmations of fold %s: %w", fold, err)
	}

	var seqs [record.Partitions]int64
	if err := json.Unmarshal([]byte(stored), &seqs); err != nil {
		return cursors, fmt.Errorf("read the confirmations of fold %s: %w", fold, err)
	}

	for part, seq := range seqs {
		cursors[part] = control.Cursor{Node: o.node, DB: db, Epoch: epoch, Seq: seq}
	}

	return cursors, nil
}

// ForgetFold removes a known fold. It becomes known again if it sends another sync request.
func (o *Outbox) ForgetFold(ctx context.Context, name string) error {
	_, err := idempotency.Write(ctx, o.store, func(ctx context.Context, tx *sqlite.Tx) (string, error) {
		n, _, err := tx.Exec(ctx, "DELETE FROM fold WHERE name = ?", name)
		if err == nil && n == 0 {
			return "", ErrUnknownFold
		}
		return name, err
	})
	if err != nil {
		return fmt.Errorf("forget fold %s: %w", name, err)
	}
	return nil
}
