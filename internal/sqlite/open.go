package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"postrider/internal/retry"

	lib "modernc.org/sqlite/lib"
)

// Open opens the database at path. The caller must call Close, which stops the writer's goroutine.
//
// Open fails without modifying the file if the file is missing (ErrNotFound), is not a database of this schema (ErrForeign),
// or has a newer schema version (ErrNewer). It upgrades a file with an older schema version, unless a process of the older
// version is using the file (ErrLocked). With o.ReadOnly, it reads such a file as it is, or fails with ErrOlder. It fails with
// ErrBusy while a restore is replacing the file, and with ErrUnfinished if an interrupted restore left no database at path.
//
// A writable store commits a transaction before Open returns. A process that was killed during an fsync can leave rows
// that are readable but not yet durable, and this commit makes them durable before any caller acts on them.
func Open(ctx context.Context, path string, schema Schema, o Options) (*Store, error) {
	o = o.withDefaults()
	if n := sqliteVersion(); n < minVersion {
		return nil, fmt.Errorf("open %s: SQLite %d has the WAL-reset bug; version %d or later is required", path, n, minVersion)
	}
	configureDriver()
	abs, err := realPath(path)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if err := checkNoRestore(path, abs); err != nil {
		return nil, err
	}

	var spare *spareFile
	if o.Spare {
		spare = &spareFile{db: abs}
		spare.release(startBytes, 0)
	}

	found, err := probe(ctx, path, abs, schema)
	if err != nil {
		return nil, err
	}
	var read *sql.DB
	switch {
	case found == fileOutdated && o.ReadOnly:
		if read, err = openOlder(ctx, path, abs, schema); err != nil {
			return nil, err
		}
	case found == fileOutdated:
		err := upgrade(ctx, abs, schema, o)
		if errors.Is(err, ErrLocked) {
			return nil, fmt.Errorf("cannot upgrade %s while a process of an older version is using it: %w", path, err)
		}
		if err != nil {
			return nil, openError(path, err)
		}
		if _, err := probe(ctx, path, abs, schema); err != nil { // another process may have upgraded it further
			return nil, err
		}
	case found == fileCurrent:
	case o.Create && !o.ReadOnly:
		if err := reportLoss(abs, found, o.Logger); err != nil {
			return nil, openError(path, err)
		}
		if err := create(ctx, abs, schema, o); err != nil {
			return nil, openError(path, err)
		}
		// Another process may have initialized the file first, possibly with a different schema.
		if _, err := probe(ctx, path, abs, schema); err != nil {
			return nil, err
		}
	case found == fileMissing:
		return nil, fmt.Errorf("%w: %s", ErrNotFound, path)
	case hasRun(abs):
		return nil, fmt.Errorf("%w: %w: %s has been truncated to nothing", ErrForeign, ErrDamaged, path)
	default:
		return nil, fmt.Errorf("%w: %s is empty, not a %s database", ErrForeign, path, schema.Name)
	}
	warnAboutLocks(o.Logger, abs)
	if read == nil {
		read = openPool(dsn(abs, "ro", "&_busy_timeout=5000&_query_only=on&_dqs=0"), readConnections)
	}
	s := &Store{path: abs, disk: o.Disk, clock: &clock{Clocks: o.Clocks, revises: schema.RevisesDowntime},
		read: read, beforeRead: o.BeforeRead}
	s.read.SetConnMaxLifetime(readLifetime)
	if s.file, err = os.Stat(abs); err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, err), s.read.Close())
	}
	if o.ReadOnly {
		if err := s.clock.load(ctx, s.read); err != nil {
			return nil, errors.Join(openError(path, err), s.read.Close())
		}
		s.changes.init(s.clock.now())
		s.openAppPools()
		return s, nil
	}
	if s.writer, err = newWriter(ctx, abs, s.clock, o); err != nil {
		return nil, errors.Join(openError(path, err), s.read.Close())
	}
	s.changes.init(s.clock.now())
	s.writer.changes, s.writer.spare = &s.changes, spare
	spare.refill(spareBytes, spareBytes)
	if o.Metrics != nil {
		if err := o.Metrics.Register(s); err != nil {
			return nil, errors.Join(err, s.writer.cleanup(), s.read.Close())
		}
		s.writer.registered = append(s.writer.registered, s)
	}
	s.openAppPools()
	go s.writer.loop()
	err = s.Write(ctx, func(ctx context.Context, tx *Tx) error {
		if schema.Begin != nil {
			if err := schema.Begin(ctx, tx); err != nil {
				return err
			}
		}
		return s.writer.pruneWriters(ctx, tx)
	})
	if err != nil {
		return nil, errors.Join(openError(path, err), s.Close())
	}
	return s, nil
}

