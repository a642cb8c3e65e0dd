package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	lib "modernc.org/sqlite/lib"
)

// ErrExists: there is a file of that name, and it stays as it is.
var ErrExists = errors.New("the file exists")

// ErrSideFile: a file of that name would be taken for a part of the database beside it.
var ErrSideFile = errors.New("the name belongs to a database")

// ownName fails with ErrSideFile when path is the name of another file, with an ending that SQLite or Postrider adds to it.
func ownName(path string) error {
	for _, ending := range []string{"-wal", "-shm", "-journal", ".epoch", ".node", ".relay", ".fold", workEnding} {
		if db, ok := strings.CutSuffix(path, ending); ok {
			if fi, err := os.Stat(db); err == nil && fi.Mode().IsRegular() {
				return fmt.Errorf("%w: %s would be taken for a part of %s", ErrSideFile, path, db)
			}
		}
	}
	return nil
}

// Copy is what a backup of a node's database holds.
type Copy struct {
	Node      string `json:"node"`
	Epoch     int64  `json:"epoch"`
	CommitSeq int64  `json:"commit_seq"` // meta.commit_seq: transactions so far
	Bytes     int64  `json:"bytes"`
}

// disk is what gives a backup its name; TestBackupIsOnDiskBeforeItsName looks on.
type disk struct {
	sync func(path string) error // of a file, or of the names in a folder
	link func(from, to string) error
}

// Backup copies the node's database at path, as it is at one moment, to the new file to, while others write to it; the WAL
// grows by what they write meanwhile. The file gets its name when all of it is checked and on the disk: it is whole or not
// there. It needs nothing beside it, and can be read where nothing can be written. progress, if there is one, is told now
// and then how many bytes of about how many there are. ErrExists, ErrSideFile, and the errors of Open.
func Backup(ctx context.Context, path, to string, progress func(done, total int64)) (Copy, error) {
	return backup(ctx, path, to, progress, disk{syncFile, os.Link})
}

func backup(ctx context.Context, path, to string, progress func(done, total int64), d disk) (c Copy, err error) {
	if err := ownName(to); err != nil {
		return Copy{}, err
	}
	schema := NodeSchema("", path)
	s, err := Open(ctx, path, schema, Options{ReadOnly: true})
	if err != nil {
		return Copy{}, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if _, err := os.Lstat(to); err == nil {
		return Copy{}, fmt.Errorf("%w: %s", ErrExists, to)
	}
	folder, err := filepath.Abs(filepath.Dir(to))
	if err != nil {
		return Copy{}, err
	}
	f, err := partFile(folder, filepath.Base(to))
	if err != nil {
		return Copy{}, fmt.Errorf("back up %s: %w", path, err)
	}
	defer f.Close()
	part := f.Name()
	defer func() { _ = os.Remove(part) }() // it has its name by then, if all went well
	stop := s.watch(ctx, part, progress)
	err = copyDatabase(ctx, s.path, part)
	stop()
	if err == nil {
		err = d.sync(part)
	}
	if err == nil {
		c, err = inspect(ctx, part, schema)
	}
	if err == nil {
		err = name(part, to, d)
	}
	if errors.Is(err, fs.ErrExist) { // somebody was faster
		return Copy{}, fmt.Errorf("%w: %s", ErrExists, to)
	}
	if err == nil {
		if err = d.sync(folder); err != nil {
			err = errors.Join(err, os.Remove(to))
		}
	}
	if err != nil {
		return Copy{}, fmt.Errorf("back up %s: %w", path, err)
	}
	return c, nil
}

// partFile makes the hidden file, mode 0600, that becomes the backup name in folder. As long as it is open it is locked; those
// that are not were left by a process that was killed, and are removed.
func partFile(folder, name string) (*os.File, error) {
	const ending = ".partial"
	list, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	for _, entry := range list {
		if !strings.HasPrefix(entry.Name(), "."+name+".") || !strings.HasSuffix(entry.Name(), ending) {
			continue
		}
		left := filepath.Join(folder, entry.Name())
		f, err := os.Open(left)
		if err != nil {
			continue
		}
		if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
			_, _ = os.Remove(left), os.Remove(left+"-journal")
		}
		f.Close()
	}
	f, err := os.CreateTemp(folder, "."+name+".*"+ending)
	if err != nil {
		return nil, err
	}
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) // not everywhere; only who looks for leftovers asks
	return f, nil
}

// name gives part its name, which nobody has.
func name(part, to string, d disk) error {
	err := d.link(part, to)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, there := os.Lstat(to); !errors.Is(there, fs.ErrNotExist) {
		return err
	}
	return os.Rename(part, to) // a file system without links, such as a stick's
}

// watch tells progress how large part is, until stop is called.
func (s *Store) watch(ctx context.Context, part string, progress func(done, total int64)) (stop func()) {
	if progress == nil {
		return func() {}
	}
	var total int64
	err := s.read.QueryRowContext(ctx, `SELECT (SELECT page_size FROM pragma_page_size) * ((SELECT page_count FROM pragma_page_count)
		- (SELECT freelist_count FROM pragma_freelist_count))`).Scan(&total)
	if err != nil {
		return func() {}
	}
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for wait(quit, time.Second) == nil {
			if fi, err := os.Stat(part); err == nil {
				progress(fi.Size(), max(total, fi.Size()))
			}
		}
	}()
	return func() { close(quit); <-done }
}

// copyDatabase writes what a database holds at one moment to a file that is new or empty. The copy is no WAL database:
// opening that would need files beside it.
func copyDatabase(ctx context.Context, from, to string) error {
	db := openPool(dsn(from, "ro", "&_busy_timeout=5000"), 1)
	defer db.Close()
	_, err := db.ExecContext(ctx, "VACUUM INTO ?", to)
	switch {
	case full(err):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case code(err)&0xff == lib.SQLITE_CORRUPT:
		return fmt.Errorf("%w: %s: %w", ErrForeign, from, err)
	}
	return err
}

// inspect reads all of a copy that nobody has open, and what it is a copy of.
func inspect(ctx context.Context, path string, schema Schema) (Copy, error) {
	id, version, tables, err := look(ctx, path, "&immutable=1")
	if err := refuse(path, schema, id, version, tables, err); err != nil {
		return Copy{}, err
	}
	db := openPool(dsn(path, "ro", "&immutable=1"), 1)
	defer db.Close()
	var verdict string
	if err := db.QueryRowContext(ctx, "PRAGMA integrity_check(1)").Scan(&verdict); err != nil {
		return Copy{}, err
	}
	if verdict != "ok" {
		return Copy{}, fmt.Errorf("%w: damaged: %s", ErrForeign, verdict)
	}
	var c Copy
	err = db.QueryRowContext(ctx, `SELECT node, epoch, commit_seq, (SELECT page_size FROM pragma_page_size) * (SELECT page_count FROM pragma_page_count)
		FROM meta WHERE id = 1`).Scan(&c.Node, &c.Epoch, &c.CommitSeq, &c.Bytes)
	return c, err
}
