package sqlite

import (
	"errors"

	"golang.org/x/sys/unix"
)

// allocate reserves disk blocks for a range of a file without changing its size. Not every file system supports it.
func allocate(fd int, offset, length int64) error {
	for {
		if err := unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, offset, length); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
