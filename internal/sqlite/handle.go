package sqlite

import (
	"sync/atomic"
	"time"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// handle calls the functions of SQLite for which the driver has no method, on the writer's connection. Only the goroutine
// that has the connection may use it.
type handle struct {
	db  uintptr
	tls *libc.TLS

	// The last interruptAfter has set these when its time was up.
	expired     chan struct{}
	interrupted atomic.Bool
}

// inTransaction is false once a statement has rolled back the whole transaction, as OR ROLLBACK and an interrupt do. The
// next statement would then commit by itself.
func (h *handle) inTransaction() bool { return lib.Xsqlite3_get_autocommit(h.tls, h.db) == 0 }

func (h *handle) lastRowID() int64      { return lib.Xsqlite3_last_insert_rowid(h.tls, h.db) }
func (h *handle) setLastRowID(id int64) { lib.Xsqlite3_set_last_insert_rowid(h.tls, h.db, id) }

// changes counts the rows that the connection has ever inserted, updated or deleted.
func (h *handle) changes() int64 { return lib.Xsqlite3_total_changes64(h.tls, h.db) }

func (h *handle) violatesDeferredKey() bool { return h.status(lib.SQLITE_DBSTATUS_DEFERRED_FKS) != 0 }

// spills counts the pages that the connection has written before their commit, because its cache was full.
func (h *handle) spills() int32 { return h.status(lib.SQLITE_DBSTATUS_CACHE_SPILL) }

func (h *handle) status(op int32) int32 {
	const size = 2 * 4 // the current and the highest value
	values := h.tls.Alloc(size)
	defer h.tls.Free(size)

	lib.Xsqlite3_db_status(h.tls, h.db, op, values, values+4, 0)
	return *pointerAt[int32](values)
}

// interruptAfter makes every statement fail from d on, until stop is called. It then also calls notify, and closes
// h.expired. The driver could interrupt a statement too, but only before its first row, and with a goroutine for each.
func (h *handle) interruptAfter(d time.Duration, notify func()) (stop func() (expired bool)) {
	expired, stopping, stopped := make(chan struct{}), make(chan struct{}), make(chan struct{})
	h.expired = expired

	timer := time.AfterFunc(d, func() {
		defer close(stopped)
		tls := libc.NewTLS()
		defer tls.Close()

		h.interrupted.Store(true)
		notify()
		close(expired)
		for { // SQLite forgets an interrupt when a statement starts
			lib.Xsqlite3_interrupt(tls, h.db)
			select {
			case <-stopping:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})

	return func() bool {
		if timer.Stop() {
			return false
		}

		close(stopping)
		<-stopped
		h.interrupted.Store(false)
		return true
	}
}
