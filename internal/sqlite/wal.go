package sqlite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/retry"

	lib "modernc.org/sqlite/lib"
)

// The writer keeps the WAL within a limit. Shortly before checkpointBytes, it uses a pause for a checkpoint, and from there
// SQLite starts its own. Above the limit, the writer truncates the file. A checkpoint writes a whole disk block for each
// scattered page, so fewer checkpoints write less, although each takes longer.
const (
	// DefaultWALLimit applies unless LimitWAL or a low disk changes it.
	DefaultWALLimit = 6 << 20

	minWALLimit = 240 << 10

	// MaxWALLimit is the largest result of LimitWAL.
	MaxWALLimit = 48 << 20
)

// checkpointBytes leaves a part of a limit for a large transaction.
func checkpointBytes(limit int64) int64 { return limit - min(limit/3, 4<<20) }

// LimitWAL sets the size that the WAL file normally stays within, and returns the effective limit, which is between
// 240 KiB and MaxWALLimit. A larger file is truncated in the background. A large transaction or a long read can
// exceed the limit. LimitWAL is safe for concurrent use and does not block.
func (s *Store) LimitWAL(bytes int64) int64 {
	bytes = min(max(bytes, minWALLimit), MaxWALLimit)
	if w := s.writer; w != nil && w.walLimit.Swap(bytes) != bytes {
		select {
		case w.walLimitChanged <- struct{}{}:
		default:
		}
	}
	return bytes
}

// applyWALLimit sets the threshold of SQLite's automatic checkpoint.
func (l *connection) applyWALLimit(ctx context.Context, limit int64) error {
	_, err := l.conn.ExecContext(ctx, fmt.Sprint("PRAGMA wal_autocheckpoint = ", checkpointBytes(limit)/l.walBuffer.main.pageSize))
	if err == nil {
		l.walTarget = limit
	}
	return err
}

// adaptToDisk keeps the WAL, which has walBytes, to a quarter of the space that it could take. It also refills the spare
// file once there is space.
func (w *writer) adaptToDisk(walBytes int64) {
	w.spare.refill(spareBytes, spareBytes)

	share := (w.walBuffer.main.freeBytes() + float64(walBytes)) / 4
	limit := w.walLimit.Load()
	for float64(limit) > share && limit > minWALLimit { // halving keeps the limit from changing with every commit
		limit = max(limit/2, minWALLimit)
	}
	if limit == w.walTarget {
		return
	}

	if err := w.applyWALLimit(context.Background(), limit); err != nil {
		w.log.Debug("cannot set the checkpoint threshold; will retry", "err", err)
	}
}

// walCheckInterval is how often the writer checks the size of the WAL. Checking on every commit would slow fsync down:
// after a stat, Linux stores new timestamps with the file's next write.
const walCheckInterval = 50 * time.Millisecond

var truncateBackoff = retry.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}

// checkpointInPause copies the WAL to the main file while no write is waiting. SQLite's own checkpoint runs inside a COMMIT, so
// the caller of that write waits for it, several times as long as for the commit itself.
func (w *writer) checkpointInPause() {
	if w.waiting() > 0 {
		return
	}
	now := w.o.Clocks.Wall()
	w.groupStarted.Store(&now) // a checkpoint that hangs blocks writes too
	defer w.groupStarted.Store(nil)
	if err := w.exec("PRAGMA wal_checkpoint(PASSIVE)"); err != nil {
		w.log.Debug("checkpoint failed; will retry after the next commit", "err", err)
	}
}

// outgrewWAL reports whether the last write to the WAL was beyond its limit. A transaction writes to it before the commit
// if its changes exceed SQLite's cache of 2 MiB.
func (w *writer) outgrewWAL() bool { return w.walBuffer.offset > w.walTarget }

