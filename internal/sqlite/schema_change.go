package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// schemaChange is a transaction that changes an app's schema: its migrations, or an import. It has a connection of its own.
type schemaChange struct {
	path    string
	params  string // more parameters of the connection
	disk    func(dir string) (left, size float64, err error)
	reserve Reserve

	conn  *sql.Conn // set during run
	guard guard
}

// run commits what change has done, unless it fails or the result needs the disk's reserve.
func (c *schemaChange) run(ctx context.Context, change func() error) error {
	// Rebuilding a table drops the old table. With foreign keys on, that would delete the rows that reference it.
	db := openPool(dsn(c.path, "rw", "&_busy_timeout=5000&_synchronous=FULL&_foreign_keys=off"+c.params), 1)
	defer db.Close()
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	c.conn = conn
	c.guard.migrating = true
	if err := c.guard.register(conn); err != nil {
		return err
	}

	err = c.transact(ctx, change)
	if err != nil {
		abandon(ctx, conn)
	}
	// The WAL has all changed pages, also after a rollback. If a reader keeps it, the node's writer truncates it later.
	_ = c.exec(context.WithoutCancel(ctx), "PRAGMA busy_timeout = 50; PRAGMA wal_checkpoint(TRUNCATE)")

	switch {
	case resultCode(err)&0xff == lib.SQLITE_BUSY:
		return fmt.Errorf("%w: %w", ErrBusy, err)
	case IsDiskFull(err) && !errors.Is(err, ErrFull):
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

func (c *schemaChange) transact(ctx context.Context, change func() error) error {
	if err := c.exec(ctx, "BEGIN IMMEDIATE"); err != nil {
		return err
	}
	before, err := c.measure(ctx)
	if err != nil {
		return err
	}

	if err := change(); err != nil {
		return err
	}
	if err := c.checkRoom(ctx, before); err != nil {
		return err
	}
	return c.exec(context.WithoutCancel(ctx), "COMMIT") // the driver can report a cancellation after a commit
}

func (c *schemaChange) exec(ctx context.Context, query string, args ...any) error {
	_, err := c.conn.ExecContext(ctx, query, args...)
	return err
}

// execGuarded executes an app's statement.
func (c *schemaChange) execGuarded(ctx context.Context, query string) error {
	return c.guard.during(func() error { return c.exec(ctx, query) })
}

// fileBytes is the size of a database, and the part of it that is in free pages.
type fileBytes struct{ total, unused float64 }

func (c *schemaChange) measure(ctx context.Context) (b fileBytes, err error) {
	const query = `SELECT page_size * page_count, page_size * freelist_count
		FROM pragma_page_size, pragma_page_count, pragma_freelist_count`
	err = GetRow(ctx, c.conn, query, nil, &b.total, &b.unused)
	return b, err
}

// smallChange is the growth that may come out of the reserve, so that a new column or table does not keep a node on a low
// disk from starting.
const smallChange = 128 << 10

// checkRoom returns ErrFull unless the checkpoint after the commit fits on the disk, and leaves the reserve.
func (c *schemaChange) checkRoom(ctx context.Context, before fileBytes) error {
	after, err := c.measure(ctx)
	if err != nil {
		return err
	}
	free, size, err := c.disk(filepath.Dir(c.path))
	if err != nil {
		return fmt.Errorf("check free disk space: %w", err)
	}

	growth := after.total - before.total
	missing := growth - free
	if growth-(after.unused-before.unused) > smallChange {
		missing += max(0, c.reserve(size)-after.unused) // free pages count as free
	}
	if missing > 0 {
		return fmt.Errorf("%w: %.1f MiB more are needed, because %.1f MiB must stay free", ErrFull,
			missing/(1<<20), c.reserve(size)/(1<<20))
	}
	return nil
}

// appObject is an app's table, index, view or trigger.
type appObject struct {
	schemaObject
	table     string // of an index or a trigger
	isVirtual bool
}

// listObjects returns the objects of a database in the order of their creation, except SQLite's own.
func listObjects(ctx context.Context, db Querier) ([]appObject, error) {
	return All(ctx, db, "read the schema", `SELECT type, name, sql, tbl_name, type = 'table' AND rootpage = 0
		FROM main.sqlite_master
		WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite\_%' ESCAPE '\'
		ORDER BY rowid`,
		nil, func(o *appObject) []any { return []any{&o.kind, &o.name, &o.sql, &o.table, &o.isVirtual} })
}

// appObjects returns the objects that the node's schema does not define.
func (c *schemaChange) appObjects(ctx context.Context) ([]appObject, error) {
	all, err := listObjects(ctx, c.conn)
	return slices.DeleteFunc(all, func(o appObject) bool { return ownNames()[o.name] }), err
}

// checkAppSchema finds what SQLite and the authorizer do not check when an object is created or renamed.
func (c *schemaChange) checkAppSchema(ctx context.Context) error {
	objects, err := c.appObjects(ctx)
	if err != nil {
		return err
	}

	// Triggers come before tables, because the statement that checks a table compiles some of its triggers too.
	for _, kind := range []string{"view", "trigger", "table"} {
		for _, o := range objects {
			if o.kind != kind {
				continue
			}
			if err := c.checkObject(ctx, o); err != nil {
				return fmt.Errorf("%s %s: %w", o.kind, o.name, err)
			}
		}
	}
	return nil
}

// checkObject compiles a statement that uses the object. That finds missing tables and functions, and the node's tables.
func (c *schemaChange) checkObject(ctx context.Context, o appObject) error {
	if err := checkNames(o.name); err != nil {
		return err
	}

	switch {
	case o.kind == "view" || o.isVirtual:
		return c.execGuarded(ctx, "EXPLAIN SELECT * FROM main."+o.quoted())
	case o.kind == "trigger":
		return c.checkTrigger(ctx, o)
	}

	if err := c.execGuarded(ctx, "EXPLAIN INSERT INTO main."+o.quoted()+" DEFAULT VALUES"); err != nil {
		return err
	}
	return c.checkForeignKeys(ctx, o.name)
}

func (c *schemaChange) checkTrigger(ctx context.Context, o appObject) error {
	table := "main." + schemaObject{name: o.table}.quoted()
	for _, token := range sqlTokens(o.sql) { // the first of these keywords is the trigger's event
		switch strings.ToUpper(token) {
		case "INSERT":
			return c.execGuarded(ctx, "EXPLAIN INSERT INTO "+table+" DEFAULT VALUES")
		case "DELETE":
			return c.execGuarded(ctx, "EXPLAIN DELETE FROM "+table)
		case "UPDATE":
			columns, err := writableColumns(ctx, c.conn, o.table)
			if err != nil {
				return err
			}
			return c.execGuarded(ctx, "EXPLAIN UPDATE "+table+" SET "+strings.Join(columns, " = NULL, ")+" = NULL")
		}
	}
	return nil
}

// writableColumns returns the quoted names of the columns that are not generated.
func writableColumns(ctx context.Context, db Querier, table string) ([]string, error) {
	return Column[string](ctx, db, "list columns",
		`SELECT printf('"%w"', name) FROM pragma_table_xinfo(?, 'main') WHERE hidden = 0 ORDER BY cid`, table)
}

func (c *schemaChange) checkForeignKeys(ctx context.Context, table string) error {
	parents, err := ByName[bool](ctx, c.conn, "list foreign keys", `SELECT k."table",
			EXISTS (SELECT 1 FROM main.sqlite_master m WHERE m.type = 'table' AND m.name = k."table" COLLATE NOCASE)
		FROM pragma_foreign_key_list(?, 'main') k`, table)
	if err != nil {
		return err
	}
	for parent, exists := range parents {
		if err := checkNames(parent); err != nil {
			return err
		}
		if !exists { // every INSERT would fail
			return fmt.Errorf("a FOREIGN KEY references the table %s, which does not exist", parent)
		}
	}

	violated, err := Column[string](ctx, c.conn, "", "SELECT parent FROM pragma_foreign_key_check(?, 'main') LIMIT 1", table)
	if len(violated) > 0 {
		return fmt.Errorf("a row violates its FOREIGN KEY to %s; PRAGMA foreign_key_check lists such rows", violated[0])
	}
	return err
}
