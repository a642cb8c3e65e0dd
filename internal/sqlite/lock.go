package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// ErrLocked: another process holds the lock.
var ErrLocked = errors.New("locked")

// Lock is exclusive among processes on one machine; the kernel releases it when its holder ends, however it ends.
type Lock struct{ f *os.File }

// TakeLock takes the lock file at path or fails with ErrLocked and the holder's own words. path must not be a database:
// see the package comment.
func TakeLock(path, holder string) (*Lock, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		defer f.Close()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		b := make([]byte, 256)
		n, _ := f.Read(b)
		if current := strings.TrimSpace(string(b[:n])); current != "" {
			return nil, fmt.Errorf("%s: %w by %s", path, ErrLocked, current)
		}
		return nil, fmt.Errorf("%s: %w", path, ErrLocked) // by one that is just writing its words
	}
	err = f.Truncate(0)
	if err == nil {
		_, err = f.WriteAt([]byte(holder+"\n"), 0)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return &Lock{f}, nil
}

// Stands reports whether the lock still excludes other processes. It does not once its file was removed, because the next
// process creates another. The name is public through outbox.Lock.
func (l *Lock) Stands() bool {
	own, err := l.f.Stat()
	if err != nil {
		return false
	}
	exists, err := os.Stat(l.f.Name())
	return err == nil && os.SameFile(own, exists)
}

// LockHasHolder says whether a process holds the lock at path, or was killed while it did. It leaves the lock alone: one that tries to
// take it meanwhile gets it.
func LockHasHolder(path string) bool {
	f, err := os.Stat(path)
	return err == nil && f.Size() > 0 || err != nil && !errors.Is(err, os.ErrNotExist)
}

// Release gives the lock up and takes the holder's words with it. The file stays: removing it would let two processes hold
// locks on two files of one name.
func (l *Lock) Release() error {
	_ = l.f.Truncate(0) // if this fails, LockHasHolder stays true, which is safe
	// Close alone keeps the lock while a child process that is being started still has a copy of the descriptor.
	_ = syscall.Flock(int(l.f.Fd()), syscall.LOCK_UN)
	return l.f.Close()
}

// LockHolder says who has the lock file of a database with this ending (.node, .relay), in the holder's own words, and whether
// that process still runs; "": nobody, or it ended in order. Only where the holder was killed is the lock taken for a
// moment, to find that out.
func LockHolder(db, suffix string) (current string, runs bool, err error) {
	abs, err := realPath(db)
	if err != nil {
		return "", false, err
	}
	f, err := os.Open(abs + suffix)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return "", false, nil
	}
	if err != nil {
		return "", false, err
	}
	defer f.Close()
	b := make([]byte, 256)
	n, _ := f.Read(b)
	if current = strings.TrimSpace(string(b[:n])); current == "" {
		return "", false, nil
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return current, true, nil
	}
	return current, false, err
}

// takeLocks takes the lock files of a database's long-running processes until unlock is called, or fails with ErrLocked.
// An upgrade must hold the write lock first, or two upgrades would mistake each other for such a process.
func takeLocks(abs string, suffixes []string, action string) (unlock func() error, err error) {
	var held []*Lock
	unlock = func() error {
		var errs []error
		for _, l := range held {
			errs = append(errs, l.Release())
		}
		return errors.Join(errs...)
	}
	for _, suffix := range suffixes {
		l, err := TakeLock(abs+suffix, fmt.Sprintf("%d, which %s", os.Getpid(), action))
		if err != nil {
			return unlock, err
		}
		held = append(held, l)
	}
	return unlock, nil
}
