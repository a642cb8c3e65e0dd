// Package sqlsteps counts the steps of SQLite's virtual machine for each statement. Unlike time, the counts are
// repeatable. Unlike query plans, they also reveal a search by an index that selects too many rows.
package sqlsteps

import (
	"path/filepath"
	"sync"
	"testing"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Counter holds the counts of all connections to one database.
type Counter struct {
	mu    sync.Mutex
	steps map[string]int
}

var counters sync.Map // by the path of the database

var register = sync.OnceFunc(func() {
	tls := libc.NewTLS()
	defer tls.Close()
	lib.Xsqlite3_auto_extension(tls, address(onOpen))
})

// New returns a counter, and the path at which the caller must create the database.
func New(t testing.TB) (c *Counter, path string) {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	register()
	c, path = &Counter{steps: map[string]int{}}, filepath.Join(dir, "counted.db")
	counters.Store(path, c)
	t.Cleanup(func() { counters.Delete(path) })
	return c, path
}

// Take returns the steps of each statement since the last call. They include its foreign key checks.
func (c *Counter) Take() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()

	steps := c.steps
	c.steps = map[string]int{}
	return steps
}

func counterOf(tls *libc.TLS, db uintptr) (*Counter, bool) {
	value, _ := counters.Load(libc.GoString(lib.Xsqlite3_db_filename(tls, db, 0)))
	c, ok := value.(*Counter)
	return c, ok
}

func onOpen(tls *libc.TLS, db, _, _ uintptr) int32 {
	if _, ok := counterOf(tls, db); !ok {
		return lib.SQLITE_OK
	}
	return lib.Xsqlite3_trace_v2(tls, db, lib.SQLITE_TRACE_PROFILE, address(onFinish), db)
}

func onFinish(tls *libc.TLS, _ uint32, db, statement, _ uintptr) int32 {
	if c, ok := counterOf(tls, db); ok {
		steps := lib.Xsqlite3_stmt_status(tls, statement, lib.SQLITE_STMTSTATUS_VM_STEP, 1)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.steps[libc.GoString(lib.Xsqlite3_sql(tls, statement))] += int(steps)
	}
	return 0
}

// address turns a top-level function into a callback for the transpiled C code.
func address[F any](callback F) uintptr { return *(*uintptr)(unsafe.Pointer(&callback)) }
