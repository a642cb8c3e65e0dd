package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// LeftOut describes the rows that Salvage could not read.
type LeftOut struct {
	Tables map[string]bool // the tables that may have lost rows
	IDs    [][]any         // the keys of the lost rows of table seen, as far as its index has them
	Old    Querier         // the damaged database, whose indexes may still list the lost rows
}

// Repair makes a salvaged copy consistent again.
type Repair func(ctx context.Context, tx *Tx, left *LeftOut) error

// Salvage is like Backup, for a damaged node database. It leaves out the unreadable rows of the tables that copyTable
// names and of an app's tables, and rebuilds all indexes. It then upgrades the copy if necessary, and runs repair on it.
// Damage in any other table is an error.
//
// The database is not modified. Salvage cannot read it in one snapshot, so it fails with ErrLocked while a node or relay
// is running, and with ErrBusy if another process writes meanwhile.
func Salvage(ctx context.Context, path, to string, repair Repair, progress func(done, total int64)) (BackupInfo, error) {
	salvage := func(ctx context.Context, from, to string) error { return salvageDatabase(ctx, from, to, repair) }
	return backup(ctx, path, to, progress, fileOps{sync: syncFile, link: os.Link, copy: salvage})
}

func salvageDatabase(ctx context.Context, from, to string, repair Repair) (err error) {
	schema := NodeSchema("", to)
	unlock, err := takeLocks(from, schema.Locks, "salvaging the database")
	defer func() { err = errors.Join(err, unlock()) }()
	if err != nil {
		return err
	}

	source := openPool(dsn(from, "ro", "&_busy_timeout=5000"), 1)
	defer source.Close()
	old, err := source.Conn(ctx)
	if err != nil {
		return err
	}
	defer old.Close()

	left := &LeftOut{Tables: map[string]bool{}, Old: old}
	if err := copyReadable(ctx, old, from, to, schema, left); err != nil {
		return err
	}

	if err := setJournalMode(ctx, to, "WAL"); err != nil {
		return err
	}
	schema.Begin, schema.Locks = nil, nil // a backup has no epoch file and no lock files
	s, err := Open(ctx, to, schema, Options{})
	if err != nil {
		return err
	}
	err = s.Write(ctx, func(ctx context.Context, tx *Tx) error { return repair(ctx, tx, left) })
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}

	return setJournalMode(ctx, to, "DELETE") // see copyDatabase
}

// setJournalMode switches a copy that no other connection has open. It takes no locks, because SMB refuses to turn a
// shared lock into an exclusive one. Without locks, SQLite supports WAL only in its exclusive locking mode.
func setJournalMode(ctx context.Context, path, mode string) error {
	db := openPool(dsn(path, "rw", "&vfs=unix-none"), 1)
	_, err := db.ExecContext(ctx, "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = "+mode)
	return errors.Join(err, db.Close())
}

// copyReadable copies the schema and the readable rows of a database into an empty file.
func copyReadable(ctx context.Context, old *sql.Conn, from, to string, schema Schema, left *LeftOut) error {
	objects, err := readObjects(ctx, old)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(objects, func(o schemaObject) bool { return strings.Contains(o.sql, "\x00") }) {
		return fmt.Errorf("%w: the schema is incomplete", ErrDamaged) // the rest of a view may still be valid SQL
	}
	var version int
	if err := old.QueryRowContext(ctx, "PRAGMA user_version").Scan(&version); err != nil {
		return err
	}

	// Each statement is a transaction of its own, because SQLite refuses further writes in one that has met damage. The caller
	// syncs the finished file. See copyDatabase for the locks.
	db := openPool(dsn(to, "rw", "&nolock=1&_busy_timeout=5000&_journal_mode=MEMORY&_synchronous=OFF&_foreign_keys=off&_dqs=0"), 1)
	defer db.Close()
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	exec := func(statement string, args ...any) {
		if err == nil {
			_, err = conn.ExecContext(ctx, statement, args...)
		}
	}

	exec(schema.layoutPragmas())
	exec(fmt.Sprintf("PRAGMA application_id = %d; PRAGMA user_version = %d; PRAGMA cell_size_check = ON", schema.AppID, version))
	if err == nil {
		err = createAllButTriggers(ctx, conn, objects)
	}
	exec("ATTACH ? AS old", dsn(from, "ro", ""))
	exec("INSERT INTO main.meta SELECT * FROM old.meta")
	exec("SELECT count(*) FROM old.sqlite_sequence") // or copyByID would blame its own table

	c := rowCopier{conn: conn, left: left}
	for _, o := range objects {
		if err != nil || o.kind != "table" || o.name == "meta" || !isOwn(o.name) {
			continue
		}
		if err = c.copyTable(ctx, o); isBadRow(err) {
			return fmt.Errorf("%w: table %s cannot be salvaged: %w", ErrDamaged, o.name, err)
		}
	}

	if err == nil {
		err = c.copyAppTables(ctx, objects)
	}

	exec("DELETE FROM main.sqlite_sequence; INSERT INTO main.sqlite_sequence SELECT * FROM old.sqlite_sequence")
	for _, o := range objects {
		if o.kind == "trigger" {
			exec(o.sql)
		}
	}

	var unchanged bool
	if err == nil {
		err = conn.QueryRowContext(ctx, "SELECT (SELECT commit_seq FROM main.meta) = (SELECT commit_seq FROM old.meta)").Scan(&unchanged)
	}
	switch {
	case IsDiskFull(err):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case isBadRow(err) && !IsDamage(err):
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	case err == nil && !unchanged:
		return fmt.Errorf("%w: it was written during the salvage", ErrBusy)
	}
	return err
}

// createAllButTriggers starts with the virtual tables, because they create their own shadow tables.
func createAllButTriggers(ctx context.Context, conn *sql.Conn, objects []schemaObject) error {
	for _, o := range objects {
		if !o.isVirtualTable() {
			continue
		}
		if _, err := conn.ExecContext(ctx, o.sql); err != nil {
			return err
		}
	}

	created, err := Column[string](ctx, conn, "list tables", "SELECT name FROM sqlite_master")
	if err != nil {
		return err
	}
	for _, o := range objects {
		if o.kind == "trigger" || slices.Contains(created, o.name) {
			continue
		}
		if _, err := conn.ExecContext(ctx, o.sql); err != nil {
			return err
		}
	}
	return nil
}
