package sqlite

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// appTables has one object of each kind, some of them with names that an upgrade or a salvage could want.
const appTables = `
	CREATE TABLE "my orders" (id TEXT PRIMARY KEY, rowid TEXT, n INTEGER CHECK (n > 0), twice AS (2 * n) STORED, half AS (n / 2));
	CREATE TABLE old_meta (x);
	CREATE TABLE counter (id INTEGER PRIMARY KEY AUTOINCREMENT, parent REFERENCES counter);
	CREATE TABLE price (at DATETIME, item TEXT, note, PRIMARY KEY (at DESC, item COLLATE NOCASE)) WITHOUT ROWID;
	CREATE TABLE note (text);
	CREATE VIRTUAL TABLE words USING fts5(text);
	CREATE VIRTUAL TABLE note_words USING fts5(text, content = 'note');
	CREATE VIRTUAL TABLE area USING rtree(id, lo, hi);
	CREATE INDEX orders_n ON "my orders" (n);
	CREATE INDEX price_item ON price (item);
	CREATE VIEW paid AS SELECT o.id FROM "my orders" o, meta;
	CREATE TRIGGER pay INSTEAD OF INSERT ON paid BEGIN SELECT 1; END;

	WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300)
	INSERT INTO "my orders" (_rowid_, id, rowid, n) SELECT (i - 20) * 1000000007, 'o' || i, hex(zeroblob(100)), i FROM n;
	INSERT INTO price SELECT date('2026-01-01', n || ' days'), id, rowid FROM "my orders";
	INSERT INTO note (rowid, text) SELECT 3 * n, id || ' lamp ' || rowid FROM "my orders";
	INSERT INTO words (rowid, text) SELECT rowid, text || ' w' || hex(randomblob(50)) FROM note;
	INSERT INTO note_words (note_words) VALUES ('rebuild');
	INSERT INTO area VALUES (5, 1, 2);
	INSERT INTO counter VALUES (7, NULL), (90, NULL);
	DELETE FROM counter WHERE id = 90;
	CREATE TRIGGER noted AFTER INSERT ON "my orders" BEGIN INSERT INTO old_meta VALUES (1); END;`

// readApp returns the first column of a query's rows.
func readApp(t *testing.T, path, query string) []string {
	t.Helper()
	db := openPool(dsn(path, "ro", ""), 1)
	defer db.Close()
	rows, err := Column[string](t.Context(), db, "read", query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return rows
}

// appQueries selects the rows of each of appTables.
var appQueries = map[string]string{
	"my orders":  `SELECT json_array(_rowid_, id, rowid, n, twice, half) FROM "my orders" NOT INDEXED`,
	"price":      "SELECT json_array(at, item, note) FROM price",
	"note":       "SELECT json_array(rowid, text) FROM note",
	"words":      "SELECT json_array(rowid, text) FROM words('lamp')",
	"note_words": "SELECT json_array(rowid, text) FROM note_words('lamp')",
	"area":       "SELECT id FROM area WHERE lo > 0",
	"counter":    "SELECT id FROM counter UNION ALL SELECT seq FROM sqlite_sequence WHERE name = 'counter'",
	"old_meta":   "SELECT count(*) FROM old_meta",
	"schema": `SELECT sql FROM sqlite_master
		WHERE name IN ('orders_n', 'price_item', 'paid', 'pay', 'noted', 'words', 'old_meta') ORDER BY name`,
}

func dumpApp(t *testing.T, path string) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	for name, query := range appQueries {
		all[name] = readApp(t, path, query)
	}
	return all
}

func wantApp(t *testing.T, what, path string, want map[string][]string) {
	t.Helper()
	for name, rows := range dumpApp(t, path) {
		if !slices.Equal(rows, want[name]) {
			t.Errorf("after %s, %s has %d rows, which differ from the %d expected", what, name, len(rows), len(want[name]))
		}
	}
}

