//go:build faults

package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"postrider/internal/test/pgtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

func TestPinPostgres(t *testing.T) {
	t.Parallel()
	b, db := v020.loadFixtures(t), pgtest.Start(t).CreateDatabase(t)
	p := b.start("fold --broker " + startBroker(t) + " --postgres " + db.URL)
	b.awaitExported(db)

	var f facts
	for _, query := range []string{
		`SELECT 'column', table_name, to_char(ordinal_position, 'FM00'), column_name, data_type, is_nullable, column_default,
			collation_name FROM information_schema.columns WHERE table_schema = 'postrider'`,
		`SELECT 'index', indexdef FROM pg_indexes WHERE schemaname = 'postrider'`,
		`SELECT 'row', tenant, node, database, run, branch, lsn, step, type, subject, extract(epoch FROM time), correlation, data
			FROM postrider.events WHERE run IN ('rewound', 'poison')`,
	} {
		f = append(f, db.Rows(t, query)...)
	}
	f.addMetrics(p.metrics())
	p.stop()

	db.Exec(t, `DELETE FROM postrider.events WHERE run = 'rewound'`) // gives verify differences to list
	f.addOutput(t, b, "json", "fold verify --postgres", db.URL)
	released.CheckPin(t, "postgres.txt", f)
}

// The upgraded fold continues at the stored cursors, and can retract the rows that the released fold wrote.
func TestUpgradeContinuesInPostgres(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	dir, broker, db := t.TempDir(), startBroker(t), server.CreateDatabase(t)
	old, upgraded := lastRelease(t, dir), current(t, dir)
	command := "fold --broker " + broker + " --postgres " + db.URL
	fold := old.start(command)
	old.start("serve --node n1 --agent a=exec:agent.sh --broker " + broker)
	old.emit("r", "kept", "undone")
	old.awaitFolded()
	old.awaitExported(db)
	fold.stop()

	const firstWriters = `SELECT xmin FROM postrider.events WHERE lsn <= 2 ORDER BY lsn`
	before := db.Rows(t, firstWriters)
	upgraded.start(command)
	old.run("rewind r --to 1")
	old.emit("r", "new")
	upgraded.awaitFolded()
	upgraded.awaitExported(db)

	got := db.Rows(t, `SELECT data FROM postrider.events WHERE type = 'emitted' ORDER BY lsn`)
	if want := []string{`"kept"`, `"new"`}; !slices.Equal(got, want) {
		t.Errorf("after %s, PostgreSQL has %s, want %s", last.Version, got, want)
	}
	if !slices.Equal(db.Rows(t, firstWriters), before) {
		t.Errorf("the rows of %s were written again", last.Version)
	}
	upgraded.expect("fold verify -o json --postgres "+db.URL, `"faults":0`)
}

// Folds of different versions exclude each other only if they use the same advisory locks.
func TestBothVersionsTakeTheSamePostgresLocks(t *testing.T) {
	t.Parallel()
	const schemaLock, partitionLock = 0x50535343, 0x50535054
	const databaseID = "SELECT oid FROM pg_database WHERE datname = current_database()"
	server := pgtest.Start(t, "log_lock_waits=on", "deadlock_timeout=1")

	for version, b := range bothVersions(t) {
		db := server.CreateDatabase(t)
		holder, err := pgx.Connect(t.Context(), db.URL)
		must(t, err)
		_, err = holder.Exec(t.Context(), "SELECT pg_advisory_lock($1, 0), pg_advisory_lock($2, 0)", schemaLock, partitionLock)
		must(t, err)

		fold := b.start("fold --broker " + startBroker(t) + " --postgres " + db.URL)
		awaitBlocked := func(key int) {
			waiting := fmt.Sprintf("on advisory lock [%s,%d,0,2]", db.Rows(t, databaseID)[0], key)
			fold.await(version+" to wait "+waiting, func() bool { return strings.Contains(server.Log(), waiting) })
		}
		awaitBlocked(schemaLock)
		_, err = holder.Exec(t.Context(), "SELECT pg_advisory_unlock($1, 0)", schemaLock)
		must(t, err)
		awaitBlocked(partitionLock)

		_ = holder.Close(t.Context()) // the fold may have ended the session as stalled
		fold.stop()
	}
}

// awaitExported waits until PostgreSQL has exactly the events of the fold's view.
func (b binary) awaitExported(pg *pgtest.Database) {
	b.t.Helper()
	fold := b.open(foldDB)
	defer fold.Close()
	const query = `SELECT branch || '/' || lsn FROM %s ORDER BY branch, lsn`
	testkit.EventuallyEvery(b.t, 50*time.Millisecond, "PostgreSQL to have the fold's events", func() bool {
		rows, err := pg.TryRows(fmt.Sprintf(query, "postrider.events"))
		return err == nil && slices.Equal(rows, fold.Column(fmt.Sprintf(query, "events")))
	})
}
