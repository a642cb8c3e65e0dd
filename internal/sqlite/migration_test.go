package sqlite

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

func nodeStoreAt(t *testing.T, path string, o Options) *Store {
	t.Helper()
	o.Create = true
	s, err := openNode(t, path, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// numbered returns migrations 1, 2 and so on.
func numbered(scripts ...string) (list []Migration) {
	for i, script := range scripts {
		list = append(list, Migration{int64(i + 1), fmt.Sprintf("%d_m.sql", i+1), script})
	}
	return list
}

func migrateTo(t *testing.T, s *Store, list []Migration) error {
	return Migrate(t.Context(), s, list, noReserve, slog.New(slog.DiscardHandler))
}

func mustMigrate(t *testing.T, s *Store, scripts ...string) {
	t.Helper()
	if err := migrateTo(t, s, numbered(scripts...)); err != nil {
		t.Fatal(err)
	}
}

func wantText(t *testing.T, db Querier, query, want string) {
	t.Helper()
	var got any
	if err := GetRow(t.Context(), db, query, nil, &got); err != nil || fmt.Sprint(got) != want {
		t.Errorf("%s: got %v, %v; want %s", query, got, err, want)
	}
}

func wantErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// appExec runs a statement as an app's transaction does.
func appExec(t *testing.T, s *Store, query string) {
	t.Helper()
	turn, err := Begin(t.Context(), s, noReserve)
	if err != nil {
		t.Fatal(err)
	}
	_, err = turn.SQL.ExecContext(t.Context(), query)
	if err := errors.Join(err, turn.Commit(t.Context(), func(context.Context, *Tx) error { return nil })); err != nil {
		t.Errorf("%s: %v", query, err)
	}
}

func TestLaterNamesOfTheNodeHaveItsPrefix(t *testing.T) {
	t.Parallel()
	// Never extend this list: an app may have a table of any other name.
	const reserved = `age agent audit branch branch_backlog branch_held branch_parent branch_ship branch_withheld call
		call_expiry call_ready call_step call_undone call_unfinished checkpoint checkpoint_mark command_dead
		command_expiry command_order command_stream command_withheld damage dead dead_letter dead_requeued
		device_backlog device_held device_message device_queue device_run fold inbox inbox_at
		inbox_cancelled inbox_command inbox_created inbox_dead inbox_ended inbox_over inbox_pending
		inbox_stray meta moved_message moved_position outbox outbox_creator outbox_mark overdue receipt
		receipt_receiver record_state relay_lease reload remains remains_held removed_branch
		removed_branch_ship resend resend_branch resend_vain response retained retained_position revision
		route rule_count run run_removed run_running run_stopped run_unhosted run_wake schedule seen
		seen_age seen_lsn setup ship_log size_sample subscription tombstone tombstone_age unreceipted
		unreceipted_next waiting_command waiting_expiry waiting_ready waiting_released waiting_stream writer`

	objects, err := expectedObjects(t.Context(), nodeSQL)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range objects {
		if !strings.HasPrefix(o.name, ownPrefix) && !slices.Contains(strings.Fields(reserved), o.name) {
			t.Errorf("the name of the %s %s must start with %s", o.kind, o.name, ownPrefix)
		}
		if !ownNames()[o.name] {
			t.Errorf("ownNames lacks %s", o.name)
		}
	}
	if len(objects) != len(ownNames()) {
		t.Errorf("ownNames has more than the schema: %v", slices.Sorted(maps.Keys(ownNames())))
	}
}

func TestFaultyMigrationAppliesNothing(t *testing.T) {
	t.Parallel()
	s := nodeStoreAt(t, newPath(t), Options{})
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject) VALUES (1, '', '')")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	const ours = "belongs to Postrider"
	for script, want := range map[string]string{
		"-- a\nSELECT 'a;\nb';\n\nCREATE TABEL x (a)":                              `2_m.sql: line 5: SQL logic error: near "TABEL"`,
		"CREATE TABLE IF NOT EXISTS receipt (a)":                                   "2_m.sql: line 1: the name receipt " + ours,
		`CREATE TABLE IF NOT EXISTS main."Schedule" (a)`:                           ours,
		"CREATE VIEW IF NOT EXISTS [subscription] AS SELECT 1":                     ours,
		"CREATE UNIQUE INDEX IF NOT EXISTS call_step ON t (a)":                     ours,
		"CREATE TRIGGER IF NOT EXISTS run_removed DELETE ON t BEGIN SELECT 1; END": ours,
		"CREATE TABLE postrider_later (a)":                                         ours,
		"CREATE TABLE json_each (value)":                                           ours,
		"CREATE TEMP TABLE run (a)":                                                ours,
		"ALTER TABLE t RENAME TO postrider_later":                                  ours,
		"ALTER TABLE run ADD COLUMN mine":                                          ours,
		"DROP TABLE IF EXISTS receipt":                                             ours,
		"DROP INDEX call_step":                                                     ours,
		"CREATE INDEX mine ON run (status)":                                        ours,
		"DELETE FROM postrider_migration":                                          ours,
		"CREATE TABLE x (run REFERENCES run)":                                      ours,
		"CREATE VIEW v AS SELECT count(*) FROM run":                                "view v: the name run " + ours,
		"CREATE TRIGGER g AFTER INSERT ON run BEGIN SELECT 1; END":                 ours,
		"CREATE TRIGGER g AFTER UPDATE OF a ON t BEGIN DELETE FROM run; END":       "trigger g: the name run " + ours,
		"CREATE TRIGGER g AFTER DELETE ON t BEGIN SELECT node FROM meta; END":      "trigger g: the name meta " + ours,
		"CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT typo(); END":              "no such function: typo",
		`CREATE VIEW v AS SELECT "text"`:                                           "single-quotes",
		"CREATE TABLE x (a DEFAULT (uuid4()))":                                     "uuid4",
		"DELETE FROM sqlite_sequence":                                              "Postrider's rows of sqlite_sequence",
		"CREATE TABLE x (t REFERENCES t); INSERT INTO x VALUES (7)":                "table x: a row violates its FOREIGN KEY to t",
		"CREATE TABLE x (t REFERENCES t); ALTER TABLE t RENAME TO o; DROP TABLE o": "the table o, which does not exist",
		"CREATE TABLE x (a\u00a0INTEGER)":                                          "invisible character",
		"COMMIT; SELECT typo":                                                      "no such column",
		"INSERT OR ROLLBACK INTO t VALUES (1, 1), (1, 1); CREATE TABLE x (a)":      "UNIQUE",
		"ROLLBACK; CREATE TABLE x (a)":                                             "cannot use ROLLBACK",
		"PRAGMA user_version = 3":                                                  "remove PRAGMA user_version",
		"PRAGMA journal_mode = WAL":                                                "remove PRAGMA journal_mode",
		"ANALYZE":                                                                  "ANALYZE",
		"VACUUM":                                                                   "within a transaction",
	} {
		err := migrateTo(t, s, numbered("CREATE TABLE t (id INTEGER PRIMARY KEY, a)", script))
		if !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(fmt.Sprint(err), "2_m.sql") {
			t.Errorf("%s: got %v, want %q", script, err, want)
		}
		wantText(t, s, "SELECT count(*) FROM sqlite_master WHERE name IN ('t', 'x')", "0")
		wantText(t, s, "SELECT count(*) FROM postrider_migration", "0")
	}
}

func TestMigrationRebuildsATableAsOtherToolsDo(t *testing.T) {
	t.Parallel()
	s := nodeStoreAt(t, newPath(t), Options{})
	const first = `BEGIN TRANSACTION;
		CREATE TABLE parent (id INTEGER PRIMARY KEY AUTOINCREMENT, a);
		CREATE TABLE child (parent REFERENCES Parent ON DELETE CASCADE, note);
		CREATE VIEW parents AS SELECT * FROM parent, json_each('[1]');
		CREATE TRIGGER note AFTER INSERT ON child BEGIN
			UPDATE child SET note = CASE WHEN 1 THEN 'a;b' END;
			SELECT 1;
		END;
		CREATE VIRTUAL TABLE words USING fts5(text);
		CREATE VIRTUAL TABLE boxes USING rtree(id, lo, hi);
		INSERT INTO parent VALUES (1, 'x');;
		INSERT INTO child (parent) VALUES (1);
		END;`
	mustMigrate(t, s, first)
	wantText(t, AppReader(s), "SELECT a FROM parent", "x")
	appExec(t, s, "INSERT INTO parent (a) VALUES ('y')")

	mustMigrate(t, s, first, `PRAGMA foreign_keys=OFF; PRAGMA legacy_alter_table = ON; BEGIN IMMEDIATE;
		CREATE TEMPORARY TABLE kept AS SELECT * FROM parent;
		CREATE TABLE new (id INTEGER PRIMARY KEY AUTOINCREMENT, b TEXT NOT NULL);
		INSERT INTO new SELECT * FROM kept;
		DROP TABLE kept;
		DROP TABLE parent;
		ALTER TABLE new RENAME TO parent;
		UPDATE sqlite_sequence SET seq = 99 WHERE name = 'parent';
		PRAGMA foreign_key_check; COMMIT; PRAGMA foreign_keys=ON;`,
		`ALTER TABLE child ADD COLUMN n INTEGER NOT NULL DEFAULT 1 CHECK (n > 0);
		ALTER TABLE child RENAME COLUMN note TO remark;
		ALTER TABLE words RENAME TO texts`)

	appExec(t, s, "INSERT INTO parent (b) VALUES ('z'); INSERT INTO texts VALUES ('red lamp'); INSERT INTO boxes VALUES (1, 2, 3)")
	wantText(t, AppReader(s), "SELECT group_concat(id || b) FROM parent", "1x,2y,100z")
	wantText(t, AppReader(s), "SELECT remark || n FROM child", "a;b1")
	wantText(t, AppReader(s), "SELECT text || (SELECT id FROM boxes WHERE lo < 3) FROM texts('lamp')", "red lamp1")
}

func TestMigrationsAreComparedWithTheAppliedOnes(t *testing.T) {
	t.Parallel()
	s := nodeStoreAt(t, newPath(t), Options{})
	create, insert := Migration{10, "10_a.sql", "CREATE TABLE t (a)"}, Migration{20, "20_b.sql", "INSERT INTO t VALUES ('x')"}
	later := Migration{30, "30_c.sql", insert.SQL}

	for _, c := range []struct {
		list []Migration
		want string
	}{
		{[]Migration{create, insert}, "<nil>"},
		{[]Migration{create, insert}, "<nil>"},
		{[]Migration{create}, "<nil>"}, // the deployment was rolled back
		{[]Migration{{10, "010_renamed.sql", "-- new\ncreate table t(\n  a /* why */\n);\n"}, insert}, "<nil>"},
		{[]Migration{create, {20, "20_b.sql", "INSERT INTO t VALUES ('X')"}}, "20_b.sql has changed"},
		{[]Migration{create, {20, "20_b.sql", insert.SQL + "; DELETE FROM t"}, later}, "20_b.sql has changed"},
		{[]Migration{create, {15, "15_late.sql", insert.SQL}, insert}, "15_late.sql is new, but the later 20_b.sql"},
		{[]Migration{create, later}, "20_b.sql has been applied, but the program lacks it"},
	} {
		wantErrorText(t, migrateTo(t, s, c.list), c.want)
		wantText(t, s, "SELECT count(*) FROM t", "1")
	}
}

func TestMigrationHashIsStable(t *testing.T) {
	t.Parallel()
	want := sha256.Sum256([]byte("select\x00'A;'\x00,\x00\"B\"\x00<=\x001.5e3\x00,\x00x'ab'\x00;\x00drop\x00table\x00c\x00;\x00"))
	if got := hashStatements(`BEGIN; SELECT 'A;', "B"<=1.5E3, X'AB'; /* c */ DROP TABLE C; COMMIT`); got != fmt.Sprintf("%x", want) {
		t.Errorf("the hash is %s, so every node would refuse its applied migrations", got)
	}
}

const megabyteSQL = "CREATE TABLE big AS SELECT zeroblob(1 << 20) AS a"

func TestMigrationLeavesTheDisksReserve(t *testing.T) {
	t.Parallel()
	s := nodeStoreAt(t, newPath(t), Options{Disk: func(string) (float64, float64, error) { return 10 << 20, 1 << 30, nil }})
	migrate := func(reserve float64, scripts ...string) error {
		return Migrate(t.Context(), s, numbered(scripts...), func(float64) float64 { return reserve }, slog.New(slog.DiscardHandler))
	}

	const small = "CREATE TABLE t (a)"
	if err := migrate(64<<20, small); err != nil {
		t.Errorf("a small migration on a low disk: %v", err)
	}
	if err := migrate(9.5*(1<<20), small, megabyteSQL); !errors.Is(err, ErrFull) {
		t.Errorf("a migration that needs the reserve: %v", err)
	}
	if wal, err := os.Stat(s.path + "-wal"); err != nil || wal.Size() > 0 {
		t.Errorf("the refused migration keeps its WAL: %v", err)
	}
	if err := migrate(8<<20, small, megabyteSQL); err != nil {
		t.Errorf("a migration that fits: %v", err)
	}
}

// onLog calls a function for each line of a log.
type onLog func(line string)

func (f onLog) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

// duringMigration returns a logger that calls f when the migration with that name starts.
func duringMigration(name string, f func()) *slog.Logger {
	return slog.New(slog.NewTextHandler(onLog(func(line string) {
		if strings.Contains(line, name) {
			f()
		}
	}), nil))
}

func TestCancelledMigrationAppliesNothing(t *testing.T) {
	t.Parallel()
	s := nodeStoreAt(t, newPath(t), Options{})
	const endless = "INSERT INTO big WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT i FROM n WHERE i = 0"

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := duringMigration("2_m.sql", func() { time.AfterFunc(10*time.Millisecond, cancel) })
	if err := Migrate(ctx, s, numbered(megabyteSQL, endless), noReserve, log); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	mustMigrate(t, s, megabyteSQL)
}

func TestRelayWritesAfterAMigration(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, relay := nodeStoreAt(t, path, Options{}), nodeStoreAt(t, path, Options{BusyTimeout: time.Millisecond})
	write := func() error {
		return relay.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
			_, _, err := tx.Exec(ctx, "UPDATE meta SET max_backlog = max_backlog + 1")
			return err
		})
	}
	if err := write(); err != nil {
		t.Fatal(err)
	}

	var during error
	log := duringMigration("2_m.sql", func() { during = write() })
	if err := Migrate(t.Context(), s, numbered(megabyteSQL, ""), noReserve, log); err != nil {
		t.Fatal(err)
	}
	if after := write(); !IsOutage(during) || after != nil {
		t.Errorf("during the migration: %v; after it: %v", during, after)
	}
	wantText(t, relay, "SELECT count(*) FROM big", "1")
}

// migrateUntilKilled is a helper program that dies after a migration has written to the WAL.
func migrateUntilKilled(path string) error {
	ctx := context.Background()
	s, err := Open(ctx, path, NodeSchema("n1", path), Options{Create: true})
	if err != nil {
		return err
	}
	list := numbered("CREATE TABLE big AS SELECT zeroblob(8 << 20) AS a", "")
	return Migrate(ctx, s, list, noReserve, duringMigration("2_m.sql", func() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }))
}

func TestKilledMigrationAppliesNothing(t *testing.T) {
	path := newPath(t)
	wantErrorText(t, command(t, "migrate", path).Run(), "killed")
	mustMigrate(t, nodeStoreAt(t, path, Options{}), megabyteSQL)
}
