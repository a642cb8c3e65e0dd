package tool

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// createIn creates a file in the tools' directory with create, and first the directory if it is missing. If root
// creates the directory, it belongs to the owner of its parent, so that a service can still use it afterwards.
func createIn(dir string, create func() (*os.File, error)) (*os.File, error) {
	f, err := create()
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}

	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if parent, err := os.Stat(filepath.Dir(dir)); err == nil && os.Geteuid() == 0 {
		if owner, ok := parent.Sys().(*syscall.Stat_t); ok {
			_ = os.Lchown(dir, int(owner.Uid), int(owner.Gid)) // some file systems have no owners
		}
	}
	return create()
}
