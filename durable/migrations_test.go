package durable_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"postrider/durable"
	"postrider/node"
)

// migrationFiles declares files that are given as pairs of a name and a text.
func migrationFiles(pairs ...string) durable.Declaration {
	files := fstest.MapFS{}
	for i := 0; i < len(pairs); i += 2 {
		files[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
	}
	return durable.Migrations(files)
}

func TestMigrationsReadFilesAsPeopleAndToolsSaveThem(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		files []string
		want  string // the migrations, or a part of the error
	}{
		{[]string{"m/10_b.sql", "B", "m/9_a.SQL", "A", "m/README.md", ""}, `9 "A" 10 "B" `},
		{[]string{"0000_a.sql", "A", "meta/0000_snapshot.json", "", "20300101060000-b.sql", "B"}, `0 "A" 20300101060000 "B" `},
		{[]string{"1.sql", "\xef\xbb\xbf-- a\r\nA\r-- b\rB"}, `1 "-- a\nA\n-- b\nB" `},
		{[]string{"1_a.sql", "\xff\xfeA\x00\xe9\x00"}, `1 "Aé" `},
		{[]string{"1_a.sql", "A", "1_a.sql~", "", "1_a.sql.bak", "", "._1_a.sql", "", "#1_a.sql#", "", ".old/2_b.sql", ""}, `1 "A" `},
		{[]string{"0001_a.up.sql", "A", "0001_a.DOWN.sql", "DROP"}, `1 "A" `},
		{[]string{"1_a.sql", "-- +goose Up\r\nA\r\n--+goose  Down\r\nDROP"}, `1 "-- +goose Up\nA\n" `},
		{[]string{"1_a.sql", "A\n-- +migrate Down\nDROP", "2_b.sql", "B\n-- migrate:down\nDROP"}, `1 "A\n" 2 "B\n" `},
		{[]string{"1_a.sql", "A\n---- create above / drop below ----\nDROP"}, `1 "A\n" `},
		{[]string{"1_a.sql", "-- down payments\nA"}, `1 "-- down payments\nA" `},

		{[]string{"1_a.sql", "-- Up\nA\n-- Down\nDROP"}, `"-- Down" may start a down section`},
		{[]string{"1_a.sql", "A\n-- //@UNDO\nDROP"}, "may start a down section"},
		{[]string{"1_a.sql", "A; -- +goose Down\nDROP"}, "may start a down section"},
		{[]string{"1_a.sql", "-- +goose Down\nDROP\n-- +goose Up\nA"}, "an up section follows"},
		{[]string{"1_a.sql", "A\x00B\x00"}, "1_a.sql: the file has a NUL byte"},
		{[]string{"1_a.sql", "'caf\xe9'"}, "1_a.sql: the file is not valid UTF-8"},
		{[]string{"1_a.sql", "A", "2_b.sql.txt", "B"}, "2_b.sql.txt is numbered like a migration"},
		{[]string{"1_a.sql", "A", "2_b.down.sql", "B"}, "2_b.down.sql is numbered like a migration"},
		{[]string{"1_a.sql", "A", "x/01_b.sql", "B"}, "1_a.sql and x/01_b.sql have the same number"},
		{[]string{"V1__a.sql", "A"}, "V1__a.sql needs a name such as"},
		{[]string{"README.md", ""}, "has no file such as"},
	} {
		built, err := durable.App{migrationFiles(c.files...)}.Build(nil)
		var got string
		for _, m := range built.Migrations {
			got += fmt.Sprintf("%d %q ", m.Number, m.SQL)
		}
		if got != c.want && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: got %s%v, want %s", c.files, got, err, c.want)
		}
	}

	_, err := durable.App{migrationFiles("1_a.sql", ""), migrationFiles("2_b.sql", "")}.Build(nil)
	if !strings.Contains(fmt.Sprint(err), "declares Migrations twice") {
		t.Errorf("two declarations: %v", err)
	}
}

func TestNodeThatRefusesToStartDoesNotMigrate(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "node.db")
	first := []string{"1_a.sql", "CREATE TABLE t (a)"}
	older, newer := durable.App{migrationFiles(first...)}, durable.App{migrationFiles(append(first, "2_b.sql", "DROP TABLE t")...)}
	refuse := func(o node.Options) {
		t.Helper()
		if n, err := newer.Open(t.Context(), path, o); err == nil {
			t.Errorf("the node has opened with %+v: %v", o, n.Close())
		}
	}

	running := embedded(t, older, path, node.Options{})
	refuse(node.Options{})
	if err := running.Close(); err != nil {
		t.Fatal(err)
	}
	refuse(node.Options{Name: "another"})
	refuse(node.Options{Pure: []string{"unknown"}})

	if err := execSQL(embedded(t, older, path, node.Options{}), "INSERT INTO t VALUES (1)"); err != nil {
		t.Error(err)
	}
}
