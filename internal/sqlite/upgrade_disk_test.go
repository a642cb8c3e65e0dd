package sqlite

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// SQLite rolls the transaction back by itself when the disk is full.
func TestFullDiskInASchemaChangeIsTheOnlyError(t *testing.T) {
	t.Parallel()
	const fillDisk = "PRAGMA max_page_count = 20; INSERT INTO parent VALUES (0, zeroblob(1 << 20));"
	creation, upgrade := familySchema(2), familySchema(2)
	creation.Text += fillDisk
	upgrade.Backfills[1] = fillDisk

	oldPath := newPath(t)
	createFamily(t, oldPath, 1)
	for path, schema := range map[string]Schema{newPath(t): creation, oldPath: upgrade} {
		_, err := Open(t.Context(), path, schema, Options{Create: true})
		if !errors.Is(err, ErrFull) || strings.Contains(err.Error(), "rollback") {
			t.Errorf("got %v, want only a full disk", err)
		}
	}
}

// A read can fill the disk too, by evicting changed pages from the cache. SQLite then rolls the transaction back, so any
// later statement of the upgrade would be committed on its own.
func TestWriteErrorInTheForeignKeyCheckKeepsTheOldVersion(t *testing.T) {
	path := newPath(t)
	createFamily(t, path, 6000) // the new index is larger than the cache

	lines, _, _ := startProgram(t, "upgrade-limited", path)
	if line := wantLine(t, lines, "error "); !strings.Contains(line, "disk I/O error") {
		t.Fatalf("got %q, want an I/O error", line)
	}

	db := openPool(dsn(path, "rw", ""), 1)
	defer db.Close()
	var version int
	if err := db.QueryRowContext(t.Context(), "PRAGMA user_version").Scan(&version); err != nil || version != 1 {
		t.Errorf("the file has version %d (%v), want 1", version, err)
	}
}

// familySchema returns version 1 or 2 of a schema with a foreign key. Version 2 adds an index.
func familySchema(version int) Schema {
	s := Schema{Name: "family", AppID: 7, Version: version, Upgrades: map[int]Fill{1: {}}, Backfills: map[int]string{}}
	s.Text = `CREATE TABLE parent (id INTEGER PRIMARY KEY, data BLOB);
		CREATE TABLE child (parent INTEGER REFERENCES parent (id), data BLOB);`
	if version == 2 {
		s.Text += "CREATE INDEX parent_data ON parent (data);"
	}
	return s
}

// createFamily creates a database of version 1 whose parents and children have about 500 bytes each.
func createFamily(t *testing.T, path string, parents int) {
	t.Helper()
	withSQL("PRAGMA synchronous = OFF", "PRAGMA journal_mode = WAL", familySchema(1).Text,
		"PRAGMA application_id = 7; PRAGMA user_version = 1",
		fmt.Sprintf(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
			INSERT INTO parent SELECT i, zeroblob(500) FROM n`, parents),
		"INSERT INTO child SELECT id, data FROM parent")(t, path)
}

// upgradeWithLimitedFiles upgrades a database of createFamily. From the foreign key check on, it cannot write beyond the
// first 64 KiB of a file.
func upgradeWithLimitedFiles(path string) error {
	_, err := Open(context.Background(), path, familySchema(2), Options{fault: func(point string) error {
		if point != "foreign keys" {
			return nil
		}
		return syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 64 << 10, Max: 64 << 10})
	}})
	return err
}
