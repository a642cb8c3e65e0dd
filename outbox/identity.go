package outbox

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// MarkOutdated stores evidence that the database is an older copy. Only a restore removes it, because the broker may lose
// the state that revealed it.
func (o *Outbox) MarkOutdated(ctx context.Context, evidence string) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET outdated = ? WHERE id = 1 AND outdated = ''", evidence); err != nil {
			return fmt.Errorf("mark the database as outdated: %w", err)
		}
		return nil
	})
}

// Outdated returns the evidence that MarkOutdated has stored, or "" if there is none.
func (o *Outbox) Outdated(ctx context.Context) (evidence string, err error) {
	if err := o.store.Get(ctx, "SELECT outdated FROM meta WHERE id = 1", nil, &evidence); err != nil {
		return "", fmt.Errorf("read whether the database is outdated: %w", err)
	}
	return evidence, nil
}

// RaiseFirstEpoch makes the database count as newer than every database with a lower first epoch.
func (o *Outbox) RaiseFirstEpoch(ctx context.Context, epoch int64) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET first_epoch = ?1 WHERE id = 1 AND first_epoch < ?1", epoch); err != nil {
			return fmt.Errorf("raise the first epoch: %w", err)
		}
		return nil
	})
}

// HasSession reports whether the node may have a persistent session for inputs at the broker, or at any if broker is empty.
func (o *Outbox) HasSession(ctx context.Context, broker string) (has bool, err error) {
	if err := o.store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM subscription WHERE broker >= ?1 AND ?1 IN ('', broker))", []any{broker}, &has); err != nil {
		return false, fmt.Errorf("list subscriptions: %w", err)
	}
	return has, nil
}

// SessionDiscarded deletes all stored filters of the broker. Call it after a clean connection has removed the session.
func (o *Outbox) SessionDiscarded(ctx context.Context, broker string) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if _, _, err := tx.Exec(ctx, "DELETE FROM subscription WHERE broker = ?", broker); err != nil {
			return fmt.Errorf("delete the subscriptions at %s: %w", broker, err)
		}
		return nil
	})
}

// LastFailure returns the cause that Failed has stored, or "" if a session has connected since.
func (o *Outbox) LastFailure(ctx context.Context) (cause string, err error) {
	if err := o.store.Get(ctx, "SELECT COALESCE((SELECT last_error FROM relay_lease WHERE id = 1), '')", nil, &cause); err != nil {
		return "", fmt.Errorf("read lease: %w", err)
	}
	return cause, nil
}
