package outbox

import (
	"context"
	"fmt"
)

// Standing is what a database can say of its place among all its copies, and whom it works for.
type Standing struct {
	Epoch   int64
	ShipSeq int64    // of the last shipment, also of one that retention forgot
	Tenants []string // that have runs, or had, the first 500
}

const (
	nodeStateQuery = "SELECT epoch, COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'ship_log'), 0) FROM meta WHERE id = 1"
	// One look into the indexes of run names for each tenant.
	tenantsQuery = `WITH RECURSIVE t (tenant) AS (SELECT min(tenant) FROM run
		UNION ALL SELECT (SELECT min(tenant) FROM run WHERE tenant > t.tenant) FROM t WHERE t.tenant IS NOT NULL LIMIT 500),
		g (tenant) AS (SELECT min(tenant) FROM tombstone
		UNION ALL SELECT (SELECT min(tenant) FROM tombstone WHERE tenant > g.tenant) FROM g WHERE g.tenant IS NOT NULL LIMIT 500)
		SELECT tenant FROM t WHERE tenant IS NOT NULL UNION ALL SELECT tenant FROM g WHERE tenant IS NOT NULL
			AND NOT EXISTS (SELECT 1 FROM run r WHERE r.tenant = g.tenant) LIMIT 500`
)

// Standing reads it.
func (o *Outbox) Standing(ctx context.Context) (s Standing, err error) {
	if err := o.store.Get(ctx, nodeStateQuery, nil, &s.Epoch, &s.ShipSeq); err != nil {
		return Standing{}, fmt.Errorf("read standing: %w", err)
	}
	rows, err := o.store.Query(ctx, tenantsQuery)
	if err != nil {
		return Standing{}, fmt.Errorf("list tenants: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var t string
		if err := rows.Scan(&t); err != nil {
			return Standing{}, fmt.Errorf("list tenants: %w", err)
		}
		s.Tenants = append(s.Tenants, t)
	}
	return s, rows.Err()
}

// Node is whose outbox it is.
func (o *Outbox) Node() string { return o.node }

// Epoch is the present life of the database.
func (o *Outbox) Epoch(ctx context.Context) (epoch int64, err error) {
	if err := o.store.Get(ctx, "SELECT epoch FROM meta WHERE id = 1", nil, &epoch); err != nil {
		return 0, fmt.Errorf("read epoch: %w", err)
	}
	return epoch, nil
}
