package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// scope is the tenants and partitions that the fold consumes. Missing events outside it, which an earlier configuration
// may have left behind, do not affect the fold's health.
type scope struct {
	tenant string // empty for all tenants
	parts  int64  // bit n is set for partition n
}

var fullScope = scope{parts: 1<<record.Partitions - 1}

func newScope(tenant string, parts []int) scope {
	s := scope{tenant: tenant}
	for _, p := range parts {
		s.parts |= 1 << p
	}
	return s
}

func (s scope) partitions() (list []int) {
	for p := range record.Partitions {
		if s.parts&(1<<p) != 0 {
			list = append(list, p)
		}
	}
	return list
}

func (s scope) hasTenant(tenant string) bool { return s.tenant == "" || s.tenant == tenant }

func (s scope) hasRun(tenant, run string) bool {
	return s.hasPartition(partition{tenant, record.Partition(tenant, run)})
}

func (s scope) hasPartition(p partition) bool {
	return s.hasTenant(p.tenant) && s.parts&(1<<p.part) != 0
}

// readScope returns the scope of the subscriber that ran last.
func readScope(ctx context.Context, tx sqlite.ReadTx) (s scope, err error) {
	err = tx.QueryRowContext(ctx, "SELECT tenant, parts FROM scope WHERE id = 1").Scan(&s.tenant, &s.parts)
	if errors.Is(err, sql.ErrNoRows) {
		return fullScope, nil
	}
	return s, err
}

func (f *Fold) storedScope(ctx context.Context) (stored scope, err error) {
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		stored, err = readScope(ctx, tx)
		return err
	})
	return stored, err
}

// storeScope records the scope for other processes, unless it is unchanged.
func (f *Fold) storeScope(ctx context.Context, s scope) error {
	if err := f.replaceScope(ctx, s); err != nil {
		return fmt.Errorf("store tenant and partitions: %w", err)
	}
	return nil
}

func (f *Fold) replaceScope(ctx context.Context, s scope) error {
	stored, err := f.storedScope(ctx)
	if err != nil {
		return err
	}
	if stored == s {
		return nil
	}

	return f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT OR REPLACE INTO scope (id, tenant, parts) VALUES (1, ?, ?)",
			s.tenant, s.parts)
		if err != nil {
			return err
		}

		// The nodes may have shipped in tenants that the fold did not consume.
		if _, _, err := tx.Exec(ctx, "DELETE FROM joined WHERE tenant = ''"); err != nil {
			return err
		}

		_, _, err = tx.Exec(ctx, "DELETE FROM alarm WHERE kind = 'missing' OR ?1 NOT IN ('', tenant)", s.tenant)
		return err
	})
}
