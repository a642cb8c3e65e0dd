package sqlite

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// walLook is the last look at the size of the WAL.
type walLook struct {
	mu    sync.Mutex // of who looks
	at    time.Time
	bytes atomic.Int64
}

// WAL is the size of the write-ahead log in bytes, as of the last look. There is one a second at most, since it makes the next
// fsync slower. A store that writes first tries to empty a log of long bytes or more, and waits for nobody in that: its writer
// does so only after a commit, and there may be none while inputs are refused for the log. TestStalledReaderBoundsTheWAL.
func (s *Store) WAL(ctx context.Context, long int64) int64 {
	w := &s.wal
	if !w.mu.TryLock() {
		return w.bytes.Load()
	}
	defer w.mu.Unlock()
	if time.Since(w.at) >= time.Second {
		var size int64
		if fi, err := os.Stat(s.path + "-wal"); err == nil {
			size = fi.Size()
		}
		if size >= long && s.writer != nil && s.emptyWAL(ctx) {
			size = 0
		}
		w.at = time.Now()
		w.bytes.Store(size)
	}
	return w.bytes.Load()
}

// emptyWAL says whether it could.
func (s *Store) emptyWAL(ctx context.Context) bool {
	db := openPool(dsn(s.path, "rw", durable), 1)
	defer db.Close()
	for _, mode := range []string{"PASSIVE", "TRUNCATE"} { // the first copies without holding writers up
		var busy, inLog, done int
		if err := db.QueryRowContext(ctx, "PRAGMA wal_checkpoint("+mode+")").Scan(&busy, &inLog, &done); err != nil || busy != 0 || done < inLog {
			return false
		}
	}
	return true
}
