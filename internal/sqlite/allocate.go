package sqlite

import (
	"encoding/binary"
	"math"
	"unsafe"

	"golang.org/x/sys/unix"
	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Deleting rows needs room in the WAL, and reusing the WAL needs a checkpoint. So that both work on a full disk, the
// writer's VFS allocates disk blocks in advance: for new pages of the main file before they are committed, and for the
// start of the WAL. The sizes of the files do not change.

const (
	// allocateAhead is the space that is allocated beyond the committed pages. Each checkpoint releases the unused
	// part.
	allocateAhead = 128 << 10

	smallGrowth = 32 << 10 // the most by which a commit may grow the database into the last allocateAhead bytes

	// See sqlite.org/fileformat2.html#wal_file_format.
	walHeaderSize   = 32
	frameHeaderSize = 24
)

// mainFile tracks the disk space of the database's main file for one connection.
type mainFile struct {
	fd       int // owned by SQLite
	dir      string
	pageSize int64

	committed, committing int64 // bytes of the database after the last commit, and after the one in progress
	allocated, blocks     int64 // bytes allocated, valid while the file has that number of blocks
}

// admits reports whether a write to the WAL may proceed. It refuses the header of a commit frame if the disk has no room
// for the database size in that header.
func (m *mainFile) admits(data []byte, offset int64) bool {
	if len(data) != frameHeaderSize || (offset-walHeaderSize)%(frameHeaderSize+m.pageSize) != 0 {
		return true
	}

	size := int64(binary.BigEndian.Uint32(data[4:])) * m.pageSize
	if size == 0 || size == m.committing { // SQLite may write a header again, when it is too late to refuse
		return true
	}

	m.committing = size
	return size <= m.committed || m.grow(size)
}

// grow allocates the first size bytes of the file. It returns false only if the disk is full.
func (m *mainFile) grow(size int64) bool {
	var file unix.Stat_t
	if unix.Fstat(m.fd, &file) != nil {
		return true
	}
	if file.Blocks != m.blocks { // a checkpoint, possibly by another process, has truncated it
		m.allocated = 0
	}

	have := max(file.Size, m.allocated)
	if size <= have {
		return true
	}

	// A failed allocation can keep the blocks that it got, so check first.
	reachable := float64(max(have, m.committed)) + m.freeBytes()
	if reachable >= float64(size+allocateAhead) {
		size += allocateAhead
	} else if size-max(have, m.committed) > smallGrowth {
		return false
	}
	if IsDiskFull(allocate(m.fd, have, size-have)) {
		return false
	}

	if unix.Fstat(m.fd, &file) == nil {
		m.allocated, m.blocks = size, file.Blocks
	}
	return true
}

// emptyWAL truncates the WAL after a checkpoint, but leaves it minWALLimit bytes of disk space.
func (b *walBuffer) emptyWAL(tls *libc.TLS, file uintptr) int32 {
	fd := descriptorOf(file)
	var wal unix.Stat_t
	if b.main.freeBytes() >= minWALLimit+allocateAhead || unix.Fstat(fd, &wal) != nil {
		rc := flushAndCall(tls, file, b, b.base.FxTruncate, int64(0))
		_ = allocate(fd, 0, minWALLimit) // otherwise each write allocates its own blocks
		return rc
	}
	if wal.Size == 0 {
		return lib.SQLITE_OK
	}

	// Another program may take any block that is released now. A WAL without a header is empty too. That must be durable
	// before the truncation, or a recovery would apply the remaining frames over newer pages.
	header := b.data[:walHeaderSize]
	clear(header)
	rc := writeBuffered(tls, file, uintptr(unsafe.Pointer(&header[0])), walHeaderSize, 0)
	if rc == lib.SQLITE_OK {
		rc = syncBuffered(tls, file, lib.SQLITE_SYNC_FULL)
	}
	if rc != lib.SQLITE_OK || wal.Size <= minWALLimit {
		return rc
	}
	if rc := flushAndCall(tls, file, b, b.base.FxTruncate, int64(minWALLimit)); rc != lib.SQLITE_OK {
		return rc
	}
	return syncBuffered(tls, file, lib.SQLITE_SYNC_FULL) // ext4 frees the blocks with its next journal commit
}

// descriptorOf returns the file descriptor of a sqlite3_file that the default VFS has opened.
func descriptorOf(file uintptr) int { return int(pointerAt[lib.TunixFile](file).Fh) }

// freeBytes returns the free space on the file's disk, or +Inf if it is unknown.
func (m *mainFile) freeBytes() float64 {
	free, _, err := statfs(m.dir)
	if err != nil {
		return math.Inf(1)
	}
	return free
}
