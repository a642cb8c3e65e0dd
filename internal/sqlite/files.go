package sqlite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// realPath returns path as an absolute path with symbolic links resolved. The file need not exist.
func realPath(path string) (string, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}

	for range 40 { // Linux's limit on symbolic links in a path
		real, err := filepath.EvalSymlinks(abs)
		if err == nil {
			return real, nil
		}
		if errors.Is(err, syscall.ENOTDIR) {
			return abs, nil // the caller gets this error when it uses the path
		}
		if !errors.Is(err, os.ErrNotExist) {
			return "", err
		}

		target, err := os.Readlink(abs)
		if err != nil { // a missing file rather than a dangling link
			dir, err := filepath.EvalSymlinks(filepath.Dir(abs))
			if err != nil {
				return abs, nil // the directory is missing too
			}
			return filepath.Join(dir, filepath.Base(abs)), nil
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(abs), target)
		}
		abs = target
	}
	return "", fmt.Errorf("too many symbolic links")
}

// SidePath returns the path of the database's side file with the given suffix. The database need not exist.
func SidePath(db, suffix string) string {
	if real, err := realPath(db); err == nil { // otherwise opening the database fails too
		db = real
	}
	return db + suffix
}

// writeFile atomically and durably replaces the file at path with one that belongs to o.
func writeFile(path string, b []byte, o owner) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	o.grant(f)
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncFile(filepath.Dir(path))
}

// syncFile fsyncs a file or a directory. Do not use it on an open database; see the package comment.
func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// inode returns a file's inode number, which distinguishes the file from a copy. It returns 0 if the number is unavailable
// or unstable: FAT, exFAT and FUSE file systems renumber their files on each mount.
func inode(path string) uint64 {
	fi, err := os.Stat(path)
	var disk unix.Statfs_t
	if err != nil || unix.Statfs(path, &disk) != nil {
		return 0
	}
	switch disk.Type {
	case 0x4d44, 0x2011bab0, 0x65735546:
		return 0
	}
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

func sameFile(a, b string) bool {
	x, err := os.Stat(a)
	y, exists := os.Stat(b)
	return err == nil && exists == nil && os.SameFile(x, y)
}
