package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A read-only store cannot upgrade its file: the file may be an archived backup, or an older node may be running on it.
// Instead, each connection defines temporary objects that make the file look upgraded. SQLite resolves a name to a
// temporary object first. A changed table gets a view of the same name that adds the new columns, and a new table gets a
// temporary one. A query that uses INDEXED BY on a changed table must name it main.TABLE.

// openOlder returns a read pool that presents an older file in the schema's current version. It fails with ErrOlder if the
// file is older than Schema.OldestReadable.
func openOlder(ctx context.Context, path, abs string, schema Schema) (*sql.DB, error) {
	plain := openPool(dsn(abs, "ro", "&_busy_timeout=5000&_query_only=on"), 1)
	defer plain.Close()
	c := olderConnector{connector: connector(dsn(abs, "ro", "&_busy_timeout=5000&_dqs=0"))}
	conn, err := plain.Conn(ctx)
	if err != nil {
		return nil, openError(path, err)
	}
	defer conn.Close()
	if err := conn.QueryRowContext(ctx, "PRAGMA user_version").Scan(&c.version); err != nil {
		return nil, openError(path, err)
	}
	if schema.OldestReadable == 0 || c.version < int64(schema.OldestReadable) {
		return nil, fmt.Errorf("%w: %s", ErrOlder, path)
	}
	if c.setup, err = temporaryUpgrade(ctx, conn, schema, int(c.version)); err != nil {
		return nil, openError(path, err)
	}
	db := sql.OpenDB(c)
	db.SetMaxOpenConns(readConnections)
	db.SetMaxIdleConns(readConnections)
	return db, nil
}

// temporaryUpgrade returns the statements that create the temporary objects for the file that conn has open.
func temporaryUpgrade(ctx context.Context, conn *sql.Conn, schema Schema, version int) (string, error) {
	existing, err := readObjects(ctx, conn)
	if err != nil {
		return "", err
	}
	want, err := expectedObjects(ctx, schema.Text)
	if err != nil {
		return "", err
	}

	fill := Fill{}
	for _, f := range schema.upgradesFrom(version) {
		maps.Copy(fill, f)
	}

	var patches []Patch
	for v := version; v < schema.Version; v++ {
		patches = append(patches, schema.Patches[v]...)
	}

	statements := []string{"PRAGMA temp_store = MEMORY"}
	for _, o := range want {
		exists := slices.ContainsFunc(existing, func(e schemaObject) bool { return e.kind == o.kind && e.name == o.name })
		derived := slices.IndexFunc(schema.Derived, func(t DerivedTable) bool { return t.Name == o.name && version < t.Since })
		switch {
		case derived >= 0 && !exists:
			statements = append(statements, "CREATE TEMP VIEW "+o.quoted()+" AS "+schema.Derived[derived].Select)
		case o.kind == "view", o.kind == "table" && !exists:
			// AUTOINCREMENT would create a temporary sqlite_sequence, which hides the real one.
			tokens := slices.DeleteFunc(sqlTokens(o.sql), func(token string) bool { return token == "AUTOINCREMENT" })
			statements = append(statements, "CREATE TEMP "+strings.Join(tokens[1:], " "))
		case o.kind == "table" && !slices.ContainsFunc(existing, o.equal) && !slices.ContainsFunc(existing, o.dropsForeignKeysOf):
			view, err := upgradedView(ctx, conn, o, fill, patches)
			if err != nil {
				return "", err
			}
			statements = append(statements, view)
		}
	}

	for v := version; v < schema.Version; v++ {
		statements = append(statements, schema.Backfills[v])
	}
	return strings.Join(statements, ";\n"), nil
}

// upgradedView returns the statement for a view that shows the rows of a changed table as an upgrade would leave them.
func upgradedView(ctx context.Context, conn *sql.Conn, table schemaObject, fill Fill, patches []Patch) (string, error) {
	oldColumns, err := (&upgrader{conn: conn}).columns(ctx, table.name)
	if err != nil {
		return "", err
	}
	memory := openPool("file::memory:?_dqs=0", 1)
	defer memory.Close()
	if _, err := memory.ExecContext(ctx, table.sql); err != nil {
		return "", err
	}

	var columns []string
	const query = "SELECT name, coalesce(dflt_value, 'NULL') FROM pragma_table_info(?) ORDER BY cid"
	err = EachRow(ctx, memory, "list columns", query, []any{table.name}, func(rows *sql.Rows) error {
		var name, value string
		err := rows.Scan(&name, &value)
		if slices.Contains(oldColumns, name) {
			value = name
		}
		value = cmp.Or(fill[table.name+"."+name], value)
		for _, p := range patches {
			value = p.valueOf(table.name, name, value)
		}
		columns = append(columns, value+" AS "+name)
		return err
	})
	return fmt.Sprintf("CREATE TEMP VIEW %s AS SELECT %s FROM main.%[1]s", table.quoted(), strings.Join(columns, ", ")), err
}

// olderConnector opens read-only connections, and runs setup on each while the file still has the older version.
type olderConnector struct {
	connector
	setup   string
	version int64
}

func (c olderConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.prepare(ctx, conn); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func (c olderConnector) prepare(ctx context.Context, conn driver.Conn) error {
	rows, err := conn.(driver.QueryerContext).QueryContext(ctx, "PRAGMA user_version", nil)
	if err != nil {
		return err
	}
	version := make([]driver.Value, 1)
	if err := errors.Join(rows.Next(version), rows.Close()); err != nil {
		return err
	}
	statements := "PRAGMA query_only = ON"
	if version[0] == c.version {
		statements = c.setup + ";\n" + statements
	}
	_, err = conn.(driver.ExecerContext).ExecContext(ctx, statements, nil)
	return err
}
