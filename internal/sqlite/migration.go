package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
)

// Migration is one change of an app's schema.
type Migration struct {
	Number    int64
	Name, SQL string
}

// Migrate applies the new ones of the migrations in one transaction, without a time limit. Nothing else may be writing.
func Migrate(ctx context.Context, s *Store, migrations []Migration) error {
	applied, err := Column[string](ctx, s, "list migrations", "SELECT name FROM postrider_migration")
	if err != nil {
		return err
	}
	migrations = slices.DeleteFunc(slices.Clone(migrations), func(m Migration) bool { return slices.Contains(applied, m.Name) })
	if len(migrations) == 0 {
		return nil
	}

	// Rebuilding a table drops the old table. With foreign keys on, that would delete the rows that reference it.
	db := openPool(dsn(s.path, "rw", "&_busy_timeout=5000&_synchronous=FULL&_foreign_keys=off&_dqs=0&_txlock=immediate"), 1)
	defer db.Close()
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	g := &guard{migrating: true}
	if err := g.register(conn); err != nil {
		return err
	}
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // it fails after the commit

	for _, m := range migrations {
		_, err := tx.ExecContext(ctx, "INSERT INTO postrider_migration (number, name) VALUES (?, ?)", m.Number, m.Name)
		if IsConstraint(err) {
			err = errors.New("another migration with its number has been applied")
		}
		if err == nil {
			err = g.during(func() error { _, err := tx.ExecContext(ctx, m.SQL); return err })
		}
		if err != nil {
			return fmt.Errorf("migration %s: %w", m.Name, err)
		}
	}

	if err := checkAppTables(ctx, tx); err != nil {
		return fmt.Errorf("after migration %s: %w", migrations[len(migrations)-1].Name, err)
	}
	return tx.Commit()
}

// checkAppTables finds what the authorizer cannot see: the new name of a table, and the target of a foreign key.
func checkAppTables(ctx context.Context, tx *sql.Tx) error {
	tables, err := Column[string](ctx, tx, "list tables", "SELECT name FROM sqlite_master WHERE type = 'table'")
	if err != nil {
		return err
	}

	for _, table := range slices.DeleteFunc(tables, func(name string) bool { return ownNames()[name] }) {
		parents, err := Column[string](ctx, tx, "list foreign keys", `SELECT "table" FROM pragma_foreign_key_list(?)`, table)
		if err := errors.Join(err, checkNames(append(parents, table)...)); err != nil {
			return err
		}

		var violated bool
		err = tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM pragma_foreign_key_check(?))", table).Scan(&violated)
		if violated {
			err = fmt.Errorf("a row of %s violates a FOREIGN KEY constraint", table)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
