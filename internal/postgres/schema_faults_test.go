//go:build faults

package postgres

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"postrider/fold"
	"postrider/internal/test/pgtest"
	"postrider/internal/test/testkit"
)

func TestFoldsCreateTheSchemaAtOnce(t *testing.T) {
	t.Parallel()
	db := server.CreateDatabase(t)
	db.Exec(t, "ALTER DATABASE "+db.Name+" SET default_transaction_isolation = serializable")
	folds, sinks := make([]*fold.Fold, 4), make([]*running, 4)
	for p := range folds {
		folds[p] = newFold(t, fmt.Sprint("f", p))
		apply(t, folds[p], event(runIn("acme", p), "A", 1))
	}
	for p, f := range folds {
		sinks[p] = start(t, f, Options{URL: db.URL, Partitions: []int{p}})
	}
	for _, s := range sinks {
		s.awaitHealthy().wantMetric("failures_total", 0)
	}
	wantRows(t, db, "SELECT count(*) FROM postrider.events", "4")
}

func TestSchemaIsUpgradedAndANewerOneRefused(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	apply(t, f, event("r", "A", 1))
	old := start(t, f, Options{URL: db.URL, Partitions: []int{0}}).awaitHealthy()
	next := currentSchema
	next.upgrades = append(next.upgrades, "ALTER TABLE postrider.events ADD note text DEFAULT 'upgraded'")
	start(t, newFold(t, "b"), Options{URL: db.URL, Partitions: []int{1}}, func(s *Sink) { s.schema = &next }).awaitHealthy()
	wantRows(t, db, "SELECT version, (SELECT count(note) FROM postrider.events WHERE false) FROM postrider.schema_version", fmt.Sprint(next.version(), "|0"))
	want := fmt.Sprintf("has version %d, and this program knows only version %d", next.version(), currentSchema.version())
	old.awaitDegraded(want)
	if _, err := Verify(t.Context(), f, db.URL); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Verify: got %v, want %s", err, want)
	}
}

// The grants are those in docs/reference/fold.md#postgresql.
func TestLeastPrivileges(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t), newFold(t, "a")
	role := func(name string) (string, string) {
		name += db.Name
		db.Exec(t, "CREATE ROLE "+name+" LOGIN PASSWORD '"+server.Password+"'")
		return name, strings.Replace(db.URL, "//"+pgtest.User, "//"+name, 1)
	}
	db.Exec(t, "REVOKE TEMPORARY ON DATABASE "+db.Name+" FROM PUBLIC")
	owner, ownerURL := role("owner")
	apply(t, f, events("r", "A", 1, 3)...)
	s := start(t, f, Options{URL: ownerURL})
	s.awaitDegraded("permission denied for database")
	db.Exec(t, "CREATE SCHEMA postrider AUTHORIZATION "+owner)
	s.awaitHealthy().stop()

	writer, writerURL := role("writer")
	reader, readerURL := role("reader")
	db.Exec(t, fmt.Sprintf(`GRANT USAGE ON SCHEMA postrider TO %[1]s, %[2]s; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA postrider TO %[1]s;
		GRANT SELECT ON ALL TABLES IN SCHEMA postrider TO %[2]s`, writer, reader))
	apply(t, f, rewind("r", 1))
	start(t, f, Options{URL: writerURL}).awaitHealthy()
	wantHistory(t, db, "r", "A1 B2")
	wantComparison(t, f, &pgtest.Database{URL: readerURL}, Comparison{Same: 2})

	db.Exec(t, "TRUNCATE postrider.events")
	awaitHistory(t, db, "r", "A1 B2")
}

func TestUnusableDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	latin := server.CreateDatabase(t, "ENCODING 'LATIN1' TEMPLATE template0")
	start(t, newFold(t, "a"), Options{URL: latin.URL}).awaitDegraded("the encoding LATIN1")
	wantRows(t, latin, "SELECT nspname FROM pg_namespace WHERE nspname = 'postrider'")

	foreign := server.CreateDatabase(t)
	foreign.Exec(t, "CREATE SCHEMA postrider; CREATE TABLE postrider.events (n int)")
	start(t, newFold(t, "a"), Options{URL: foreign.URL}).awaitDegraded("postrider.events exists, but the schema has no version")
}

