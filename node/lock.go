package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"postrider/internal/sqlite"
)

// takeLock takes the lock that allows one process of a role, "node" or "fold", per database.
func takeLock(db, role string) (*sqlite.Lock, error) {
	host, err := os.Hostname()
	if err != nil {
		host = "?"
	}
	lock, err := sqlite.TakeLock(lockPath(db, role), fmt.Sprintf("%d@%s", os.Getpid(), host))
	if errors.Is(err, sqlite.ErrLocked) {
		err = fmt.Errorf("%s has a running %s: %w", db, role, err)
	}
	return lock, err
}

// checkUnlocked fails if a process holds the lock. It creates no file.
func checkUnlocked(db, role string) error {
	if _, err := os.Stat(lockPath(db, role)); err != nil {
		return nil
	}
	lock, err := takeLock(db, role)
	if err != nil {
		return err
	}
	return lock.Release()
}

// lockPath resolves symbolic links, so that all paths to one database share a lock.
func lockPath(db, role string) string {
	if resolved, err := filepath.EvalSymlinks(db); err == nil {
		db = resolved
	} else if dir, err := filepath.EvalSymlinks(filepath.Dir(db)); err == nil {
		db = filepath.Join(dir, filepath.Base(db))
	}
	return db + "." + role
}
