package sqlite

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	lib "modernc.org/sqlite/lib"
)

// walLimit is above the 1,000 pages at which SQLite starts its own checkpoint, and a large transaction.
const walLimit = 6 << 20

// trimEvery is how often the size of the WAL is asked for. Not with each commit: Linux stores new times with the next write of a
// file that was asked about, and that makes its fsync slower.
const trimEvery = 50 * time.Millisecond

// trim empties a WAL that outgrew its limit. SQLite's own checkpoint, after each commit, never waits: beside readers that
// overlap without end the WAL finds no moment to start over. This one holds writers up, at most 50 ms, until the readers
// of the moment are gone; new ones need no WAL meanwhile. A long reader makes it try less and less often. Units are
// answered before.
func (w *writer) trim() {
	now := time.Now()
	if w.conn == nil || now.Before(w.trimAt) {
		return
	}
	w.trimAt = now.Add(trimEvery)
	fi, err := os.Stat(w.path + "-wal") // opens nothing, so drops no locks
	if err != nil || fi.Size() <= walLimit {
		return
	}
	err = w.control("PRAGMA busy_timeout = 50")
	if err == nil {
		err = errors.Join(w.checkpoint(context.Background()), w.control("PRAGMA busy_timeout = 0"))
	}
	if err == nil {
		w.trimWait = 0
	} else {
		w.trimWait = min(max(2*w.trimWait, 100*time.Millisecond), 10*time.Second)
		w.trimAt = time.Now().Add(w.trimWait)
		w.log.Debug("the WAL stays long", "bytes", fi.Size(), "err", err)
	}
}

var errInUse = errors.New("the WAL is in use by a reader or another process")

// checkpoint copies the whole WAL to the main file, both fsynced, and empties it. It fails with errInUse when somebody is
// in the way for longer than the busy_timeout of the moment, mostly 0.
func (w *writer) checkpoint(ctx context.Context) error {
	if err := w.o.fault("checkpoint"); err != nil {
		return err
	}
	var busy, inLog, done int
	err := w.conn.QueryRowContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &inLog, &done)
	if busy != 0 || code(err)&0xff == lib.SQLITE_BUSY {
		return errInUse
	}
	return err
}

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
