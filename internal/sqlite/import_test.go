package sqlite

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// openSource runs a script on another program's database, and leaves it open.
func openSource(t testing.TB, path, script string) *sql.DB {
	t.Helper()
	db := openPool("file:"+path+"?_dqs=1", 1)
	t.Cleanup(func() { _ = db.Close() })
	if _, err := db.ExecContext(t.Context(), script); err != nil {
		t.Fatal(err)
	}
	return db
}

func newSource(t testing.TB, script string) string {
	t.Helper()
	path := newPath(t)
	if err := openSource(t, path, script).Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

func importInto(t testing.TB, path, file string, last int64, o Options) error {
	_, err := Import{File: file, Migration: last, Node: "n1", Reserve: noReserve}.Run(t.Context(), path, o)
	return err
}

// filesBeside describes the names and contents of all files in the directory of path.
func filesBeside(t *testing.T, path string) (text string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(filepath.Dir(path), entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		text += fmt.Sprintf("%s %x\n", entry.Name(), sha256.Sum256(content))
	}
	return text
}

const everyKindSQL = `
	CREATE TABLE child (id INTEGER PRIMARY KEY, parent REFERENCES "the parent", kind CHECK (kind IN ("a", "b")));
	CREATE TABLE "the parent" (id INTEGER PRIMARY KEY AUTOINCREMENT, n INT, twice INT AS (2 * n),
		thrice INT AS (3 * n) STORED) STRICT;
	CREATE TABLE keyed (a TEXT COLLATE NOCASE, b, PRIMARY KEY (a, b)) WITHOUT ROWID;
	CREATE TABLE plain (at DATETIME, value, flag BOOLEAN);
	CREATE TABLE shadowed (rowid TEXT);
	CREATE TABLE log (text);
	CREATE INDEX partial ON child (parent) WHERE kind = "a";
	CREATE VIEW outer_view AS SELECT * FROM inner_view;
	CREATE VIEW inner_view AS SELECT "constant" AS c;
	CREATE TRIGGER logs AFTER INSERT ON child BEGIN INSERT INTO log VALUES ("fired"); END;
	CREATE VIRTUAL TABLE words USING fts5(text);
	CREATE VIRTUAL TABLE contentless USING fts5(text, content='');
	CREATE VIRTUAL TABLE boxes USING rtree(id, lo, hi);
	INSERT INTO "the parent" (id, n) VALUES (3, 5), (90, 0);
	DELETE FROM "the parent" WHERE id = 90;
	INSERT INTO child VALUES (8, 3, 'a');
	INSERT INTO keyed VALUES ('é', 1);
	INSERT INTO plain (rowid, at, value, flag) VALUES (-4, '2030-01-01T06:00:00.10+01:00', x'', 2), (7, 12, '', NULL),
		(9, '2030-01-01', 0.1 + 0.2, 1), (11, NULL, 'a' || char(0) || 'b', 0), (12, 1, 9223372036854775807, 0),
		(13, 1, x'00ff', 0), (14, 1, 1.0, 0), (15, 1, '007', 0), (16, 1, 9e999, 0);
	INSERT INTO shadowed (oid, rowid) VALUES (5, 'x');
	INSERT INTO words (rowid, text) VALUES (4, 'red lamp');
	INSERT INTO contentless (rowid, text) VALUES (6, 'blue lamp');
	INSERT INTO boxes WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200) SELECT i, i, i + 1 FROM n;
	ALTER TABLE keyed ADD COLUMN added DEFAULT 'later';
	ANALYZE;`

func TestImportCopiesEveryKindOfObject(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"plain":    everyKindSQL,
		"UTF-16":   "PRAGMA encoding = 'UTF-16be'; PRAGMA page_size = 65536;" + everyKindSQL,
		"vacuumed": everyKindSQL + "VACUUM", // moves a virtual table behind its data
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file, path := newSource(t, script), newPath(t)
			if err := importInto(t, path, file, 0, Options{}); err != nil {
				t.Fatal(err)
			}

			s, original := nodeStoreAt(t, path, Options{}), openSource(t, file, "")
			for _, query := range []string{
				"SELECT group_concat(concat_ws(' ', rowid, quote(at), quote(value), instr(value, 'b'), quote(flag))) FROM plain",
				`SELECT concat_ws(' ', id, n, twice, thrice) FROM "the parent"`,
				"SELECT a || b || added FROM keyed",
				"SELECT oid || rowid FROM shadowed",
				"SELECT count(*) FROM log",
				"SELECT c FROM outer_view",
				"SELECT id FROM child INDEXED BY partial WHERE kind = 'a'",
				"SELECT rowid || text FROM words('lamp')",
				"SELECT rowid FROM contentless('lamp')",
				"SELECT group_concat(id ORDER BY id) FROM boxes WHERE lo > 150 AND hi < 160",
				"PRAGMA integrity_check",
			} {
				var want any
				if err := GetRow(t.Context(), original, query, nil, &want); err != nil {
					t.Fatal(query, err)
				}
				wantText(t, AppReader(s), query, fmt.Sprint(want))
			}

			appExec(t, s, `INSERT INTO "the parent" (n) VALUES (1); INSERT INTO child VALUES (9, 91, 'b');
				INSERT INTO words VALUES ('lamp'); INSERT INTO boxes VALUES (999, 1, 2)`)
			wantText(t, s, "SELECT group_concat(text) FROM log", "fired,fired")
			wantText(t, s, "SELECT count(*) FROM words('lamp')", "2")
			wantText(t, s, `SELECT count(*) FROM sqlite_master WHERE name LIKE 'sqlite_stat%' OR sql LIKE '%"a"%'`, "0")
			mustMigrate(t, s, "ALTER TABLE child RENAME TO children")
		})
	}
}

