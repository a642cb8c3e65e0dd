package sqlite

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync"

	"modernc.org/sqlite"
)

// ownPrefix begins the name of every object that the node's schema has gained since version 14, and of all future ones.
const ownPrefix = "postrider_"

// ownNames has the names of the tables, indexes, views and triggers of the node's schema.
var ownNames = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	for line := range strings.Lines(nodeSQL) {
		if rest, ok := strings.CutPrefix(line, "CREATE "); ok {
			names[sqlTokens(strings.TrimPrefix(rest, "UNIQUE "))[1]] = true
		}
	}
	return names
})

// isOwn reports whether the name of a table, index, view or trigger is reserved for the node.
func isOwn(name string) bool {
	name = strings.ToLower(name)
	return ownNames()[name] || strings.HasPrefix(name, ownPrefix)
}

// hidesFunction reports whether a table of that name would hide one of SQLite's table-valued functions from the node's queries.
func hidesFunction(name string) bool {
	name = strings.ToLower(name)
	return name == "json_each" || name == "json_tree" || name == "dbstat" || strings.HasPrefix(name, "pragma_")
}

func checkNames(names ...string) error {
	for _, name := range names {
		if isOwn(name) || hidesFunction(name) {
			return fmt.Errorf("the name %s belongs to Postrider; give the app's table, index, view or trigger another one", name)
		}
	}
	return nil
}

// guard is SQLite's authorizer for an app's statements. It prevents mistakes, and is no defence against a hostile app.
type guard struct {
	migrating bool // the statements may change the app's schema

	active  bool
	refusal error
}

// register makes g the authorizer of a connection.
func (g *guard) register(conn *sql.Conn) error {
	return conn.Raw(func(c any) error { return c.(sqlite.AuthorizerRegisterer).RegisterAuthorizer(g.authorize) })
}

// during applies the guard to the statements that f prepares.
func (g *guard) during(f func() error) error {
	g.active = true
	g.refusal = nil
	defer func() { g.active = false }()

	err := f()
	if err != nil && g.refusal != nil { // SQLite says only "not authorized"
		return g.refusal
	}
	return err
}

func (g *guard) authorize(action sqlite.AuthorizerActionCode, first, second, _, _ string) sqlite.AuthorizerReturnCode {
	if !g.active {
		return sqlite.AuthorizerOK
	}
	if err := g.check(action, first, second); err != nil {
		g.refusal = err
		return sqlite.AuthorizerDeny
	}

	// SQLite then empties a table row by row, which can be interrupted. For its schema table, it would skip a DROP.
	if action == sqlite.AuthDelete && !g.migrating && !strings.HasPrefix(first, "sqlite_") {
		return sqlite.AuthorizerIgnore
	}
	return sqlite.AuthorizerOK
}

// check returns the reason to refuse an action. sqlite.org/c3ref/c_alter_table.html describes first and second.
func (g *guard) check(action sqlite.AuthorizerActionCode, first, second string) error {
	if g.migrating {
		return checkMigrationAction(action, first, second)
	}

	switch action {
	case sqlite.AuthSelect, sqlite.AuthRead, sqlite.AuthFunction, sqlite.AuthRecursive:
		return nil

	case sqlite.AuthPragma:
		if first == "data_version" { // FTS5 needs it
			return nil
		}

	case sqlite.AuthInsert, sqlite.AuthUpdate, sqlite.AuthDelete:
		if first == "sqlite_sequence" { // the node would use its IDs again
			return errors.New("an app must not write to sqlite_sequence")
		}
		return checkNames(first)

	case sqlite.AuthCreateTable, sqlite.AuthCreateIndex, sqlite.AuthCreateTrigger, sqlite.AuthCreateView,
		sqlite.AuthCreateVTable, sqlite.AuthAlterTable, sqlite.AuthReindex,
		sqlite.AuthDropTable, sqlite.AuthDropIndex, sqlite.AuthDropTrigger, sqlite.AuthDropView, sqlite.AuthDropVTable:
		return errors.New("only a migration can change the schema")
	}

	return errors.New("the node owns the connection, so an app cannot use BEGIN, COMMIT, ROLLBACK, SAVEPOINT, PRAGMA, " +
		"ATTACH, ANALYZE or temporary objects")
}

// checkMigrationAction is check for a migration, which has a connection of its own.
func checkMigrationAction(action sqlite.AuthorizerActionCode, first, second string) error {
	switch action {
	case sqlite.AuthSelect, sqlite.AuthFunction, sqlite.AuthRecursive:
		return nil

	case sqlite.AuthRead:
		if isOwn(first) { // a view or a trigger would break with the node's next schema
			return checkNames(first)
		}
		return nil

	case sqlite.AuthInsert, sqlite.AuthUpdate, sqlite.AuthDelete:
		return checkNames(first)

	case sqlite.AuthPragma:
		name := strings.ToLower(first)
		isNeededBySQLite := name == "data_version" || name == "quick_check" || name == "page_size" && second == ""
		if isNeededBySQLite || name == "legacy_alter_table" { // FTS5, ALTER TABLE and R*Tree use the first three
			return nil
		}
		return fmt.Errorf("the node owns the database's settings; remove PRAGMA %s", name)

	case sqlite.AuthTransaction, sqlite.AuthSavepoint, sqlite.AuthAttach, sqlite.AuthDetach, sqlite.AuthAnalyze:
		return errors.New("a migration cannot use ROLLBACK, SAVEPOINT, ATTACH or ANALYZE")
	}

	return checkNames(first, second) // the other actions create, alter or drop an object
}

// installGuard waits for the first turn of a connection, because it makes SQLite prepare every statement again.
func (tx *Tx) installGuard() error {
	if tx.appStmts != nil {
		return nil
	}

	if err := tx.guard.register(tx.conn); err != nil {
		return fmt.Errorf("install the authorizer: %w", err)
	}
	tx.appStmts = map[string]driver.Stmt{}
	return nil
}
