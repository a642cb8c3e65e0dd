package sqlite

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// rowCopier copies rows from the damaged database, which conn has attached as old.
type rowCopier struct {
	conn *sql.Conn
	left *LeftOut
}

// copyTable copies a table. It tolerates the loss of rows that are history, that the repair can replace, or that only
// postrider status needs. Without a row of any other table, the node could act twice or wrongly.
func (c rowCopier) copyTable(ctx context.Context, table schemaObject) error {
	if slices.Contains([]string{"outbox", "checkpoint", "inbox", "call", "ship_log", "audit"}, table.name) {
		return c.copyByID(ctx, table.name)
	}

	// The WHERE clause keeps SQLite from copying the old indexes. If the statement fails, the table stays empty.
	_, err := c.conn.ExecContext(ctx,
		"INSERT INTO main."+table.quoted()+" SELECT * FROM old."+table.quoted()+" NOT INDEXED WHERE true")
	if !isBadRow(err) {
		return err
	}

	c.left.Tables[table.name] = true
	switch table.name {
	case "seen":
		c.left.IDs, err = c.copyByKey(ctx, "seen", "tenant, run_name, input_id",
			"INDEXED BY seen_age ORDER BY at_us",
			"INDEXED BY seen_age ORDER BY at_us DESC",
			"ORDER BY tenant, run_name, input_id",
			"ORDER BY tenant DESC, run_name DESC, input_id DESC")
	case "age", "size_sample":
		_, err = c.copyByKey(ctx, table.name, "seen_us", "ORDER BY seen_us", "ORDER BY seen_us DESC")
	case "device_message", "setup", "postrider_wait", "postrider_place", "rule_count", "writer", "reload", "resend",
		"resend_vain":
		return nil
	}
	return err
}

// isBadRow reports whether a copy failed because a row is unreadable, or has values that its table does not allow.
func isBadRow(err error) bool {
	return IsDamage(err) || IsConstraint(err) || resultCode(err)&0xff == lib.SQLITE_TOOBIG
}

// salvageChunk is the number of IDs that copyByID tries at once.
const salvageChunk = 4096

// copyByID copies the readable rows of an AUTOINCREMENT table. It looks up each ID, because a scan ends at a damaged page, and
// may end early without an error at a damaged ID.
func (c rowCopier) copyByID(ctx context.Context, table string) error {
	var last int64
	err := c.conn.QueryRowContext(ctx, "SELECT COALESCE((SELECT seq FROM old.sqlite_sequence WHERE name = ?), 0)", table).
		Scan(&last)
	if err != nil {
		return err
	}

	copied := int64(-1) // from the previous chunk
	for lo := int64(1); lo <= last; lo += salvageChunk {
		// Skip the IDs that retention has deleted. Millions of them may lead to one damaged page, so they are not
		// tried one by one either.
		if next, err := c.nextID(ctx, table, lo); err == nil && next > lo && next <= last {
			lo = next
		} else if IsDamage(err) && copied == 0 {
			if _, err := c.nextID(ctx, table, lo+salvageChunk-1); IsDamage(err) {
				c.left.Tables[table] = true
				continue
			}
		}

		if copied, err = c.copyIDs(ctx, table, lo, min(lo+salvageChunk-1, last)); err != nil {
			return err
		}
	}
	return nil
}

// nextID returns the first ID from lo on, if its row is found both by a search and by that ID.
func (c rowCopier) nextID(ctx context.Context, table string, lo int64) (next int64, err error) {
	query := fmt.Sprintf("SELECT rowid FROM old.%[1]s WHERE rowid = (SELECT min(rowid) FROM old.%[1]s WHERE rowid >= ?)", table)
	err = c.conn.QueryRowContext(ctx, query, lo).Scan(&next)
	return next, err
}

// copyIDs copies the rows with IDs from lo to hi. If one is bad, it halves the range until only that row is left out.
func (c rowCopier) copyIDs(ctx context.Context, table string, lo, hi int64) (copied int64, err error) {
	result, err := c.conn.ExecContext(ctx, `WITH RECURSIVE ids (n) AS (SELECT ?1 UNION ALL SELECT n + 1 FROM ids WHERE n < ?2)
		INSERT INTO main.`+table+" SELECT t.* FROM ids CROSS JOIN old."+table+" t ON t.rowid = n", lo, hi)
	switch {
	case err == nil:
		return result.RowsAffected()
	case !isBadRow(err):
		return 0, fmt.Errorf("copy table %s: %w", table, err)
	case lo == hi:
		c.left.Tables[table] = true
		return 0, nil
	}

	middle := lo + (hi-lo)/2
	if copied, err = c.copyIDs(ctx, table, lo, middle); err != nil {
		return 0, err
	}
	more, err := c.copyIDs(ctx, table, middle+1, hi)
	return copied + more, err
}

// copyByKey copies the rows whose keys the scans find, and returns the keys of the unreadable ones. A scan ends at a damaged
// page, so the next one is tried until one is complete.
func (c rowCopier) copyByKey(ctx context.Context, table, key string, scans ...string) (lost [][]any, err error) {
	commas := strings.Count(key, ",")
	insert := fmt.Sprintf("INSERT OR IGNORE INTO main.%[1]s SELECT * FROM old.%[1]s WHERE (%s) = (?%s)",
		table, key, strings.Repeat(", ?", commas))
	return c.copyScanned(ctx, insert, "SELECT "+key+" FROM "+table, commas+1, scans)
}

// copyScanned is copyByKey with its statements. query selects the columns of the key, which are the parameters of insert.
func (c rowCopier) copyScanned(ctx context.Context, insert, query string, columns int, scans []string) (lost [][]any, err error) {
	copyRow := func(rows *sql.Rows) error {
		values, dest := make([]any, columns), make([]any, columns)
		for i := range values {
			dest[i] = &values[i]
		}
		if err := rows.Scan(dest...); err != nil {
			return err
		}

		_, err := c.conn.ExecContext(ctx, insert, values...)
		if isBadRow(err) {
			lost = append(lost, values)
			return nil
		}
		return err
	}

	for _, scan := range scans {
		err := EachRow(ctx, c.left.Old, "copy rows", query+" "+scan, nil, copyRow)
		if !IsDamage(err) {
			return lost, err
		}
	}
	return lost, nil
}
