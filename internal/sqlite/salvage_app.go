package sqlite

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// IsOwnName reports whether a table of a node's database is the node's, and not an app's.
func IsOwnName(name string) bool { return isOwn(name) }

func (o schemaObject) isVirtualTable() bool { return strings.HasPrefix(o.sql, "CREATE VIRTUAL TABLE") }

func quoteTable(name string) string { return schemaObject{name: name}.quoted() }

// copyAppTables copies the readable rows of an app's tables, and notes the tables that have lost any.
func (c rowCopier) copyAppTables(ctx context.Context, objects []schemaObject) error {
	shadows, err := Column[string](ctx, c.conn, "list shadow tables",
		"SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'shadow'")
	if err != nil {
		return err
	}

	for _, o := range objects {
		isOrdinary := o.kind == "table" && !o.isVirtualTable() && !slices.Contains(shadows, o.name)
		if !isOrdinary || isOwn(o.name) {
			continue
		}

		isWhole, err := c.copyAppTable(ctx, o.name)
		if err != nil {
			return fmt.Errorf("copy table %s: %w", o.name, err)
		}
		if !isWhole {
			c.left.Tables[o.name] = true
		}
	}

	for _, o := range objects { // last, because a full-text index may be rebuilt from another table
		if !o.isVirtualTable() {
			continue
		}
		if err := c.copyVirtualTable(ctx, o, shadows); err != nil {
			return fmt.Errorf("copy table %s: %w", o.name, err)
		}
	}
	return nil
}

// copyVirtualTable copies the shadow tables in which a virtual table has its data. They must agree with each other. So after
// damage, a full-text index is rebuilt from its content, and a table that has no such content is left empty.
func (c rowCopier) copyVirtualTable(ctx context.Context, table schemaObject, shadows []string) error {
	isDamaged := false
	for _, shadow := range shadows {
		if owner, _, _ := strings.CutLast(shadow, "_"); owner != table.name {
			continue
		}
		isWhole, err := c.copyAppTable(ctx, shadow)
		if err != nil {
			return err
		}
		isDamaged = isDamaged || !isWhole
	}

	source, isFullText := fullTextSource(table)
	isSourceDamaged := false
	for name := range c.left.Tables {
		isSourceDamaged = isSourceDamaged || strings.EqualFold(name, source)
	}
	if !isDamaged && !isSourceDamaged {
		return nil
	}

	if _, err := c.conn.ExecContext(ctx, "DROP TABLE main."+table.quoted()+"; "+table.sql); err != nil {
		return err
	}
	if !isFullText || source == "" {
		c.left.Tables[table.name] = true
		return nil
	}

	if slices.Contains(shadows, source) {
		isWhole, err := c.copyAppTable(ctx, source)
		if err != nil {
			return err
		}
		if !isWhole {
			c.left.Tables[table.name] = true
		}
	}

	config := quoteTable(table.name + "_config")
	_, err := c.conn.ExecContext(ctx, "INSERT OR IGNORE INTO main."+config+" SELECT * FROM old."+config)
	if err != nil && !isBadRow(err) { // the default options also work
		return err
	}
	_, err = c.conn.ExecContext(ctx, fmt.Sprintf("INSERT INTO main.%[1]s (%[1]s) VALUES ('rebuild')", table.quoted()))
	return err
}

// fullTextSource returns the table that has the text of an FTS5 table, or "" if the text is not stored.
func fullTextSource(table schemaObject) (source string, isFullText bool) {
	tokens := sqlTokens(table.sql)
	for i := range len(tokens) - 2 {
		switch pair := strings.ToLower(tokens[i] + " " + tokens[i+1]); {
		case pair == "using fts5":
			isFullText = true
			source = table.name + "_content"
		case pair == "content =" && isFullText:
			source = strings.Trim(tokens[i+2], "'\"`[]")
		}
	}
	return source, isFullText
}

// copyAppTable replaces the rows of an ordinary table with the readable ones, and keeps their rowids.
func (c rowCopier) copyAppTable(ctx context.Context, name string) (isWhole bool, err error) {
	t, err := c.describe(ctx, name)
	if err != nil {
		return false, err
	}
	if _, err := c.conn.ExecContext(ctx, "DELETE FROM main."+quoteTable(name)); err != nil {
		return false, err
	}

	_, err = c.conn.ExecContext(ctx, t.insert("ABORT")+" NOT INDEXED WHERE true")
	switch {
	case !isBadRow(err):
		return true, err
	case t.rowid != "":
		return false, t.copyByRowid(ctx)
	}
	return false, t.copyByPrimaryKey(ctx)
}

// appTable is a table that a rowCopier copies.
type appTable struct {
	rowCopier
	name    string
	columns []string // quoted; with the rowid, and without the generated columns
	rowid   string   // a name of the rowid that no column hides; "": WITHOUT ROWID
}

