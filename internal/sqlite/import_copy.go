package sqlite

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// fixQuotesSQL turns the double-quoted strings of all definitions into single-quoted ones, which SQLite does whenever a
// column is renamed. The node's connections refuse double-quoted strings, also in a trigger and in a backup's CHECK.
const fixQuotesSQL = `CREATE TABLE postrider_import (a);
	ALTER TABLE postrider_import RENAME COLUMN a TO b;
	DROP TABLE postrider_import`

// copyObjects creates the source's objects with their rows. Triggers come after the rows, so that none fires.
func (j *importJob) copyObjects(ctx context.Context, c *schemaChange) error {
	isTable := func(o appObject) bool { return o.kind == "table" && !o.isVirtual }
	create := func(o appObject) error { return c.execGuarded(ctx, o.sql) }

	for _, phase := range []struct {
		applies func(appObject) bool
		do      func(appObject) error
	}{
		{func(o appObject) bool { return o.isVirtual }, create},
		{isTable, func(o appObject) error { return createOrEmpty(ctx, c, o) }},
		{isTable, func(o appObject) error { return j.copyRows(ctx, c, o) }},
		{func(o appObject) bool { return o.kind == "index" || o.kind == "view" }, create},
		{func(o appObject) bool { return o.kind == "trigger" }, create},
	} {
		for _, o := range j.source.objects {
			if !phase.applies(o) {
				continue
			}
			if err := phase.do(o); err != nil {
				return fmt.Errorf("%s %s: %w", o.kind, o.name, err)
			}
		}
	}

	if err := j.copyCounters(ctx, c); err != nil {
		return err
	}
	if err := c.checkAppSchema(ctx); err != nil {
		return err
	}
	return c.exec(ctx, fixQuotesSQL)
}

// createOrEmpty creates a table. If a virtual table has already created it for its data, it removes the initial rows.
func createOrEmpty(ctx context.Context, c *schemaChange, table appObject) error {
	var exists bool
	const query = "SELECT EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?)"
	if err := GetRow(ctx, c.conn, query, []any{table.name}, &exists); err != nil {
		return err
	}

	if exists {
		return c.execGuarded(ctx, "DELETE FROM "+table.quoted())
	}
	return c.execGuarded(ctx, table.sql)
}

// copyRows passes the rows through Go, because ATTACH refuses a file with another text encoding.
func (j *importJob) copyRows(ctx context.Context, c *schemaChange, table appObject) error {
	columns, err := columnsWithRowID(ctx, c.conn, table.name)
	if err != nil {
		return err
	}

	// OR ABORT overrides a table's ON CONFLICT clause, which could drop a row.
	insert, err := c.conn.PrepareContext(ctx, fmt.Sprintf("INSERT OR ABORT INTO %s (%s) VALUES (?%s)",
		table.quoted(), strings.Join(columns, ", "), strings.Repeat(", ?", len(columns)-1)))
	if err != nil {
		return err
	}
	defer insert.Close()

	values := make([]any, len(columns))
	targets := make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}

	j.done.Tables++
	quick := uncancelled(ctx) // the query watches ctx
	// The unary plus hides a column's declared type, for which the driver would parse the text of a DATETIME.
	query := "SELECT +" + strings.Join(columns, ", +") + " FROM " + table.quoted() + " NOT INDEXED"
	return EachRow(ctx, j.source.conn, "", query, nil, func(rows *sql.Rows) error {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		j.done.Rows++
		_, err := insert.ExecContext(quick, values...)
		return err
	})
}

// columnsWithRowID is writableColumns with the rowid, if the table has one that a statement can name.
func columnsWithRowID(ctx context.Context, db Querier, table string) ([]string, error) {
	columns, err := writableColumns(ctx, db, table)
	if err != nil {
		return nil, err
	}

	// The primary key's index of a WITHOUT ROWID table has the table's name.
	rowID, err := Column[string](ctx, db, "find the rowid", `SELECT value
		FROM json_each('["rowid", "_rowid_", "oid"]')
		WHERE value NOT IN (SELECT lower(name) FROM pragma_table_xinfo(?1))
			AND NOT EXISTS (SELECT 1 FROM pragma_index_info(?1))
		LIMIT 1`, table)
	return slices.Concat(rowID, columns), err
}

// copyCounters copies the AUTOINCREMENT counters, which may be above the highest remaining ID.
func (j *importJob) copyCounters(ctx context.Context, c *schemaChange) error {
	for _, o := range j.source.objects {
		if o.kind != "table" || !o.hasKeyword("AUTOINCREMENT") {
			continue
		}

		var last int64
		const read = "SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = ?"
		if err := GetRow(ctx, j.source.conn, read, []any{o.name}, &last); err != nil {
			return fmt.Errorf("read the counter of %s: %w", o.name, err)
		}
		const write = "DELETE FROM sqlite_sequence WHERE name = ?1; INSERT INTO sqlite_sequence VALUES (?1, ?2)"
		if err := c.exec(ctx, write, o.name, last); err != nil {
			return fmt.Errorf("copy the counter of %s: %w", o.name, err)
		}
	}
	return nil
}