func TestImportLeavesItsSourceUntouched(t *testing.T) {
	t.Parallel()
	const script = "PRAGMA journal_mode = WAL; CREATE TABLE t (a); INSERT INTO t VALUES (CAST(x'ff00fe' AS TEXT))"
	copyOfLive := func(script string, suffixes ...string) string {
		live, copied := newPath(t), newPath(t)
		openSource(t, live, script)
		for _, suffix := range suffixes {
			content, err := os.ReadFile(live + suffix)
			if err != nil {
				t.Fatal(err)
			}
			writeBytes(t, copied+suffix, content)
		}
		return copied
	}

	for name, file := range map[string]string{
		"rollback journal":        newSource(t, script+"; PRAGMA journal_mode = DELETE"),
		"closed":                  newSource(t, script),
		"crashed":                 copyOfLive(script, "", "-wal", "-shm"),
		"without -shm":            copyOfLive(script, "", "-wal"),
		"empty WAL, without -shm": copyOfLive(script+"; PRAGMA wal_checkpoint(TRUNCATE)", "", "-wal"),
	} {
		before, path := filesBeside(t, file), newPath(t)
		if err := importInto(t, path, file, 0, Options{}); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if after := filesBeside(t, file); after != before {
			t.Errorf("%s: the files were\n%sand are\n%s", name, before, after)
		}
		wantText(t, nodeStoreAt(t, path, Options{}), "SELECT typeof(a) || hex(a) FROM t", "textFF00FE")
	}
}

func TestImportReadsOneSnapshot(t *testing.T) {
	t.Parallel()
	const script = "PRAGMA journal_mode = WAL; CREATE TABLE a (n); CREATE TABLE b (n); INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)"
	writesAtStart := func(file string) Options {
		return Options{fault: func(point string) error {
			if point == "made" {
				openSource(t, file, "UPDATE a SET n = 2; UPDATE b SET n = 2; PRAGMA wal_checkpoint(PASSIVE)")
			}
			return nil
		}}
	}

	live, path := newPath(t), newPath(t)
	openSource(t, live, script)
	if err := importInto(t, path, live, 0, writesAtStart(live)); err != nil {
		t.Fatal(err)
	}
	wantText(t, nodeStoreAt(t, path, Options{}), "SELECT a.n || b.n FROM a, b", "11")

	closed := newSource(t, script)
	wantErrorText(t, importInto(t, newPath(t), closed, 0, writesAtStart(closed)), "another program has opened the file")
}

