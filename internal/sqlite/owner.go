package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// A database usually belongs to a service's user, while commands are run by root or by other users. The functions in this file
// keep such a command from leaving a file that the service cannot write.

// owner describes who a database's files belong to. The zero value means unknown, or root.
type owner struct {
	uid, gid int
	mode     fs.FileMode // the mode of the database; zero if it does not exist
}

// ownerOf returns the owner of the database db or, if that does not exist, of its directory.
func ownerOf(db string) (o owner) {
	fi, err := os.Stat(db)
	if err == nil {
		o.mode = fi.Mode().Perm()
	} else if fi, err = os.Stat(filepath.Dir(db)); err != nil {
		return owner{}
	}
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		o.uid, o.gid = int(st.Uid), int(st.Gid)
	}
	return o
}

// isOtherUser reports whether the owner may be unable to write the files that this process creates.
func (o owner) isOtherUser() bool { return o.uid != 0 && o.uid != os.Geteuid() }

// privateMode is the mode of a new database.
const privateMode fs.FileMode = 0o600

// grant gives a file that this process has just created the database's owner, group and mode, whatever the umask. Only root can
// transfer a file. Errors are ignored, because some file systems have neither owners nor modes.
func (o owner) grant(f *os.File) {
	transferred := o.isOtherUser() && f.Chown(o.uid, o.gid) == nil
	if !transferred && o.mode != 0 {
		_ = f.Chown(-1, o.gid)
	}
	_ = f.Chmod(o.mode | privateMode)
}

// open opens the file at path for reading and writing. If the file is missing, it is created for the owner. A symbolic link is
// refused, because the owner could use it to make root write to any file.
func (o owner) open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, privateMode)
	if errors.Is(err, fs.ErrExist) {
		if o.isOtherUser() {
			return os.OpenFile(path, os.O_RDWR|syscall.O_NOFOLLOW, 0)
		}
		return os.OpenFile(path, os.O_RDWR|os.O_CREATE, privateMode)
	}
	if err == nil {
		o.grant(f)
	}
	return f, err
}

// adopt gives the owner an existing file or directory that this process has created, and sets the mode unless that is zero.
func (o owner) adopt(path string, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	if f.Chown(o.uid, o.gid) != nil && mode != 0 {
		_ = f.Chown(-1, o.gid) // see grant
	}
	if mode != 0 {
		err = f.Chmod(mode)
	}
	return errors.Join(err, f.Close())
}

func (o owner) name() string {
	id := strconv.Itoa(o.uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

// creating keeps other goroutines from connecting to a new database while createPrivate has it open. Closing that descriptor
// would release their locks; see the package comment.
var creating sync.Mutex

// createPrivate creates the empty file for a new database, which SQLite would make world-readable. It leaves an existing file
// alone. If root creates the file in another user's directory, it belongs to that user.
func createPrivate(db string) error {
	creating.Lock()
	defer creating.Unlock()

	o := ownerOf(db)
	f, err := os.OpenFile(db, os.O_RDWR|os.O_CREATE|os.O_EXCL, privateMode)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	o.grant(f)
	return f.Close()
}

// walSuffixes name the files that SQLite creates for any connection to a database in WAL mode, also a read-only one. They get the
// database's mode, and its owner if the process is root. Only a connection that can write removes them.
var walSuffixes = []string{"-wal", "-shm"}

// prepareWALFiles is called before the first connection to a database. It makes the -wal and -shm files writable if they were left
// while the database was read-only. It fails with ErrAccess if connecting would create ones that the database's owner cannot write.
func prepareWALFiles(path, abs string) error {
	o, writable := ownerOf(abs), unix.Access(abs, unix.W_OK) == nil
	for _, suffix := range walSuffixes {
		err := unix.Access(abs+suffix, unix.W_OK)
		switch {
		case writable && errors.Is(err, fs.ErrPermission):
			_ = os.Chmod(abs+suffix, o.mode) // if this fails, SQLite reports the missing access
		case !writable && errors.Is(err, fs.ErrNotExist) && o.isOtherUser() && os.Geteuid() != 0 && inWALMode(abs):
			return fmt.Errorf("%w: %s belongs to user %s, who could not write the file %s that this command would create",
				ErrAccess, path, o.name(), filepath.Base(abs)+suffix)
		}
	}
	return nil
}

// shareWALFiles gives the -wal and -shm files the database's group, if a member of that group may have just created them.
func shareWALFiles(abs string) {
	if o := ownerOf(abs); o.isOtherUser() && os.Geteuid() != 0 {
		for _, suffix := range walSuffixes {
			_ = os.Lchown(abs+suffix, -1, o.gid) // fails for the files of other users
		}
	}
}

// inWALMode reads the file format version from the header of a database that this process has not opened.
func inWALMode(abs string) bool {
	f, err := os.Open(abs)
	if err != nil {
		return false
	}
	defer f.Close()
	const offset, wal = 19, 2
	var version [1]byte
	_, err = f.ReadAt(version[:], offset)
	return err == nil && version[0] == wal
}
