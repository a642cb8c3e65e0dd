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

// dropCache makes the next reads of a synced file reach the disk. It is only advice to the kernel.
func dropCache(fd int) { _ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) }