func (c rowCopier) describe(ctx context.Context, name string) (t appTable, err error) {
	t = appTable{rowCopier: c, name: name}
	t.columns, err = Column[string](ctx, c.conn, "list columns",
		`SELECT format('"%w"', name) FROM pragma_table_xinfo(?, 'main') WHERE hidden = 0`, name)
	if err != nil {
		return t, err
	}

	rowids, err := Column[string](ctx, c.conn, "find the rowid", `SELECT value
		FROM json_each('["rowid", "_rowid_", "oid"]')
		WHERE value NOT IN (SELECT lower(name) FROM pragma_table_xinfo(?1, 'main'))
			AND NOT (SELECT wr FROM pragma_table_list(?1) WHERE schema = 'main')`,
		name)
	if len(rowids) > 0 {
		t.rowid = rowids[0]
		t.columns = append(t.columns, t.rowid)
	}
	return t, err
}

// insert returns the start of a statement that copies rows. Its conflict resolution overrides that of the table.
func (t appTable) insert(onConflict string) string {
	return fmt.Sprintf("INSERT OR %s INTO main.%s (%s) SELECT %[3]s FROM old.%[2]s",
		onConflict, quoteTable(t.name), strings.Join(t.columns, ", "))
}

// copyByRowid scans the table in chunks, and continues behind each damaged page.
func (t appTable) copyByRowid(ctx context.Context) error {
	for from := int64(math.MinInt64); ; {
		ids, err := t.rowids(ctx, from, salvageChunk)
		if err != nil && !IsDamage(err) {
			return err
		}
		if len(ids) == 0 && err == nil {
			return nil
		}

		var last int64
		if len(ids) > 0 {
			last = slices.Max(ids)
			err = t.copyRows(ctx, ids)
		} else {
			last, err = t.lastUnreadable(ctx, from)
		}
		if err != nil {
			return err
		}

		last = max(last, from) // a damaged row can have any ID
		if last == math.MaxInt64 {
			return nil
		}
		from = last + 1
	}
}

// rowids lists the rowids from one on. With an error, it also returns those that it has read before.
func (t appTable) rowids(ctx context.Context, from int64, limit int) (ids []int64, err error) {
	query := fmt.Sprintf("SELECT %[1]s FROM old.%s NOT INDEXED WHERE %[1]s >= ? ORDER BY 1 LIMIT ?", t.rowid, quoteTable(t.name))
	err = EachRow(ctx, t.conn, "list rows", query, []any{from, limit}, func(rows *sql.Rows) error {
		ids = append(ids, 0)
		return rows.Scan(&ids[len(ids)-1])
	})
	return ids, err
}

// lastUnreadable returns the end of the range of rowids that starts at bad and leads to damaged pages. Rowids can be far
// apart, so the steps grow. They grow slowly, in order not to pass over the readable pages before the next damage.
func (t appTable) lastUnreadable(ctx context.Context, bad int64) (int64, error) {
	distance := func(from, to int64) uint64 { return uint64(to) - uint64(from) }
	start, last := bad, int64(math.MaxInt64)
	for bad < last {
		scale := min(distance(start, bad), uint64(max(bad, -bad))) // the first page leads up from the lowest number to about 0
		next := bad + int64(min(scale/8, distance(bad, last)/2)) + 1

		_, err := t.rowids(ctx, next, 1)
		switch {
		case IsDamage(err):
			bad = next
		case err != nil:
			return 0, err
		default:
			last = next - 1
		}
	}
	return bad, nil
}

// copyRows copies rows by their rowids. If one is bad, it halves the list until only that row is left out.
func (t appTable) copyRows(ctx context.Context, ids []int64) error {
	list, _ := json.Marshal(ids) // numbers always marshal
	_, err := t.conn.ExecContext(ctx,
		t.insert("ABORT")+" NOT INDEXED WHERE "+t.rowid+" IN (SELECT value FROM json_each(?))", string(list))
	switch {
	case !isBadRow(err):
		return err
	case len(ids) == 1:
		return nil
	}
	return errors.Join(t.copyRows(ctx, ids[:len(ids)/2]), t.copyRows(ctx, ids[len(ids)/2:]))
}

// copyByPrimaryKey copies the rows of a table WITHOUT ROWID whose keys a scan finds: from either end, or of an index.
func (t appTable) copyByPrimaryKey(ctx context.Context) error {
	// The plus sign keeps the driver from converting a column of type DATETIME.
	var selected, key, forward, backward string
	var count int
	err := t.conn.QueryRowContext(ctx, `SELECT
			count(*), group_concat('+' || term), group_concat(term),
			group_concat(term || iif("desc", ' DESC', '')), group_concat(term || iif("desc", '', ' DESC'))
		FROM (
			SELECT format('"%w" COLLATE "%w"', name, coll) AS term, "desc"
			FROM pragma_index_xinfo(?, 'main')
			WHERE key
			ORDER BY seqno
		)`,
		t.name).Scan(&count, &selected, &key, &forward, &backward)
	if err != nil {
		return err
	}

	indexes, err := Column[string](ctx, t.conn, "list indexes",
		`SELECT format('INDEXED BY "%w"', name) FROM pragma_index_list(?, 'main') WHERE origin <> 'pk' AND NOT partial`, t.name)
	if err != nil {
		return err
	}

	insert := t.insert("IGNORE") + " WHERE (" + key + ") = (?" + strings.Repeat(", ?", count-1) + ")"
	scans := append([]string{"ORDER BY " + forward, "ORDER BY " + backward}, indexes...)
	_, err = t.copyScanned(ctx, insert, "SELECT "+selected+" FROM "+quoteTable(t.name), count, scans)
	return err
}
