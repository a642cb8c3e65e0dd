package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
	"modernc.org/sqlite"
	lib "modernc.org/sqlite/lib"
)

// foldAppID is the application ID of a fold's database, which package fold defines.
const foldAppID = 0x50534644

// importSource is one snapshot of another program's database. Reading it changes and creates no file.
type importSource struct {
	abs     string
	db      *sql.DB
	conn    *sql.Conn
	objects []appObject

	// unlocked describes the files of a source that is read without locks. It is empty if SQLite guarantees the snapshot.
	unlocked string
}

// openImportSource fails if the file cannot be read, or has a name that is reserved. The caller must call close.
func openImportSource(ctx context.Context, path string) (*importSource, error) {
	abs, err := realPath(path)
	if err != nil {
		return nil, err
	}
	file, err := os.Stat(abs)
	if err != nil {
		return nil, err
	}
	if !file.Mode().IsRegular() || file.Size() < 512 { // SQLite deletes the WAL of an empty file
		return nil, errNotSQLite
	}
	if err := unix.Access(abs, unix.R_OK); err != nil {
		return nil, err
	}

	// Even a read-only connection creates the -wal and -shm files that a database in WAL mode lacks. No program has such a
	// database open, so it is read without them, and without locks.
	s := &importSource{abs: abs}
	_, noWAL := os.Stat(abs + "-wal")
	_, noIndex := os.Stat(abs + "-shm")
	params := "&_busy_timeout=5000&readonly_shm=1"
	switch {
	case noWAL == nil && noIndex != nil:
		params = "&vfs=unix-none&_pragma=locking_mode(EXCLUSIVE)" // keeps the WAL's index in memory
		s.unlocked = s.describeFiles()
	case noWAL != nil && inWALMode(abs):
		params = "&immutable=1"
		s.unlocked = s.describeFiles()
	}

	s.db = openPool(dsn(abs, "ro", params), 1)
	if err := s.begin(ctx); err != nil {
		s.close()
		return nil, explainSourceError(err)
	}
	return s, nil
}

var errNotSQLite = errors.New("the file is not an SQLite database")

func explainSourceError(err error) error {
	switch code := resultCode(err); {
	case code&0xff == lib.SQLITE_NOTADB:
		return errNotSQLite
	case code == lib.SQLITE_READONLY_ROLLBACK:
		return errors.New("the file has an interrupted transaction; open it once with its own program or with sqlite3")
	case code&0xff == lib.SQLITE_BUSY:
		return errors.New("another program has locked the file; stop it first")
	}
	return err
}

// begin takes the snapshot, and reads its schema.
func (s *importSource) begin(ctx context.Context) (err error) {
	if s.conn, err = s.db.Conn(ctx); err != nil {
		return err
	}
	err = s.conn.Raw(func(c any) error { // a connection without locks takes itself for the last one, and deletes the WAL
		_, err := c.(sqlite.FileControl).FileControlPersistWAL("main", 1)
		return err
	})
	if err != nil {
		return err
	}

	if _, err := s.conn.ExecContext(ctx, "BEGIN"); err != nil {
		return err
	}
	var id int32
	if err := GetRow(ctx, s.conn, "PRAGMA application_id", nil, &id); err != nil {
		return err
	}
	if id == nodeAppID || id == foldAppID {
		return errors.New("the file is a Postrider database; postrider restore puts a node's backup in place")
	}

	if s.objects, err = listObjects(ctx, s.conn); err != nil {
		return err
	}
	if len(s.objects) == 0 {
		return errors.New("the file has no tables")
	}

	var collisions []string
	for _, o := range s.objects {
		if checkNames(o.name) != nil {
			collisions = append(collisions, o.name)
		}
	}
	if len(collisions) > 1 {
		return fmt.Errorf("%w; the same applies to %s", checkNames(collisions[0]), strings.Join(collisions[1:], ", "))
	}
	return checkNames(collisions...)
}

// describeFiles returns a text that changes when a program writes to the database.
func (s *importSource) describeFiles() (text string) {
	for _, suffix := range []string{"", "-wal"} {
		if file, err := os.Stat(s.abs + suffix); err == nil {
			text += fmt.Sprintln(suffix, file.Size(), file.ModTime().UnixNano())
		}
	}
	return text
}

// checkUnchanged fails if the rows that were read may not be those of one snapshot.
func (s *importSource) checkUnchanged() error {
	if s.unlocked != "" && s.unlocked != s.describeFiles() {
		return errors.New("another program has opened the file during the import; stop it first")
	}
	return nil
}

func (s *importSource) close() {
	if s.conn != nil {
		_ = s.conn.Close()
	}
	_ = s.db.Close() // nothing was written
}
