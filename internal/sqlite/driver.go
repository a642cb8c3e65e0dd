package sqlite

import (
	"database/sql"
	"net/url"
	"sync"
	"unsafe"

	"modernc.org/libc"
	"modernc.org/sqlite"
	lib "modernc.org/sqlite/lib"
)

// minVersion is the first SQLite version without the WAL-reset bug.
const minVersion = 3_051_003

func sqliteVersion() int { return lib.SQLITE_VERSION_NUMBER }

// configureDriver sets the driver's process-wide options before its first connection: commits call fdatasync, as in C
// SQLite, and the main file uses open file description locks. Where either is unavailable (macOS), the default stays.
var configureDriver = sync.OnceFunc(func() {
	_, _ = sqlite.OFDLocking(true)
	_, _ = sqlite.Fdatasync(true)
	tls := libc.NewTLS()
	defer tls.Close()
	enableStablePlans(tls)
	registerWALBufferVFS(tls)
})

// fullSync makes SQLite flush the drive's cache on macOS, where a plain fsync does not. Other systems ignore these pragmas.
// Read-only connections get them too, because VACUUM INTO writes a backup through one.
const fullSync = "&_pragma=fullfsync(1)&_pragma=checkpoint_fullfsync(1)"

// dsn returns the data source name as a file URI. With a plain path, SQLite would ignore mode.
func dsn(abs, mode, params string) string {
	u := url.URL{Scheme: "file", Path: abs}
	return u.String() + "?mode=" + mode + fullSync + params
}

func openPool(dsn string, n int) *sql.DB {
	db, err := sql.Open("sqlite", dsn)
	if err != nil {
		panic(err) // sql.Open fails only if the driver is not registered
	}
	db.SetMaxOpenConns(n)
	db.SetMaxIdleConns(n)
	return db
}

// enableStablePlans turns on the query planner stability guarantee for all later connections
// (sqlite.org/queryplanner-ng.html#qpstab). Without it, a prepared statement is recompiled whenever its LIMIT is bound,
// and whenever a value changes to or from 0 or 1 (TestStatementsAreCompiledOnce). In return, a query can use a partial
// index only if it spells out the index's condition. The driver has no option for this, so SQLite is called directly.
func enableStablePlans(tls *libc.TLS) { lib.Xsqlite3_auto_extension(tls, cFunc(onOpen)) }

func onOpen(tls *libc.TLS, db, _, _ uintptr) int32 {
	const size = 3 * 8 // at most three variadic arguments
	args := tls.Alloc(size)
	defer tls.Free(size)
	// The writer's cached statements would use up the default pool for small allocations, and every cursor would then need malloc.
	// If the larger pool cannot be set up, the default stays.
	if name := lib.Xsqlite3_db_filename(tls, db, 0); lib.Xsqlite3_uri_parameter(tls, name, cString(walBufferParam)) != 0 {
		const slotSize, slots = 1200, 500
		lib.Xsqlite3_db_config(tls, db, lib.SQLITE_DBCONFIG_LOOKASIDE, libc.VaList(args, uintptr(0), int32(slotSize), int32(slots)))
	}
	return lib.Xsqlite3_db_config(tls, db, lib.SQLITE_DBCONFIG_ENABLE_QPSG, libc.VaList(args, int32(1), uintptr(0)))
}

// cFunc returns a top-level function as a function pointer of the transpiled C code, which is its Go func value.
func cFunc[F any](f F) uintptr { return *(*uintptr)(unsafe.Pointer(&f)) }

// goFunc is the inverse of cFunc.
func goFunc[F any](p uintptr) F { return *(*F)(unsafe.Pointer(&p)) }

// cString returns the address of a string constant that ends with a NUL byte.
func cString(constant string) uintptr { return uintptr(unsafe.Pointer(unsafe.StringData(constant))) }

// cAlloc allocates memory that SQLite may access. In a program that is built with -race, access to Go memory through a uintptr
// is a fatal error.
func cAlloc(tls *libc.TLS, size uintptr) uintptr {
	address := libc.Xmalloc(tls, libc.Tsize_t(size))
	if address == 0 {
		panic("sqlite: out of memory")
	}
	return address
}

// cCopy returns the address of a copy of v that is never freed.
func cCopy[T any](tls *libc.TLS, v T) uintptr {
	address := cAlloc(tls, unsafe.Sizeof(v))
	*pointerAt[T](address) = v
	return address
}

// pointerAt returns a pointer to memory that SQLite owns.
func pointerAt[T any](address uintptr) *T { return *(**T)(unsafe.Pointer(&address)) }
