package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"postrider/internal/retry"

	lib "modernc.org/sqlite/lib"
)

// ErrExists means that the backup's destination already exists. The existing file is not modified.
var ErrExists = errors.New("file already exists")

// ErrTooLarge means that the backup exceeds a limit on the size of one file, such as that of FAT32.
var ErrTooLarge = errors.New("the backup exceeds the size limit for one file")

// ErrSideFile means that a file name is reserved for one of an existing database's side files, such as its WAL.
var ErrSideFile = errors.New("reserved file name")

// checkNotSideFile fails with ErrSideFile if path is an existing file's name plus a suffix that SQLite or Postrider uses.
func checkNotSideFile(path string) error {
	for _, suffix := range []string{"-wal", "-shm", "-journal", ".epoch", ".node", ".relay", ".fold",
		ReceptionSuffix, spareSuffix, workDirSuffix, string(BackupError), string(LossReport)} {
		if db, ok := strings.CutSuffix(path, suffix); ok {
			if fi, err := os.Stat(db); err == nil && fi.Mode().IsRegular() {
				return fmt.Errorf("%w: %s would be mistaken for a file that belongs to the database %s", ErrSideFile, path, db)
			}
		}
	}
	return nil
}

// BackupInfo describes a backup of a node's database.
type BackupInfo struct {
	Node      string `json:"node"`
	Epoch     int64  `json:"epoch"`
	CommitSeq int64  `json:"commit_seq"` // meta.commit_seq: the number of transactions committed before the backup
	Bytes     int64  `json:"bytes"`
}

// fileOps are the operations that write and publish a backup. TestBackupIsSyncedBeforeItIsLinked replaces them.
type fileOps struct {
	sync func(path string) error // fsyncs a file or a directory
	link func(from, to string) error
	copy func(ctx context.Context, from, to string) error // nil: copyDatabase
}

// Backup writes a consistent snapshot of the node database at path to the new file named by to. Other processes may write
// to the database during the backup; the WAL grows by the amount that they write.
//
// The backup gets its final name only after it has been fsynced and verified, so it is either complete or absent. It is a
// single self-contained file that can be read from read-only media.
//
// If progress is not nil, Backup calls it every second with the number of bytes written and the estimated total.
// Backup can fail with ErrExists, ErrSideFile, ErrFull, ErrTooLarge or any error of a read-only Open.
func Backup(ctx context.Context, path, to string, progress func(done, total int64)) (BackupInfo, error) {
	return backup(ctx, path, to, progress, fileOps{sync: syncFile, link: os.Link})
}

func backup(ctx context.Context, path, to string, progress func(done, total int64), d fileOps) (c BackupInfo, err error) {
	if err := checkNotSideFile(to); err != nil {
		return BackupInfo{}, err
	}
	schema := NodeSchema("", path)
	s, err := Open(ctx, path, schema, Options{ReadOnly: true})
	if err != nil {
		return BackupInfo{}, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if _, err := os.Lstat(to); err == nil {
		return BackupInfo{}, fmt.Errorf("%w: %s", ErrExists, to)
	}
	dir, err := filepath.Abs(filepath.Dir(to))
	if err != nil {
		return BackupInfo{}, err
	}
	partial, err := createPartialBackup(dir, filepath.Base(to))
	if err != nil {
		return BackupInfo{}, fmt.Errorf("back up %s: %w", path, err)
	}
	defer partial.remove() // on success, the copy has its final name by then

	part := partial.path
	stop := s.reportProgress(ctx, part, progress)
	if d.copy == nil {
		d.copy = copyDatabase
	}
	err = d.copy(ctx, s.path, part)
	stop()
	if err == nil {
		err = markBackup(ctx, s, part)
	}
	if err = partial.explain(err); err == nil {
		err = d.sync(part)
	}
	if err == nil {
		DropCache(part) // so that the check reads what the drive has stored
		c, err = verifyCopy(ctx, part, schema)
	}
	if err == nil {
		err = publishFile(part, to, d)
	}
	if errors.Is(err, fs.ErrExist) { // another process created the destination in the meantime
		return BackupInfo{}, fmt.Errorf("%w: %s", ErrExists, to)
	}
	if err == nil {
		if err = d.sync(dir); err != nil {
			err = errors.Join(err, os.Remove(to))
		}
	}
	if err != nil {
		return BackupInfo{}, fmt.Errorf("back up %s: %w", path, err)
	}
	return c, nil
}

// BackupNeeds returns the estimated size of a backup, and the free space below which the node last refused inputs.
func BackupNeeds(ctx context.Context, s *Store) (size, minFree int64, err error) {
	err = s.read.QueryRowContext(ctx, `SELECT min_free, (SELECT page_size FROM pragma_page_size)
			* ((SELECT page_count FROM pragma_page_count) - (SELECT freelist_count FROM pragma_freelist_count))
		FROM meta WHERE id = 1`).Scan(&minFree, &size)
	if err != nil {
		return 0, 0, fmt.Errorf("measure %s: %w", s.path, err)
	}
	return size, minFree, nil
}

// publishFile makes the file part available under its final name. It never replaces an existing file.
func publishFile(part, to string, d fileOps) error {
	err := d.link(part, to)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, exists := os.Lstat(to); !errors.Is(exists, fs.ErrNotExist) {
		return err
	}
	return os.Rename(part, to) // the file system has no hard links, as on many USB drives
}

// reportProgress passes the size of part to progress every second until stop is called.
func (s *Store) reportProgress(ctx context.Context, part string, progress func(done, total int64)) (stop func()) {
	if progress == nil {
		return func() {}
	}
	total, _, err := BackupNeeds(ctx, s)
	if err != nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for retry.Sleep(ctx, time.Second) {
			if fi, err := os.Stat(part); err == nil {
				progress(fi.Size(), max(total, fi.Size()))
			}
		}
	}()
	return func() { cancel(); <-done }
}

