package released

import (
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// Database reads and writes a file of any version directly, as an outside program would.
type Database struct {
	*sql.DB
	t testing.TB
}

// Open opens or creates a database. The caller must close it.
func Open(t testing.TB, path string) Database {
	t.Helper()
	db, err := sql.Open("sqlite", fmt.Sprintf("%s?_pragma=busy_timeout(%d)", path, testkit.Timeout.Milliseconds()))
	must(t, err)
	db.SetMaxOpenConns(1) // ATTACH and PRAGMA apply to one connection
	return Database{db, t}
}

// Column returns the rows of a query with one column.
func (db Database) Column(query string, args ...any) (values []string) {
	db.t.Helper()
	rows, err := db.Query(query, args...)
	must(db.t, err)
	defer rows.Close()
	for rows.Next() {
		var v string
		must(db.t, rows.Scan(&v))
		values = append(values, v)
	}
	must(db.t, rows.Err())
	return values
}

// DumpQuery returns a query that formats a table's rows as INSERT statements. It names the columns that exist now, so it
// gives the same result after an upgrade that adds some.
func (db Database) DumpQuery(table string) string {
	columns := db.Column(`SELECT 'quote("' || name || '")' FROM pragma_table_info(?)`, table)
	return fmt.Sprintf(`SELECT 'INSERT INTO %s VALUES(' || concat_ws(',', %s) || ');' FROM %[1]s`, table, strings.Join(columns, ", "))
}

// Tables returns the names of all tables, in an order in which they can be filled.
func (db Database) Tables() []string {
	return db.Column(`SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name = 'sqlite_sequence', rowid`)
}

// Inserts returns all rows as statements.
func (db Database) Inserts() (statements []string) {
	for _, table := range db.Tables() {
		if table == "sqlite_sequence" {
			statements = append(statements, "DELETE FROM sqlite_sequence;")
		}
		statements = append(statements, db.Column(db.DumpQuery(table))...)
	}
	return statements
}

// Dump returns the statements that create the database again.
func (db Database) Dump() []string {
	const objects = `SELECT sql || ';' FROM sqlite_schema WHERE name NOT LIKE 'sqlite_%' AND (type = 'table') = ? ORDER BY rowid`
	pragmas := func(names ...string) (lines []string) {
		for _, name := range names {
			lines = append(lines, fmt.Sprintf("PRAGMA %s = %s;", name, db.Column("PRAGMA " + name)[0]))
		}
		return lines
	}

	return slices.Concat(
		pragmas("page_size", "auto_vacuum", "journal_mode"),
		[]string{"BEGIN;"},
		db.Column(objects, true),
		db.Inserts(),
		db.Column(objects, false), // after the rows, so that no trigger fires
		pragmas("application_id", "user_version"),
		[]string{"COMMIT;"},
	)
}

// StoppedAt returns a statement that makes a database look as if its machine had been off since a time.
func StoppedAt(t time.Time) string {
	return fmt.Sprintf(`UPDATE meta SET boot = 'earlier', wall_us = %d, clock_us = %[1]d`, t.UnixMicro())
}

// PortableEpoch clears the inode number in the text of an epoch file. Otherwise a node would treat the loaded dump as a
// copy, and fork every run.
func PortableEpoch(text string) string {
	return regexp.MustCompile(`"file":\d+`).ReplaceAllString(text, `"file":0`)
}