// readConnections is the size of a store's read pool.
const readConnections = 8

// readLifetime lets the pool shrink after a burst. Each new connection parses the schema and compiles its statements
// again, which would be much of an idle node's work if it happened every minute.
const readLifetime = time.Hour

type fileState int

const (
	fileMissing  fileState = iota
	fileEmpty              // no schema yet, for example because a process died while creating the file
	fileOutdated           // has an older version of the schema
	fileCurrent            // has the current version of the schema
)

// probe classifies the file through a read-only SQLite connection. It returns an error if the file is neither empty nor a
// usable database of the given schema.
//
// It writes only to roll back a hot journal. SQLite uses a rollback journal to create a database and to change its journal
// mode, so a crash at those times leaves one.
func probe(ctx context.Context, path, abs string, schema Schema) (fileState, error) {
	fi, err := os.Stat(abs)
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		if fi, err := os.Stat(filepath.Dir(abs)); err != nil || !fi.IsDir() {
			return 0, fmt.Errorf("%w: %s: directory %s does not exist", ErrNotFound, path, filepath.Dir(abs))
		}
		return fileMissing, nil
	case err != nil:
		return 0, fmt.Errorf("open %s: %w", path, err)
	case !fi.Mode().IsRegular():
		return 0, fmt.Errorf("%w: %s is not a regular file", ErrForeign, path)
	case fi.Size() == 0:
		return fileEmpty, nil
	case fi.Size() < 512: // SQLite treats a one-byte file as empty and would overwrite it
		return 0, fmt.Errorf("%w: %s is not a database", ErrForeign, path)
	}

	// Read the header without locks or the WAL first, because even a read-only connection leaves -wal and -shm files next
	// to another program's WAL-mode database. This read may be stale, so it is used only to reject a file.
	if !hasCurrentHeader(ctx, abs, schema) {
		id, version, tables, err := readHeader(ctx, abs, "ro", "&immutable=1")
		_, noJournal := os.Stat(abs + "-journal") // a journal may repair a header that a power cut has damaged
		if err == nil || resultCode(err)&0xff == lib.SQLITE_NOTADB && noJournal != nil {
			if err := checkHeader(path, schema, id, version, tables, err); err != nil {
				return 0, err
			}
		}
	}

	if err := prepareWALFiles(path, abs); err != nil {
		return 0, err
	}
	id, version, tables, err := readHeader(ctx, abs, "ro", "&_busy_timeout=5000")
	if resultCode(err) == lib.SQLITE_READONLY_ROLLBACK {
		id, version, tables, err = readHeader(ctx, abs, "rw", "&_busy_timeout=5000")
	}
	shareWALFiles(abs)
	if err := checkHeader(path, schema, id, version, tables, err); err != nil {
		return 0, err
	}

	switch {
	case id == 0:
		return fileEmpty, nil
	case version < schema.Version:
		return fileOutdated, nil
	}
	return fileCurrent, nil
}

// hasCurrentHeader reports whether the main file, without its WAL, has the schema's ID and version. It is much faster than
// readHeader, because these two statements do not make SQLite parse the schema.
func hasCurrentHeader(ctx context.Context, abs string, schema Schema) bool {
	db := openPool(dsn(abs, "ro", "&immutable=1"), 1)
	defer db.Close()
	var id int32
	var version int
	return db.QueryRowContext(ctx, "PRAGMA application_id").Scan(&id) == nil && id == schema.AppID &&
		db.QueryRowContext(ctx, "PRAGMA user_version").Scan(&version) == nil && version == schema.Version
}