// copyDatabase writes a consistent snapshot of a node database to a new or empty file. The copy is not in WAL mode, because
// opening a WAL-mode database requires creating files next to it. No other process may use the copy meanwhile, so it is
// written without locks, which some network drives lack or implement differently.
func copyDatabase(ctx context.Context, from, to string) error {
	db := openPool(dsn(from, "ro", "&_busy_timeout=5000"), 1)
	defer db.Close()

	statements := fmt.Sprintf("PRAGMA page_size = %d; VACUUM INTO ?", nodePageSize) // the size applies only to the copy
	_, err := db.ExecContext(ctx, statements, dsn(to, "rwc", "&nolock=1"))
	switch {
	case IsDiskFull(err):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case resultCode(err)&0xff == lib.SQLITE_CORRUPT:
		return fmt.Errorf("%w: %s: %w", ErrForeign, from, err)
	}
	return err
}

// verifyCopy runs an integrity check on a copy that no process has open, and returns its identity.
func verifyCopy(ctx context.Context, path string, schema Schema) (BackupInfo, error) {
	id, version, tables, err := readHeader(ctx, path, "ro", "&immutable=1")
	if err := checkHeader(path, schema, id, version, tables, err); err != nil {
		return BackupInfo{}, err
	}
	db := openPool(dsn(path, "ro", "&immutable=1"), 1)
	defer db.Close()
	result, err := integrityCheck(ctx, db)
	if err != nil {
		return BackupInfo{}, err
	}
	if result != "ok" {
		return BackupInfo{}, fmt.Errorf("%w: integrity check failed: %s", ErrForeign, result)
	}
	var c BackupInfo
	err = db.QueryRowContext(ctx, `SELECT node, epoch, commit_seq, (SELECT page_size FROM pragma_page_size) * (SELECT page_count FROM pragma_page_count)
		FROM meta WHERE id = 1`).Scan(&c.Node, &c.Epoch, &c.CommitSeq, &c.Bytes)
	return c, err
}

// CheckIntegrity reads all of the database, and fails with ErrDamaged unless it passes the check of a new backup.
func CheckIntegrity(ctx context.Context, s *Store) error {
	result, err := integrityCheck(ctx, s.read)
	if IsDamage(err) {
		result = err.Error()
	} else if err != nil {
		return fmt.Errorf("check %s: %w", s.path, err)
	}

	if result != "ok" {
		return fmt.Errorf("%w: %w in %s: %s", ErrForeign, ErrDamaged, s.path, result)
	}
	return nil
}

// integrityCheck returns "ok", or the first problem.
func integrityCheck(ctx context.Context, db *sql.DB) (result string, err error) {
	err = db.QueryRowContext(ctx, "PRAGMA integrity_check(1)").Scan(&result)
	return result, err
}

// DropCache makes the next reads of a backup reach the drive. Do not use it on an open database; see the package comment.
func DropCache(path string) {
	if f, err := os.Open(path); err == nil { // otherwise the reads fail too
		dropCache(int(f.Fd()))
		_ = f.Close()
	}
}
