package sqlite

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"sync"
)

const (
	spareSuffix = ".spare"

	spareBytes    = 1 << 20
	spareForStart = 384 << 10 // the part that a running store never releases
	startBytes    = 512 << 10 // free space for the WAL, its index, the lock files and the first commits

	// workingBytes is the free space that MakeRoom provides, and that Room reserves for acknowledgements and retention.
	workingBytes = 128 << 10
)

// spareFile holds disk space that its store releases when the disk is full. Errors are ignored, because the store works
// without the file, and reports a full disk itself. The methods of a nil spareFile do nothing.
type spareFile struct {
	db string
	mu sync.Mutex
}

func spareSize(db string) int64 {
	file, err := os.Stat(db + spareSuffix)
	if err != nil {
		return 0
	}
	return file.Size()
}

// release shrinks the file until the disk has wantFree bytes free, but not below keep bytes.
func (s *spareFile) release(wantFree, keep int64) {
	s.resize(func(size, free int64) int64 { return min(size, max(keep, size+free-wantFree)) })
}

// refill grows the file up to limit bytes, as far as leaveFree bytes stay free.
func (s *spareFile) refill(limit, leaveFree int64) {
	s.resize(func(size, free int64) int64 { return max(size, min(limit, size+free-leaveFree)) })
}

func (s *spareFile) resize(choose func(size, free int64) int64) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	free, _, err := statfs(filepath.Dir(s.db))
	size := spareSize(s.db)
	target := choose(size, int64(min(free, 1<<40)))
	if err != nil || target == size {
		return
	}

	f, err := ownerOf(s.db).open(s.db + spareSuffix)
	if err != nil {
		return
	}
	defer f.Close()

	if target < size {
		_ = f.Truncate(target)
	} else { // a file system may compress zeros, and fallocate holds no space on ZFS
		_, _ = io.CopyN(io.NewOffsetWriter(f, size), rand.Reader, target-size)
	}
	_ = f.Sync() // ext4 delays both allocating and freeing blocks
}

// MakeRoom releases a little space from the spare file if the disk is full, for a small file next to the database. Write
// does that by itself. See Options.Spare.
func (s *Store) MakeRoom() {
	if s.writer != nil {
		s.writer.spare.release(workingBytes, spareForStart)
	}
}

// Room returns the bytes that new data can take before acknowledgements, retention or the next start would lack space. It
// counts free disk space, free pages, and the space that the WAL and the spare file can release. It may be negative.
func (s *Store) Room(ctx context.Context) (float64, error) {
	free, _, err := s.Disk()
	if err != nil {
		return 0, err
	}
	l, err := s.layout(ctx)
	if err != nil {
		return 0, err
	}

	reserved := l.free*l.pageSize + max(0, spareSize(s.path)-spareForStart)
	if wal, err := os.Stat(s.path + "-wal"); err == nil && wal.Size() <= DefaultWALLimit { // a larger one is held by a reader
		reserved += max(0, wal.Size()-minWALLimit)
	}
	return free + float64(reserved-workingBytes), nil
}

// makeRoom empties the WAL and releases spare space, after a transaction has failed on a full disk.
func (w *writer) makeRoom() {
	err := w.checkpointAfterReaders()
	w.spare.release(workingBytes, spareForStart)
	if IsDiskFull(err) { // the file system does not allocate in advance
		err = w.checkpointAfterReaders()
	}
	if err != nil {
		w.log.Debug("cannot empty the WAL on a full disk", "err", err)
	}
}