func TestSQLASCIIDatabaseKeepsUTF8(t *testing.T) {
	t.Parallel()
	db, f := server.CreateDatabase(t, "ENCODING 'SQL_ASCII' TEMPLATE template0"), newFold(t, "a")
	e := event("r", "A", 1)
	e.Subject, e.Data = "温度", []byte(`"é\u00e9😀"`)
	apply(t, f, e)
	start(t, f, Options{URL: db.URL}).awaitHealthy()
	wantView(t, db, f)
	wantComparison(t, f, db, Comparison{Same: 1})
}

// toVersion1 replaces the schema with that of 0.2.0, and keeps the rows.
func toVersion1(t *testing.T, db *pgtest.Database) {
	t.Helper()
	fixture, err := os.ReadFile("../../testdata/stored/schema/postgres-1.sql")
	must(t, err)
	db.Exec(t, "ALTER SCHEMA postrider RENAME TO later;"+string(fixture)+`
		INSERT INTO postrider.events SELECT * FROM later.events;
		INSERT INTO postrider.partitions SELECT tenant, partition, owner, token, cursor FROM later.partitions;
		DROP SCHEMA later CASCADE`)
}

const shapeSQL = `SELECT table_name, ordinal_position, column_name, udt_name, is_nullable, column_default, collation_name
		FROM information_schema.columns WHERE table_schema = 'postrider' ORDER BY 1, 2;
	SELECT indexdef FROM pg_indexes WHERE schemaname = 'postrider' ORDER BY 1;
	SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace = 'postrider'::regnamespace ORDER BY 1;
	SELECT * FROM postrider.schema_version`

func TestNewSchemaEqualsTheFixtureOfItsVersion(t *testing.T) {
	t.Parallel()
	db, _, s, _ := prepareLoss(t)
	s.stop()
	shape := db.Rows(t, shapeSQL)

	fixture, err := os.ReadFile(fmt.Sprintf("../../testdata/stored/schema/postgres-%d.sql", currentSchema.version()))
	must(t, err)
	db.Exec(t, "DROP SCHEMA postrider CASCADE;"+string(fixture))
	wantRows(t, db, shapeSQL, shape...)
}

func TestUpgradeFromVersion1(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pruned       int64
		before, want string
		degraded     string
	}{
		"plain delete":              {0, "DELETE FROM postrider.events WHERE lsn = 1", "A2 A3", ""},
		"plain delete, all pruned":  {3, "DELETE FROM postrider.events WHERE lsn = 1", "A2 A3", ""},
		"emptied table":             {0, "TRUNCATE postrider.events", "A1 A2 A3", ""},
		"emptied table, all pruned": {3, "TRUNCATE postrider.events", "", "events are missing: 3;"},
		"dropped tables":            {0, "DROP TABLE postrider.partitions, postrider.missing", "A1 A2 A3", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, f, s, _ := prepareLoss(t)
			s.stop()
			if c.pruned > 0 {
				prune(t, f, c.pruned)
			}
			shape := db.Rows(t, shapeSQL)
			toVersion1(t, db)
			backup := db.Dump(t)
			db.Exec(t, c.before)

			s = start(t, f, Options{URL: db.URL}).awaitWritten()
			if got := s.health(); (got == "") != (c.degraded == "") || !strings.Contains(got, c.degraded) {
				t.Errorf("the sink reports %q, want %q", got, c.degraded)
			}
			wantHistory(t, db, "r", c.want)
			wantRows(t, db, shapeSQL, shape...)

			db.Restore(t, backup)
			awaitRows(t, db, "SELECT version FROM postrider.schema_version", "2")
			s.awaitCheck().awaitHealthy()
			db.Exec(t, "TRUNCATE postrider.events")
			testkit.Eventually(t, "the loss is noticed", func() bool {
				return history(db, "r") == "A1 A2 A3" || s.metric("missing_events") == 3
			})
		})
	}
}
