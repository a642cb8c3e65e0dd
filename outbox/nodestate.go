package outbox

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Standing is the stored part of the node state. Epoch and ShipSeq show which of several copies of a database is the
// newest.
type Standing struct {
	Epoch   int64
	ShipSeq int64    // number of the last shipment, even if retention has deleted its log entry
	Tenants []string // up to 500 tenants that have or had runs

	DB          string // the database ID
	FirstEpoch  int64  // epoch at creation
	BackupEpoch int64  // epoch of the backup that was last restored; 0 if there was none or it is unknown
}

const (
	nodeStateQuery = `SELECT
			epoch,
			first_epoch,
			backup_epoch,
			COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'ship_log'), 0)
		FROM meta
		WHERE id = 1`

	// tenantsQuery needs only one lookup per tenant in the run name indexes of run, tombstone and removed_branch.
	tenantsQuery = `WITH RECURSIVE t (tenant) AS (
			SELECT min(tenant)
			FROM run
			UNION ALL
			SELECT (SELECT min(tenant) FROM run WHERE tenant > t.tenant)
			FROM t
			WHERE t.tenant IS NOT NULL
			LIMIT 500
		),
		g (tenant) AS (
			SELECT min(tenant)
			FROM tombstone
			UNION ALL
			SELECT (SELECT min(tenant) FROM tombstone WHERE tenant > g.tenant)
			FROM g
			WHERE g.tenant IS NOT NULL
			LIMIT 500
		),
		w (tenant) AS (
			SELECT min(tenant)
			FROM removed_branch
			UNION ALL
			SELECT (SELECT min(tenant) FROM removed_branch WHERE tenant > w.tenant)
			FROM w
			WHERE w.tenant IS NOT NULL
			LIMIT 500
		)
		SELECT tenant
		FROM t
		WHERE tenant IS NOT NULL
		UNION ALL
		SELECT tenant
		FROM g
		WHERE tenant IS NOT NULL AND NOT EXISTS (SELECT 1 FROM run r WHERE r.tenant = g.tenant)
		UNION ALL
		SELECT tenant
		FROM w
		WHERE tenant IS NOT NULL
			AND NOT EXISTS (SELECT 1 FROM run r WHERE r.tenant = w.tenant)
			AND NOT EXISTS (SELECT 1 FROM tombstone o WHERE o.tenant = w.tenant)
		LIMIT 500`
)

// Standing reads the node state from the database.
func (o *Outbox) Standing(ctx context.Context) (s Standing, err error) {
	err = o.store.Get(sqlite.Brief(ctx, o.store), nodeStateQuery, nil, &s.Epoch, &s.FirstEpoch, &s.BackupEpoch, &s.ShipSeq)
	if err != nil {
		return Standing{}, fmt.Errorf("read node state: %w", err)
	}
	s.DB, err = o.DB(ctx)
	if err != nil {
		return Standing{}, err
	}

	s.Tenants, err = sqlite.Column[string](sqlite.Brief(ctx, o.store), o.store, "list tenants", tenantsQuery)
	return s, err
}

// Node returns the name of the node that owns the outbox.
func (o *Outbox) Node() string { return o.node }

// DB returns the database ID. It survives backup and restore, and distinguishes databases that use the same node name.
func (o *Outbox) DB(ctx context.Context) (string, error) {
	if id := o.db.Load(); id != nil {
		return *id, nil
	}

	var clientID string
	if err := o.store.Get(ctx, "SELECT client_id FROM meta WHERE id = 1", nil, &clientID); err != nil {
		return "", fmt.Errorf("read database ID: %w", err)
	}

	id := record.DatabaseID(clientID)
	o.db.Store(&id)
	return id, nil
}

// Epoch returns the database's current epoch.
func (o *Outbox) Epoch(ctx context.Context) (epoch int64, err error) {
	if err := o.store.Get(ctx, "SELECT epoch FROM meta WHERE id = 1", nil, &epoch); err != nil {
		return 0, fmt.Errorf("read epoch: %w", err)
	}
	return epoch, nil
}

// MarkOutdated stores evidence that the database is an older copy. Only a restore removes it, because the broker may
// lose the state that revealed it.
func (o *Outbox) MarkOutdated(ctx context.Context, evidence string) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE meta SET outdated = ? WHERE id = 1 AND outdated = ''", evidence)
		if err != nil {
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
		_, _, err := tx.Exec(ctx, "UPDATE meta SET first_epoch = ?1 WHERE id = 1 AND first_epoch < ?1", epoch)
		if err != nil {
			return fmt.Errorf("raise the first epoch: %w", err)
		}
		return nil
	})
}

// NameRegained takes the place of a cause in SetDisplaced once the database has its name back, until it has discarded
// the other database's inputs at the device broker.
const NameRegained = "regained"

// SetDisplaced stores why another database or copy has the node's name, or "" if none has. It writes only a change.
func (o *Outbox) SetDisplaced(ctx context.Context, cause string) error {
	stored, err := o.Displaced(ctx)
	if err != nil {
		return err
	}
	if stored == cause {
		return nil
	}

	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET displaced = ? WHERE id = 1", cause); err != nil {
			return fmt.Errorf("store whether the database has the node's name: %w", err)
		}
		return nil
	})
}

// Displaced returns the cause that SetDisplaced has stored since the last restore.
func (o *Outbox) Displaced(ctx context.Context) (cause string, err error) {
	if err := o.store.Get(ctx, "SELECT displaced FROM meta WHERE id = 1", nil, &cause); err != nil {
		return "", fmt.Errorf("read whether the database has the node's name: %w", err)
	}
	return cause, nil
}
