package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrLocked means that another process holds the lock.
var ErrLocked = errors.New("locked")

// Lock is an exclusive file lock between processes on one machine. The kernel releases it when the holder exits or is killed.
type Lock struct{ f *os.File }

// TakeLock acquires the lock file at path and writes holder, a description of this process, into it. If another process
// holds the lock, TakeLock fails with ErrLocked, and the error includes that process's description. path is the name of a
// database plus an extension, and the file belongs to that database's owner.
func TakeLock(path, holder string) (*Lock, error) {
	f, err := ownerOf(strings.TrimSuffix(path, filepath.Ext(path))).open(path)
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
		return nil, fmt.Errorf("%s: %w", path, ErrLocked) // the holder has not written its description yet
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

// Stands reports whether the lock still excludes other processes. Removing the lock file ends the exclusion, because the
// next process creates a new file. The method is part of the public API through outbox.Lock.
func (l *Lock) Stands() bool {
	own, err := l.f.Stat()
	if err != nil {
		return false
	}
	exists, err := os.Stat(l.f.Name())
	return err == nil && os.SameFile(own, exists)
}

// LockHasHolder reports whether a process holds the lock at path, or was killed while holding it. It does not acquire the
// lock, so it never causes a concurrent TakeLock to fail.
func LockHasHolder(path string) bool {
	f, err := os.Stat(path)
	return err == nil && f.Size() > 0 || err != nil && !errors.Is(err, os.ErrNotExist)
}

// Release clears the holder's description and releases the lock. It keeps the file, because removing it would let two
// processes lock two different files with the same name.
func (l *Lock) Release() error {
	_ = l.f.Truncate(0) // if this fails, LockHasHolder stays true, which is safe
	// Close alone keeps the lock while a child process that is being started still has a copy of the descriptor.
	_ = syscall.Flock(int(l.f.Fd()), syscall.LOCK_UN)
	return l.f.Close()
}

// LockHolder returns the holder's description from the database's lock file with the given suffix, such as ".node" or
// ".relay", and whether that process is still running. The description is empty if the lock was never held or was released
// cleanly. LockHolder tests the lock by trying to acquire it, so it holds the lock briefly if the holder was killed.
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

// takeLocks holds the lock files of a database's long-running processes until unlock is called, or fails with ErrLocked.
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
		l, err := TakeLock(abs+suffix, fmt.Sprintf("%d (%s)", os.Getpid(), action))
		if err != nil {
			return unlock, err
		}
		held = append(held, l)
	}
	return unlock, nil
}