// truncateWAL empties a WAL that has outgrown its limit. SQLite's automatic checkpoint never waits, so with constantly
// overlapping readers the WAL would never restart. This checkpoint blocks writers for up to 50 ms until the current
// readers finish; new readers do not need the WAL meanwhile. It backs off while a long-running reader blocks it. It runs
// after the group's writes have returned.
func (w *writer) truncateWAL() {
	now := time.Now()
	if w.conn == nil || now.Before(w.nextWALCheck) {
		return
	}
	w.nextWALCheck = now.Add(walCheckInterval)
	fi, err := os.Stat(w.path + "-wal") // stat opens no descriptor, so it releases no locks
	if err != nil {
		return
	}
	if w.adaptToDisk(fi.Size()); fi.Size() <= w.walTarget {
		w.truncateFailures = 0 // another connection may have emptied it
		return
	}
	if err := w.checkpointAfterReaders(); err == nil {
		w.truncateFailures = 0
	} else {
		w.nextWALCheck = time.Now().Add(truncateBackoff.Limit(w.truncateFailures))
		w.truncateFailures++
		w.log.Debug("cannot truncate the WAL; will retry", "bytes", fi.Size(), "err", err)
	}
}

// checkpointAfterReaders is like checkpoint, but waits up to 50 ms for the current readers.
func (w *writer) checkpointAfterReaders() error {
	if err := w.exec("PRAGMA busy_timeout = 50"); err != nil {
		return err
	}
	return errors.Join(w.checkpoint(context.Background()), w.exec("PRAGMA busy_timeout = 0"))
}

var errWALInUse = errors.New("the WAL is in use by a reader or another process")

// checkpoint copies the whole WAL to the main file, fsyncs both, and truncates the WAL. It fails with errWALInUse if it is
// blocked for longer than the current busy_timeout, which is usually 0.
func (w *writer) checkpoint(ctx context.Context) error {
	if err := w.o.fault("checkpoint"); err != nil {
		return err
	}
	var busy, inLog, done int
	err := w.conn.QueryRowContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &inLog, &done)
	if busy != 0 || resultCode(err)&0xff == lib.SQLITE_BUSY {
		return errWALInUse
	}
	return err
}

// walSizeCache holds the last measured size of the WAL.
type walSizeCache struct {
	mu        sync.Mutex // held while measuring
	checkedAt time.Time
	bytes     atomic.Int64
}

// WAL returns the size of the write-ahead log in bytes. It measures at most once a second, because a stat slows the next
// fsync. long is a threshold in bytes: if the log has reached it, a writable store first tries to truncate the log without
// waiting. The writer truncates only after a commit, and there may be no commits while inputs are rejected because of the log's
// size (TestStalledReaderBoundsTheWAL).
func (s *Store) WAL(ctx context.Context, long int64) int64 {
	w := &s.wal
	if !w.mu.TryLock() {
		return w.bytes.Load()
	}
	defer w.mu.Unlock()
	if time.Since(w.checkedAt) >= time.Second {
		var size int64
		if fi, err := os.Stat(s.path + "-wal"); err == nil {
			size = fi.Size()
		}
		if size >= long && s.writer != nil && s.tryTruncateWAL(ctx) {
			size = 0
		}
		w.checkedAt = time.Now()
		w.bytes.Store(size)
	}
	return w.bytes.Load()
}

// tryTruncateWAL checkpoints and truncates the WAL without waiting, and reports whether it succeeded.
func (s *Store) tryTruncateWAL(ctx context.Context) bool {
	db := openPool(dsn(s.path, "rw", durableParams), 1)
	defer db.Close()
	for _, mode := range []string{"PASSIVE", "TRUNCATE"} { // PASSIVE copies the frames without blocking writers
		var busy, inLog, done int
		if err := db.QueryRowContext(ctx, "PRAGMA wal_checkpoint("+mode+")").Scan(&busy, &inLog, &done); err != nil || busy != 0 || done < inLog {
			return false
		}
	}
	return true
}
