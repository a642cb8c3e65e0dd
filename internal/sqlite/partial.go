package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	lib "modernc.org/sqlite/lib"
)

const (
	partialSuffix = ".partial"
	copySuffix    = ".db"
)

// partialBackup is a backup that does not have its final name yet. It consists of two hidden files: the lock
// .NAME.RANDOM.partial, which shows that the backup is running, and the copy, which has copySuffix in addition.
//
// The copy must not carry the lock, because flock conflicts with SQLite's locks on NFS, SMB and macOS. Older releases
// write the backup into the locked file itself, so both kinds of process leave each other's running backups alone.
type partialBackup struct {
	lock *os.File
	path string // the path of the copy
}

// createPartialBackup creates the files for the backup called name in dir, with mode 0600. The caller must call remove.
func createPartialBackup(dir, name string) (*partialBackup, error) {
	if err := RemovePartialBackups(dir, name+"."); err != nil {
		return nil, err
	}

	lock, err := os.CreateTemp(dir, "."+name+".*"+partialSuffix)
	if err != nil {
		return nil, err
	}
	_ = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) // may be unsupported; only the cleanup checks it

	p := &partialBackup{lock: lock, path: lock.Name() + copySuffix}
	if err := os.WriteFile(p.path, nil, 0o600); err != nil {
		p.remove()
		return nil, err
	}
	return p, nil
}

// remove deletes the files, and releases the lock. A later backup retries whatever cannot be deleted.
func (p *partialBackup) remove() {
	removePartialFiles(p.lock.Name())
	_ = p.lock.Close()
}

// explain adds the cause to a failed write of the copy. SQLite reports a limit on the file size, a quota and a full
// network drive as a mere I/O error, so explain extends the copy to get the system's own error.
func (p *partialBackup) explain(err error) error {
	if code := resultCode(err); code != lib.SQLITE_IOERR_WRITE && code != lib.SQLITE_IOERR_FSYNC {
		return err
	}

	f, cause := os.OpenFile(p.path, os.O_WRONLY|os.O_APPEND, 0)
	if cause != nil {
		return err
	}
	_, cause = f.Write(make([]byte, 4<<20)) // more than SQLite's cache, which it does not write in order
	cause = errors.Join(cause, f.Sync(), f.Close())

	switch {
	case errors.Is(cause, syscall.EFBIG):
		return ErrTooLarge
	case IsDiskFull(cause):
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

// RemovePartialBackups removes what killed processes have left in dir of the backups whose names start with prefix. On a
// file system without locks, it cannot tell these files from those of a running backup, and keeps them.
func RemovePartialBackups(dir, prefix string) error {
	list, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, entry := range list {
		name := strings.TrimSuffix(entry.Name(), copySuffix)
		if strings.HasPrefix(name, "."+prefix) && strings.HasSuffix(name, partialSuffix) {
			removeIfAbandoned(filepath.Join(dir, name))
		}
	}
	return nil
}

func removeIfAbandoned(lock string) {
	f, err := os.OpenFile(lock, os.O_RDWR, 0) // NFS grants an exclusive lock only to a writer
	if errors.Is(err, fs.ErrNotExist) {       // the cleanup of an older release removes only the lock
		removePartialFiles(lock)
	}
	if err != nil {
		return
	}
	defer f.Close()

	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		removePartialFiles(lock)
	}
}

// removePartialFiles removes SQLite's files first, because only the copy and the lock lead a later cleanup to them.
func removePartialFiles(lock string) {
	db := lock + copySuffix
	for _, path := range []string{db + "-journal", db + "-wal", db + "-shm", lock + "-journal", db, lock} {
		_ = os.Remove(path)
	}
}