func salvageApp(t *testing.T, path string) (salvaged, damaged string) {
	t.Helper()
	salvaged = newPath(t)
	_, err := Salvage(t.Context(), path, salvaged, func(_ context.Context, _ *Tx, left *LeftOut) error {
		damaged = strings.Join(slices.Sorted(maps.Keys(left.Tables)), ", ")
		return nil
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return salvaged, damaged
}

func TestAppTablesSurviveBackupRestoreUpgradeAndSalvage(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	oldFile(t, path, "node", 3, true) // its upgrade rebuilds tables
	withSQL("PRAGMA foreign_keys = OFF", appTables, "INSERT INTO counter VALUES (8, 404)")(t, path)
	want := dumpApp(t, path)

	saved := newPath(t)
	if _, err := Backup(t.Context(), path, saved, nil); err != nil {
		t.Fatal(err)
	}
	wantApp(t, "a backup", saved, want)

	closeNode(t, mustOpenNode(t, path))
	wantApp(t, "an upgrade", path, want)

	if _, err := runRestore(t, saved, path, RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	wantApp(t, "a restore", path, want)

	salvaged, damaged := salvageApp(t, path)
	wantApp(t, "a salvage", salvaged, want)
	if damaged != "" {
		t.Errorf("the salvage reports damage in %s", damaged)
	}

	s := mustOpenNode(t, path)
	defer closeNode(t, s)
	x, err := s.Examine(t.Context(), t.Context(), NodeSchema("", path))
	if err != nil || x.Damage != "" || len(x.Differs) > 0 {
		t.Errorf("the examination gives %+v, %v", x, err)
	}
	if size, err := DescribeAppSize(t.Context(), s); !strings.Contains(size, "the app's tables take") {
		t.Errorf("the size is described as %q, %v", size, err)
	}
}

// zeroLeaves zeroes leaf pages by their positions in a tree, and returns the number of their rows.
func zeroLeaves(t *testing.T, path, tree string, positions ...int) (lost int) {
	t.Helper()
	leaves := readApp(t, path, `SELECT format('%d %d %d', pgoffset, pgsize, ncell)
		FROM dbstat WHERE name = '`+tree+`' AND pagetype = 'leaf' ORDER BY path`)
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	for _, i := range positions {
		var offset, size, cells int
		if _, err := fmt.Sscan(leaves[(i+len(leaves))%len(leaves)], &offset, &size, &cells); err != nil {
			t.Fatal(err)
		}
		clear(file[offset : offset+size])
		lost += cells
	}
	writeBytes(t, path, file)
	return lost
}

func TestSalvageKeepsTheReadableRowsOfAnAppAndNamesItsLosses(t *testing.T) {
	t.Parallel()
	original := newPath(t)
	closeNode(t, mustOpenNode(t, original))
	withSQL(appTables)(t, original)
	before := dumpApp(t, original)

	for _, c := range []struct {
		tree   string
		leaves []int
		losers []string // the tables that lose as many rows as the leaves have
		report string
	}{
		{"my orders", []int{0, 2, 4, 5, -1}, []string{"my orders"}, "my orders"},
		{"price", []int{1, 4}, []string{"price"}, "price"},
		{"note", []int{0, 2, -1}, []string{"note", "note_words"}, "note"},
		{"words_content", []int{2}, []string{"words"}, "words"},
		{"words_data", []int{0}, nil, ""},
		{"orders_n", []int{0}, nil, ""},
	} {
		path := newPath(t)
		writeBytes(t, path, readBytes(t, original))
		lost := zeroLeaves(t, path, c.tree, c.leaves...)
		if c.tree == "price" { // a search for the row that follows a leaf passes through that leaf
			lost += len(c.leaves)
		}

		salvaged, damaged := salvageApp(t, path)
		if damaged != c.report {
			t.Errorf("%s: the salvage reports damage in %q, want %q", c.tree, damaged, c.report)
		}
		for name, rows := range dumpApp(t, salvaged) {
			want := len(before[name])
			if slices.Contains(c.losers, name) {
				want -= lost
			}
			isChanged := slices.ContainsFunc(rows, func(row string) bool { return !slices.Contains(before[name], row) })
			if len(rows) != want || isChanged {
				t.Errorf("%s: %s has %d rows, want %d; changed: %v", c.tree, name, len(rows), want, isChanged)
			}
		}
	}
}