func TestFailedImportChangesNothing(t *testing.T) {
	t.Parallel()
	good := newSource(t, "CREATE TABLE t (a)")
	redefined := func(definition string) string {
		return newSource(t, "CREATE TABLE t (a); PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = '"+definition+"'")
	}
	text, ours := newPath(t), newPath(t)
	writeBytes(t, text, []byte(strings.Repeat("CREATE TABLE t (a);\n", 100)))
	nodeOf(t, ours)

	fresh, existing := newPath(t), newPath(t)
	nodeOf(t, existing)
	writeBytes(t, existing+".node", nil)
	before := filesBeside(t, existing)
	lowDisk := Options{Disk: func(string) (float64, float64, error) { return 500 << 10, 1 << 30, nil }}

	for file, want := range map[string]string{
		newSource(t, "CREATE TABLE t (a); CREATE TABLE Receipt (a)"):                                  "the name Receipt belongs",
		newSource(t, "CREATE TABLE t (a); CREATE INDEX call_step ON t (a)"):                           "the name call_step belongs",
		newSource(t, "CREATE TABLE t (id PRIMARY KEY, up REFERENCES t); INSERT INTO t VALUES (1, 2)"): "table t: a row violates",
		newSource(t, "CREATE VIEW v AS SELECT custom(1)"):                                             "view v: SQL logic error: no such function: custom",
		newSource(t, "CREATE TABLE t (a); DROP TABLE t"):                                              "no tables",
		newSource(t, megabyteSQL):                                                                     "the disk is full",
		redefined("CREATE TABLE t (a COLLATE german)"):                                                "no such collation sequence: german",
		redefined("CREATE TABLE t (a CHECK (custom(a)))"):                                             "no such function: custom",
		text:               "not an SQLite database",
		filepath.Dir(good): "not an SQLite database",
		good + ".missing":  "no such file",
		ours:               "is a Postrider database",
	} {
		wantErrorText(t, importInto(t, fresh, file, 0, lowDisk), want)
		wantErrorText(t, importInto(t, existing, file, 0, lowDisk), want)
		if left, after := filesBeside(t, fresh), filesBeside(t, existing); left != "" || after != before {
			t.Fatalf("%s: the import has left\n%s%s", want, left, after)
		}
	}

	if _, err := (Import{File: good, Reserve: noReserve}).Run(t.Context(), fresh, Options{}); !errors.Is(err, ErrNeedsName) {
		t.Errorf("without a name: %v", err)
	}
	if _, err := (Import{File: good, Node: "n2", Reserve: noReserve}).Run(t.Context(), existing, Options{}); !errors.Is(err, ErrOtherNode) {
		t.Errorf("with another name: %v", err)
	}
	wantErrorText(t, importInto(t, good, good, 0, Options{}), "the node's database itself")
}

func TestImportSkipsTheMigrationsThatTheFileHas(t *testing.T) {
	t.Parallel()
	const create, insert = "CREATE TABLE t (a)", "INSERT INTO t VALUES (1)"
	file, path := newSource(t, create+";"+insert), newPath(t)
	before := nodeOf(t, path)
	if err := importInto(t, path, file, 2, Options{}); err != nil {
		t.Fatal(err)
	}
	if err := importInto(t, path, newSource(t, "CREATE TABLE other (a)"), 2, Options{}); !errors.Is(err, ErrHasTables) {
		t.Errorf("a second import: %v", err)
	}
	if after := nodeOf(t, path); after != before {
		t.Errorf("the node was %+v, and is %+v", before, after)
	}

	s := nodeStoreAt(t, path, Options{})
	wantErrorText(t, migrateTo(t, s, numbered(create)), "the program has no migration 2")
	for range 2 {
		mustMigrate(t, s, create, insert, insert)
		wantText(t, s, "SELECT count(*) FROM t", "2")
	}
	wantErrorText(t, migrateTo(t, s, numbered("CREATE TABLE t (b)", insert, insert)), "1_m.sql has changed")
}

// importUntilKilled is a helper program that dies before the commit of an import.
func importUntilKilled(path string) error {
	im := Import{File: os.Getenv("POSTRIDER_TEST_SOURCE"), Node: "n1", Reserve: noReserve}
	_, err := im.Run(context.Background(), path, Options{fault: func(point string) error {
		if point == "imported" {
			return syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
		return nil
	}})
	return err
}

func TestKilledImportCanBeRepeated(t *testing.T) {
	file := newSource(t, "CREATE TABLE big AS SELECT zeroblob(4 << 20) AS a")
	t.Setenv("POSTRIDER_TEST_SOURCE", file)
	fresh, existing := newPath(t), newPath(t)
	nodeOf(t, existing)

	for _, path := range []string{fresh, existing} {
		wantErrorText(t, command(t, "import", path).Run(), "killed")
		if _, err := os.Stat(path); path == fresh && err == nil {
			t.Error("the killed import has left a database")
		}

		if err := importInto(t, path, file, 0, Options{}); err != nil {
			t.Fatal(err)
		}
		if files := filesBeside(t, path); strings.Contains(files, partialSuffix) {
			t.Errorf("the files are\n%s", files)
		}
		wantText(t, nodeStoreAt(t, path, Options{}), "SELECT count(*) FROM big", "1")
		if epoch, err := readEpoch(path); err != nil || epoch.Fork || epoch.Older != "" {
			t.Errorf("the database is taken for a copy: %+v, %v", epoch, err)
		}
	}
}