func readHeader(ctx context.Context, abs, mode, params string) (id int32, version, tables int, err error) {
	db := openPool(dsn(abs, mode, "&_query_only=on"+params), 1)
	defer db.Close()
	err = db.QueryRowContext(ctx, `SELECT (SELECT application_id FROM pragma_application_id), (SELECT user_version FROM pragma_user_version),
		(SELECT count(*) FROM sqlite_master)`).Scan(&id, &version, &tables)
	return id, version, tables, err
}

func checkHeader(path string, schema Schema, id int32, version, tables int, err error) error {
	switch {
	case resultCode(err)&0xff == lib.SQLITE_NOTADB:
		return fmt.Errorf("%w: %s is not a database", ErrForeign, path)
	case err != nil:
		return openError(path, err)
	case id == 0 && version == 0 && tables == 0:
		return nil
	case id != schema.AppID:
		return fmt.Errorf("%w: %s is not a %s database", ErrForeign, path, schema.Name)
	case version > schema.Version:
		return fmt.Errorf("%w: %s has schema %d, but this program supports up to %d", ErrNewer, path, version, schema.Version)
	case version < schema.Version && schema.upgradesFrom(version) == nil:
		return fmt.Errorf("%w: %s has schema %d, which this program cannot upgrade", ErrForeign, path, version)
	}
	return nil
}

// create initializes the database. If another process initializes it first, that process's database is kept.
func create(ctx context.Context, abs string, schema Schema, o Options) error {
	if err := createPrivate(abs); err != nil {
		return err
	}
	// When two processes switch a file to WAL mode at the same time, both can get SQLITE_BUSY despite busy_timeout.
	for deadline := time.Now().Add(o.BusyTimeout); ; {
		err := initialize(ctx, abs, schema, o)
		if resultCode(err)&0xff != lib.SQLITE_BUSY || time.Now().After(deadline) {
			return err
		}
		if !retry.Sleep(ctx, 2*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
}

// initialize creates the schema in an empty file in one transaction. It leaves any other file unchanged.
func initialize(ctx context.Context, abs string, schema Schema, o Options) error {
	db := openPool(dsn(abs, "rw", "&_busy_timeout=5000&_synchronous=FULL&_foreign_keys=on&_dqs=0"), 1)
	defer db.Close()
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	if _, err := conn.ExecContext(ctx, schema.layoutPragmas()+"; PRAGMA journal_mode = WAL"); err != nil {
		return err
	}
	if err := o.fault("made"); err != nil {
		return err
	}

	if _, err := conn.ExecContext(ctx, "BEGIN IMMEDIATE"); err != nil {
		return err
	}
	err = func() error {
		var tables int
		if err := conn.QueryRowContext(ctx, "SELECT count(*) FROM sqlite_master").Scan(&tables); err != nil || tables > 0 {
			return err
		}
		if _, err := conn.ExecContext(ctx, schema.Text); err != nil {
			return err
		}
		if schema.Init != nil {
			now := o.Clocks.Wall().UnixMicro()
			tx := &Tx{conn: conn, stmts: map[string]*sql.Stmt{}, execs: map[string]driver.Stmt{}, NowUS: now, SteadyUS: now, WallUS: now}
			if err := errors.Join(schema.Init(ctx, tx), tx.close()); err != nil {
				return err
			}
		}
		_, err := conn.ExecContext(ctx, fmt.Sprintf("PRAGMA application_id = %d; PRAGMA user_version = %d", schema.AppID, schema.Version))
		return errors.Join(err, o.fault("filled"))
	}()
	if err != nil {
		abandon(ctx, conn)
		return err
	}

	_, err = conn.ExecContext(ctx, "COMMIT")
	return err
}

// abandon rolls back the failed transaction of a connection that is about to be closed. ROLLBACK fails if SQLite has
// already rolled back, as it does when the disk is full. After any other failure, closing ends the transaction.
func abandon(ctx context.Context, conn *sql.Conn) {
	_, _ = conn.ExecContext(context.WithoutCancel(ctx), "ROLLBACK")
}
