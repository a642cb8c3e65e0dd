package cli_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"postrider/durable"
	"postrider/durable/cli"
	"postrider/internal/test/testkit"
)

// tablesMain runs the shop with a migration for each of the scripts, which are separated by a bar.
func tablesMain(scripts string) {
	files := fstest.MapFS{}
	for i, script := range strings.Split(scripts, "|") {
		files[fmt.Sprintf("%03d_m.sql", i+1)] = &fstest.MapFile{Data: []byte(script)}
	}
	cli.Main(durable.App{durable.Migrations(files), stockAgent(func(n *int) { *n++ })}, cli.Options{})
}

func (p *program) openFile(name string) *sql.DB {
	db, err := sql.Open("sqlite", filepath.Join(p.dir, name))
	testkit.Must(p.t, err)
	p.t.Cleanup(func() { _ = db.Close() })
	return db
}

func TestOnlyServeAndDevMigrate(t *testing.T) {
	p := newProgram(t)
	p.version = "tables CREATE TABLE t (a)"
	p.start(serve).stop(syscall.SIGTERM)

	p.version += "|INSERT INTO t VALUES (1)"
	for _, command := range []string{
		"doctor", "replay --all", "status", "runs ls", "send stock s --data 1", "backup b.db", "restore b.db",
	} {
		p.want(0, command)
	}
	p.want(0, "doctor", `migrations +ok +pending until the next start: 002_m.sql\n`)

	p.start("dev --mqtt 127.0.0.1:0").stop(syscall.SIGTERM)
	p.want(0, "doctor", `migrations +ok +none is pending`)

	p.version = "tables CREATE TABLE t (b)"
	p.want(1, "doctor", `migrations +fail +migration 001_m.sql has changed`)
	p.want(1, serve+" --listen off", `migration 001_m.sql has changed`)

	p.version = "tables CREATE TABLE t (a)"
	p.want(0, "doctor", `migrations +warn +applied by a newer version: 002_m.sql`)
	match(t, p.start(serve).String(), "migrations of a newer version")
}

func TestImportedFileGetsOnlyLaterMigrations(t *testing.T) {
	p := newProgram(t)
	p.version = "tables CREATE TABLE t (a)|INSERT INTO t VALUES ('new')"
	_, err := p.openFile("old.sqlite").Exec(`CREATE TABLE t (a CHECK (a <> "bad")); INSERT INTO t VALUES ('old')`)
	testkit.Must(t, err)

	p.want(2, "import old.sqlite --node n", "--migration needs the number")
	p.want(2, "import old.sqlite --node shop --migration 010", "the program has no migration 10")
	p.want(2, "import old.sqlite --migration 1", "add --node NAME")
	p.want(3, "import typo.sqlite --migration 1", "no such file")
	p.want(0, "import old.sqlite --node shop --migration 001 -o json", `"rows": ?1`)
	p.want(4, "import old.sqlite --migration 1", "already has an app's tables, such as t", "one import")

	p.start(serve)
	p.want(4, "import old.sqlite --migration 1", "the node is running")
	p.want(0, "backup b.db")

	var rows string
	testkit.Must(t, p.openFile("b.db").QueryRow("SELECT group_concat(a) FROM t").Scan(&rows))
	if rows != "old,new" {
		t.Errorf("the rows are %s", rows)
	}
}
