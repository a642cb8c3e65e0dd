package sqlite

import (
	"context"
	"errors"
	"fmt"
	"os"

	"modernc.org/sqlite"
	lib "modernc.org/sqlite/lib"
)

var (
	// ErrNotFound: there is no such file, and the caller did not ask to make one.
	ErrNotFound = errors.New("no such database")
	// ErrForeign: the file is not a database of the wanted kind, or damaged, or not to be written.
	ErrForeign = errors.New("cannot use this database")
	// ErrAccess: this process may not do with the file, or with those that SQLite keeps beside it, what it has to; also an
	// ErrForeign. Reading too needs -shm to be written.
	ErrAccess = fmt.Errorf("%w: no access", ErrForeign)
	// ErrFull: the disk has no room for what was to be written. Nothing was changed.
	ErrFull = errors.New("the disk is full")
	// ErrNewer: the file was written by a later version.
	ErrNewer = errors.New("database of a newer version")
	// ErrOlder: the file was written by an earlier version, and opened for reading; opening it for writing upgrades it.
	ErrOlder = errors.New("database of an older version")
	// ErrBusy: another process held the write lock for too long. Nothing was changed.
	ErrBusy = errors.New("database is locked by another process")
	// ErrClosed: the store was closed before the unit ran. Nothing was changed.
	ErrClosed = errors.New("store is closed")
	// ErrGone: the file was removed or replaced while it was open.
	ErrGone = errors.New("the open database is gone")
	// ErrCommitUnknown: the store was closed while the fate of a COMMIT was unknown. The unit may or may not be durable.
	ErrCommitUnknown = errors.New("commit failed and its fate is unknown")
)

// resultCode is the driver's extended result code, or 0.
func resultCode(err error) int {
	var e *sqlite.Error
	if errors.As(err, &e) {
		return e.Code()
	}
	return 0
}

// isDiskFull reports whether err means a full disk. SQLite reports that as an I/O error for the -shm file.
func isDiskFull(err error) bool {
	return resultCode(err)&0xff == lib.SQLITE_FULL || resultCode(err) == lib.SQLITE_IOERR_SHMSIZE
}

// IsOutage reports whether a write failed for the disk or for another process, and not for what it wanted: the same write
// may succeed later.
func IsOutage(err error) bool {
	switch resultCode(err) & 0xff {
	case lib.SQLITE_FULL, lib.SQLITE_IOERR, lib.SQLITE_READONLY, lib.SQLITE_CANTOPEN, lib.SQLITE_NOMEM, lib.SQLITE_BUSY:
		return true
	}
	return errors.Is(err, ErrFull) || errors.Is(err, ErrBusy) || errors.Is(err, context.DeadlineExceeded)
}

// IsConstraint reports whether err is a violated UNIQUE, CHECK or PRIMARY KEY. Such an error ends with its statement.
func IsConstraint(err error) bool { return resultCode(err)&0xff == lib.SQLITE_CONSTRAINT }

// openError classifies a failure to open a file: busy, disk full, no permission, or damaged.
func openError(path string, err error) error {
	if resultCode(err)&0xff == lib.SQLITE_BUSY {
		return fmt.Errorf("open %s: %w", path, ErrBusy)
	}
	if isDiskFull(err) {
		return fmt.Errorf("%w: open %s: %w", ErrFull, path, err)
	}
	if errors.Is(err, os.ErrPermission) { // of a lock file
		return fmt.Errorf("%w: %s: %w", ErrAccess, path, err)
	}
	switch resultCode(err) & 0xff {
	case lib.SQLITE_READONLY, lib.SQLITE_CANTOPEN, lib.SQLITE_PERM, lib.SQLITE_AUTH:
		return fmt.Errorf("%w: %s: %w", ErrAccess, path, err)
	case lib.SQLITE_CORRUPT:
		return fmt.Errorf("%w: %s: %w", ErrForeign, path, err)
	}
	return fmt.Errorf("open %s: %w", path, err)
}
