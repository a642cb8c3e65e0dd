package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	lib "modernc.org/sqlite/lib"
)

// Salvage is like Backup, for a damaged node database. It leaves out the rows of the tables outbox and checkpoint that cannot
// be read, and rebuilds all indexes. It then upgrades the copy if necessary, and runs repair on it, which must replace the
// missing rows. The tables setup and rule_count, which only postrider status needs, become empty if they are damaged.
// Damage in any other table is an error.
//
// The database is not modified. Salvage cannot read it in one snapshot, so it fails with ErrLocked while a node or relay
// is running, and with ErrBusy if another process writes meanwhile.
func Salvage(ctx context.Context, path, to string, repair Unit, progress func(done, total int64)) (BackupInfo, error) {
	return backup(ctx, path, to, progress, fileOps{sync: syncFile, link: os.Link, copy: func(ctx context.Context, from, to string) (err error) {
		schema := NodeSchema("", to)
		unlock, err := takeLocks(from, schema.Locks, "salvaging the database")
		defer func() { err = errors.Join(err, unlock()) }()
		if err != nil {
			return err
		}
		if err := copyReadable(ctx, from, to, schema); err != nil {
			return err
		}
		schema.Begin, schema.Locks = nil, nil // a backup has no epoch file and no lock files
		s, err := Open(ctx, to, schema, Options{})
		if err != nil {
			return err
		}
		if err := errors.Join(s.Write(ctx, repair), s.Close()); err != nil {
			return err
		}
		db := openPool(dsn(to, "rw", ""), 1)
		_, err = db.ExecContext(ctx, "PRAGMA journal_mode = DELETE") // see copyDatabase
		return errors.Join(err, db.Close())
	}})
}

// copyReadable copies the schema and the readable rows of a database into an empty file.
func copyReadable(ctx context.Context, from, to string, schema Schema) error {
	source := openPool(dsn(from, "ro", "&_busy_timeout=5000"), 1)
	defer source.Close()
	old, err := source.Conn(ctx)
	if err != nil {
		return err
	}
	defer old.Close()
	objects, err := readObjects(ctx, old)
	if err != nil {
		return err
	}
	var version int
	if err := old.QueryRowContext(ctx, "PRAGMA user_version").Scan(&version); err != nil {
		return err
	}
	// Each statement is a transaction of its own, because SQLite refuses further writes in one that has met damage. The caller
	// syncs the finished file.
	db := openPool(dsn(to, "rw", "&_busy_timeout=5000&_journal_mode=MEMORY&_synchronous=OFF&_foreign_keys=off&_dqs=0"), 1)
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
	for _, o := range objects {
		if o.kind != "trigger" {
			exec(o.sql)
		}
	}
	exec("ATTACH ? AS old", dsn(from, "ro", ""))
	exec("INSERT INTO main.meta SELECT * FROM old.meta")
	for _, o := range objects {
		switch {
		case err != nil || o.kind != "table" || o.name == "meta":
		case o.name == "outbox" || o.name == "checkpoint":
			err = copyByID(ctx, conn, o.name)
		default: // the WHERE clause keeps SQLite from copying the old indexes
			exec("INSERT INTO main." + o.quoted() + " SELECT * FROM old." + o.quoted() + " NOT INDEXED WHERE true")
			if isBadRow(err) && (o.name == "setup" || o.name == "rule_count") {
				err = nil // the failed statement has left the table empty
			} else if isBadRow(err) {
				return fmt.Errorf("%w: table %s cannot be salvaged: %w", ErrDamaged, o.name, err)
			}
		}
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
	case err == nil && !unchanged:
		return fmt.Errorf("%w: it was written during the salvage", ErrBusy)
	}
	return err
}

// isBadRow reports whether a copy failed because a row is unreadable, or has values that its table does not allow.
func isBadRow(err error) bool {
	return IsDamage(err) || IsConstraint(err) || resultCode(err)&0xff == lib.SQLITE_TOOBIG
}

// salvageChunk is the number of IDs that copyByID tries at once.
const salvageChunk = 4096

// copyByID copies the readable rows of an AUTOINCREMENT table. It looks up each ID, because a scan ends at a damaged page, and
// may end early without an error at a damaged ID.
func copyByID(ctx context.Context, conn *sql.Conn, table string) error {
	var last int64
	if err := conn.QueryRowContext(ctx, "SELECT COALESCE((SELECT seq FROM old.sqlite_sequence WHERE name = ?), 0)", table).Scan(&last); err != nil {
		return err
	}
	for lo := int64(1); lo <= last; lo += salvageChunk {
		// Skip the IDs that retention has deleted, if the next row is found both by a search and by its own ID.
		var next int64
		err := conn.QueryRowContext(ctx, "SELECT id FROM old."+table+" WHERE id = (SELECT min(id) FROM old."+table+" WHERE id >= ?)", lo).Scan(&next)
		if err == nil && next > lo && next <= last {
			lo = next
		}
		if err := copyIDs(ctx, conn, table, lo, min(lo+salvageChunk-1, last)); err != nil {
			return fmt.Errorf("copy table %s: %w", table, err)
		}
	}
	return nil
}

// copyIDs copies the rows with IDs from lo to hi. If one is bad, it halves the range until only that row is left out.
func copyIDs(ctx context.Context, conn *sql.Conn, table string, lo, hi int64) error {
	_, err := conn.ExecContext(ctx, `WITH RECURSIVE ids (n) AS (SELECT ?1 UNION ALL SELECT n + 1 FROM ids WHERE n < ?2)
		INSERT INTO main.`+table+" SELECT t.* FROM ids CROSS JOIN old."+table+" t ON t.id = n", lo, hi)
	if !isBadRow(err) {
		return err
	}
	if lo == hi {
		return nil
	}
	middle := lo + (hi-lo)/2
	if err := copyIDs(ctx, conn, table, lo, middle); err != nil {
		return err
	}
	return copyIDs(ctx, conn, table, middle+1, hi)
}
