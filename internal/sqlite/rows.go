package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
)

// Querier is a Store or a Tx. Both cache prepared statements, so queries must come from a small fixed set.
type Querier interface {
	Query(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// ContextQuerier is a read or a write transaction: a *Snapshot, a *sql.Tx or a *Tx.
type ContextQuerier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// GetRow scans the first row of a query into dest. It returns sql.ErrNoRows if there is no row.
func GetRow(ctx context.Context, from ContextQuerier, query string, args []any, dest ...any) error {
	rows, err := from.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	if !rows.Next() {
		return cmp.Or(rows.Err(), sql.ErrNoRows)
	}
	return rows.Scan(dest...)
}

// EachRow runs a query and calls scan for each row. Errors are prefixed with operation.
func EachRow(ctx context.Context, from Querier, operation, query string, args []any, scan func(rows *sql.Rows) error) error {
	rows, err := from.Query(ctx, query, args...)
	if err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	defer rows.Close()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return fmt.Errorf("%s: %w", operation, err)
		}
	}
	if err := rows.Err(); err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	return nil
}

// RowIDs returns the results of a query that selects one integer column.
func RowIDs(ctx context.Context, from Querier, operation, query string, args ...any) (ids []int64, err error) {
	err = EachRow(ctx, from, operation, query, args, func(rows *sql.Rows) error {
		ids = append(ids, 0)
		return rows.Scan(&ids[len(ids)-1])
	})
	return ids, err
}

// NullIfZero returns v as a query argument, or NULL if v is 0 or empty.
func NullIfZero[T int64 | string](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}
