package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// Migration is one change of an app's schema. A list of them is ordered by Number.
type Migration struct {
	Number    int64
	Name, SQL string
}

// MigrationPlan is the difference between a program's migrations and those of a database.
type MigrationPlan struct {
	Pending []Migration
	Unknown []string // the names of later migrations, which a newer version of the program has applied

	wasImported bool        // the import's mark has yet to be replaced by imported
	imported    []Migration // those that the imported file already had
}

// PlanMigrations compares the migrations with those that a database has. It fails unless one list is the start of the other.
func PlanMigrations(ctx context.Context, db Querier, migrations []Migration) (MigrationPlan, error) {
	type row struct {
		number int64
		name   string
		hash   sql.NullString
	}
	applied, err := All(ctx, db, "list migrations", "SELECT number, name, hash FROM postrider_migration ORDER BY number",
		nil, func(r *row) []any { return []any{&r.number, &r.name, &r.hash} })
	if err != nil {
		return MigrationPlan{}, err
	}

	if len(applied) == 1 && !applied[0].hash.Valid {
		n, err := CountImported(migrations, applied[0].number)
		if err != nil {
			return MigrationPlan{}, fmt.Errorf("%s was imported with --migration %d: %w", applied[0].name, applied[0].number, err)
		}
		return MigrationPlan{Pending: migrations[n:], wasImported: true, imported: migrations[:n]}, nil
	}

	common := min(len(applied), len(migrations))
	for i, m := range migrations[:common] {
		switch stored := applied[i]; {
		case m.Number > stored.number:
			return MigrationPlan{}, fmt.Errorf("migration %s has been applied, but the program lacks it; "+
				"put the file back under its number", stored.name)
		case m.Number < stored.number:
			return MigrationPlan{}, fmt.Errorf("migration %s is new, but the later %s has been applied; "+
				"give it a number above %d", m.Name, stored.name, applied[len(applied)-1].number)
		case hashStatements(m.SQL) != stored.hash.String:
			return MigrationPlan{}, fmt.Errorf("migration %s has changed since it was applied as %s; "+
				"undo the edit, and put the change into a new migration", m.Name, stored.name)
		}
	}

	plan := MigrationPlan{Pending: migrations[common:]}
	for _, stored := range applied[common:] {
		plan.Unknown = append(plan.Unknown, stored.name)
	}
	return plan, nil
}

// CountImported returns how many of the migrations an imported file has, given the number of its last one, or 0 for none.
func CountImported(migrations []Migration, last int64) (int, error) {
	i := slices.IndexFunc(migrations, func(m Migration) bool { return m.Number == last })
	if last == 0 && i >= 0 {
		return 0, fmt.Errorf("0 stands for no migration, but is also the number of %s; renumber that file", migrations[i].Name)
	}
	if last != 0 && i < 0 {
		return 0, fmt.Errorf("the program has no migration %d", last)
	}
	return i + 1, nil
}

// Migrate applies the pending migrations in one transaction, without a time limit. The caller must hold the node's lock.
func Migrate(ctx context.Context, s *Store, migrations []Migration, reserve Reserve, log *slog.Logger) error {
	if len(migrations) == 0 {
		return nil
	}
	plan, err := PlanMigrations(ctx, s.read, migrations)
	if err != nil {
		return err
	}

	if len(plan.Unknown) > 0 { // refusing would leave a gateway without any version that starts
		log.Warn("the database has migrations of a newer version of this program", "component", "store",
			"migrations", plan.Unknown)
	}
	if len(plan.Pending) == 0 && !plan.wasImported {
		return nil
	}

	started := time.Now()
	change := schemaChange{path: s.path, params: "&_dqs=0", disk: s.disk, reserve: reserve}
	err = change.run(ctx, func() error { return change.migrate(ctx, plan, log) })
	if err != nil && plan.wasImported {
		err = fmt.Errorf("%w; check that --migration of the import has named the last one that its file had", err)
	}
	if err != nil {
		return fmt.Errorf("no migration was applied: %w", err)
	}
	log.Info("migrations applied", "component", "store", "count", len(plan.Pending), "took", time.Since(started))
	return nil
}

func (c *schemaChange) migrate(ctx context.Context, plan MigrationPlan, log *slog.Logger) error {
	if err := c.exec(ctx, "DELETE FROM postrider_migration WHERE hash IS NULL"); err != nil {
		return err
	}
	for _, m := range slices.Concat(plan.imported, plan.Pending) {
		const insert = "INSERT INTO postrider_migration (number, name, hash) VALUES (?, ?, ?)"
		if err := c.exec(ctx, insert, m.Number, m.Name, hashStatements(m.SQL)); err != nil {
			return err
		}
	}
	if len(plan.Pending) == 0 {
		return nil
	}

	for _, m := range plan.Pending {
		log.Info("applying a migration", "component", "store", "migration", m.Name)
		if err := c.apply(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
	}

	if err := c.checkAppSchema(ctx); err != nil {
		return fmt.Errorf("after %s: %w", plan.Pending[len(plan.Pending)-1].Name, err)
	}
	return nil
}

// apply executes the statements of one migration.
func (c *schemaChange) apply(ctx context.Context, m Migration) error {
	before, err := c.ownCounters(ctx)
	if err != nil {
		return err
	}

	for s := range splitStatements(m.SQL) {
		if s.isRedundant() {
			continue
		}
		err := s.check()
		if err == nil {
			err = c.execGuarded(ctx, s.text)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", s.line, err)
		}
	}

	after, err := c.ownCounters(ctx)
	if err != nil {
		return err
	}
	if !slices.Equal(before, after) { // the node would use its IDs again
		return errOwnCounters
	}
	return c.exec(ctx, "PRAGMA legacy_alter_table = OFF") // a file must work alike whether or not an earlier one is pending
}

var errOwnCounters = errors.New("it changes Postrider's rows of sqlite_sequence; select the app's rows by their name")

type counter struct{ table, value string }

// ownCounters returns the AUTOINCREMENT counters of the node's tables.
func (c *schemaChange) ownCounters(ctx context.Context) ([]counter, error) {
	all, err := All(ctx, c.conn, "read counters", "SELECT name, quote(seq) FROM sqlite_sequence ORDER BY name",
		nil, func(c *counter) []any { return []any{&c.table, &c.value} })
	return slices.DeleteFunc(all, func(c counter) bool { return !isOwn(c.table) }), err
}
