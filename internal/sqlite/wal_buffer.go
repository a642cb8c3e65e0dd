package sqlite

import (
	"strconv"
	"sync"
	"sync/atomic"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// SQLite writes each page of a commit with two system calls, which together take about a quarter of a small commit's time.
// The writer's connection therefore uses a VFS that collects adjacent writes to the WAL and passes them on together. The bytes,
// their order and the fsync stay the same.
//
// Writes are collected only during a COMMIT. With synchronous=FULL, SQLite syncs the WAL before it publishes the commit, and the
// sync empties the buffer. Pages that a large transaction spills earlier are written at once: after a rollback, another process
// may write to the same offsets.

const (
	walBufferSize  = 96 << 10 // SQLite's own VFS writes less than 128 KiB at a time
	blockSize      = 4 << 10
	walBufferVFS   = "postrider\x00"
	walBufferParam = "wal_buffer\x00"
)

// walBuffer belongs to one connection, and is used only by the goroutine that runs that connection's statements.
type walBuffer struct {
	id         int64
	db         uintptr // the connection's sqlite3, which the driver does not reveal
	collecting bool
	size       int64  // the size of the file, as far as this buffer has written it
	data       []byte // lives in C memory, while the WAL is open
	offset     int64  // the position of data in the file; after a commit, near the end of the log

	main mainFile
	base *lib.Tsqlite3_io_methods // the default VFS's methods for the WAL
}

var (
	lastWALBuffer    atomic.Int64
	walBuffersByID   sync.Map // int64 → *walBuffer
	walBuffersByFile sync.Map // address of a sqlite3_file → *walBuffer

	defaultVFS          *lib.Tsqlite3_vfs
	bufferedMethods     uintptr // address of a sqlite3_io_methods
	bufferedMethodsOnce sync.Once
)

// newWALBuffer returns a buffer, and the DSN parameters of the one connection that may use it. The caller must call release.
func newWALBuffer() (b *walBuffer, params string) {
	b = &walBuffer{id: lastWALBuffer.Add(1)}
	walBuffersByID.Store(b.id, b)
	return b, "&vfs=postrider&wal_buffer=" + strconv.FormatInt(b.id, 10)
}

func (b *walBuffer) release() { walBuffersByID.Delete(b.id) }

// during collects the writes of commit. Whatever a failed commit leaves in the buffer is discarded.
func (b *walBuffer) during(commit func() error) error {
	b.collecting = true
	defer func() { b.collecting, b.data = false, b.data[:0] }()

	b.main.committing = 0
	err := commit()
	if err == nil {
		b.main.committed = b.main.committing
	}
	return err
}

// registerWALBufferVFS registers a copy of the default VFS that opens the WAL with the methods below.
func registerWALBufferVFS(tls *libc.TLS) {
	defaultVFS = pointerAt[lib.Tsqlite3_vfs](lib.Xsqlite3_vfs_find(tls, 0))
	vfs := *defaultVFS
	vfs.FzName, vfs.FxOpen = cString(walBufferVFS), cFunc(openBuffered)
	lib.Xsqlite3_vfs_register(tls, cCopy(tls, vfs), 0)
}

func openBuffered(tls *libc.TLS, vfs, name, file uintptr, flags int32, outFlags uintptr) int32 {
	rc := goFunc[func(*libc.TLS, uintptr, uintptr, uintptr, int32, uintptr) int32](defaultVFS.FxOpen)(tls, vfs, name, file, flags, outFlags)
	if rc != lib.SQLITE_OK || flags&lib.SQLITE_OPEN_WAL == 0 {
		return rc
	}
	b := bufferNamedIn(tls, name)
	if b == nil {
		return rc
	}
	f := pointerAt[lib.Tsqlite3_file](file)
	b.base = pointerAt[lib.Tsqlite3_io_methods](f.FpMethods)
	b.main.fd = descriptorOf(lib.Xsqlite3_database_file_object(tls, name))
	bufferedMethodsOnce.Do(func() { // the default VFS has the same methods for every WAL
		m := *b.base
		m.FxWrite, m.FxRead, m.FxSync = cFunc(writeBuffered), cFunc(readBuffered), cFunc(syncBuffered)
		m.FxTruncate, m.FxFileSize, m.FxClose = cFunc(truncateBuffered), cFunc(sizeBuffered), cFunc(closeBuffered)
		bufferedMethods = cCopy(tls, m)
	})
	b.data = libc.GoBytes(cAlloc(tls, walBufferSize), walBufferSize)[:0]
	walBuffersByFile.Store(file, b)
	f.FpMethods = bufferedMethods
	return rc
}

// bufferNamedIn returns the buffer in the parameters of a sqlite3_filename, or nil.
func bufferNamedIn(tls *libc.TLS, name uintptr) *walBuffer {
	found, _ := walBuffersByID.Load(lib.Xsqlite3_uri_int64(tls, name, cString(walBufferParam), 0))
	b, _ := found.(*walBuffer)
	return b
}

type readWriteFunc = func(tls *libc.TLS, file, data uintptr, n int32, offset int64) int32

func bufferOf(file uintptr) *walBuffer {
	b, _ := walBuffersByFile.Load(file)
	return b.(*walBuffer)
}

// flush writes the collected bytes. They are dropped even if that fails, because SQLite then abandons the commit.
func (b *walBuffer) flush(tls *libc.TLS, file uintptr) int32 {
	data, offset := b.data, b.offset
	b.data = b.data[:0]

	for len(data) > 0 {
		// Linux caches the new part of a file in folios as large as the write. It would count such a folio as written
		// whenever a later commit changes a part of it, so the WAL grows by one block at a time.
		n := min(int64(len(data)), (max(offset, b.size)/blockSize+1)*blockSize-offset)
		rc := goFunc[readWriteFunc](b.base.FxWrite)(tls, file, uintptr(unsafe.Pointer(&data[0])), int32(n), offset)
		if rc != lib.SQLITE_OK {
			return rc
		}

		data, offset = data[n:], offset+n
		b.size = max(b.size, offset)
	}
	return lib.SQLITE_OK
}

func writeBuffered(tls *libc.TLS, file, data uintptr, n int32, offset int64) int32 {
	b := bufferOf(file)
	if offset != b.offset+int64(len(b.data)) || len(b.data)+int(n) > walBufferSize {
		if rc := b.flush(tls, file); rc != lib.SQLITE_OK {
			return rc
		}
	}
	if !b.collecting {
		return goFunc[readWriteFunc](b.base.FxWrite)(tls, file, data, n, offset)
	}
	if !b.main.admits(libc.GoBytes(data, int(n)), offset) {
		return lib.SQLITE_FULL
	}
	if len(b.data) == 0 {
		b.offset = offset
	}
	b.data = append(b.data, libc.GoBytes(data, int(n))...) // a page has at most 64 KiB, so it fits
	return lib.SQLITE_OK
}

func readBuffered(tls *libc.TLS, file, data uintptr, n int32, offset int64) int32 {
	b := bufferOf(file)
	if rc := b.flush(tls, file); rc != lib.SQLITE_OK {
		return rc
	}
	return goFunc[readWriteFunc](b.base.FxRead)(tls, file, data, n, offset)
}

func syncBuffered(tls *libc.TLS, file uintptr, flags int32) int32 {
	b := bufferOf(file)
	return flushAndCall(tls, file, b, b.base.FxSync, flags)
}

func truncateBuffered(tls *libc.TLS, file uintptr, size int64) int32 {
	b := bufferOf(file)
	b.size = min(b.size, size)
	if size == 0 {
		return b.emptyWAL(tls, file)
	}
	return flushAndCall(tls, file, b, b.base.FxTruncate, size)
}

func sizeBuffered(tls *libc.TLS, file, size uintptr) int32 {
	b := bufferOf(file)
	return flushAndCall(tls, file, b, b.base.FxFileSize, size)
}

func flushAndCall[T any](tls *libc.TLS, file uintptr, b *walBuffer, method uintptr, arg T) int32 {
	if rc := b.flush(tls, file); rc != lib.SQLITE_OK {
		return rc
	}
	return goFunc[func(*libc.TLS, uintptr, T) int32](method)(tls, file, arg)
}

func closeBuffered(tls *libc.TLS, file uintptr) int32 {
	b := bufferOf(file)
	walBuffersByFile.Delete(file)
	libc.Xfree(tls, uintptr(unsafe.Pointer(unsafe.SliceData(b.data))))
	b.data = nil
	return goFunc[func(*libc.TLS, uintptr) int32](b.base.FxClose)(tls, file)
}
