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

// minVersion is the first SQLite without the WAL-reset bug.
const minVersion = 3_051_003

func sqliteVersion() int { return lib.SQLITE_VERSION_NUMBER }

// setUp makes the driver's process-wide choices, before its first connection. Commits call fdatasync, as C SQLite's do;
// the main file's locks belong to its descriptor. Where either is missing (macOS) the driver's default stays.
var setUp = sync.OnceFunc(func() {
	_, _ = sqlite.OFDLocking(true)
	_, _ = sqlite.Fdatasync(true)
	stablePlans()
})

// dsn names the file as a URI: a plain path would make SQLite ignore mode.
func dsn(abs, mode, params string) string {
	u := url.URL{Scheme: "file", Path: abs}
	return u.String() + "?mode=" + mode + params
}

func openPool(dsn string, n int) *sql.DB {
	db, err := sql.Open("sqlite", dsn)
	if err != nil {
		panic(err) // only an unregistered driver
	}
	db.SetMaxOpenConns(n)
	db.SetMaxIdleConns(n)
	return db
}

// stablePlans has every later connection of the process plan a statement once, whatever values are bound to it
// (sqlite.org/queryplanner-ng.html#qpstab). Without that a prepared statement is compiled again whenever its LIMIT is bound, and
// when a value becomes 0 or 1 or ceases to be (TestStatementsAreCompiledOnce). In return, a partial index serves only a query
// that spells its condition out. The driver has no word for this, so it is said to SQLite itself.
func stablePlans() {
	tls := libc.NewTLS()
	defer tls.Close()
	f := onOpen // the translated C takes the value of a declared function for a pointer to it
	lib.Xsqlite3_auto_extension(tls, *(*uintptr)(unsafe.Pointer(&f)))
}

func onOpen(tls *libc.TLS, db, _, _ uintptr) int32 {
	const size = 2 * 8 // two variadic arguments: on, and no place for an answer
	args := tls.Alloc(size)
	defer tls.Free(size)
	return lib.Xsqlite3_db_config(tls, db, lib.SQLITE_DBCONFIG_ENABLE_QPSG, libc.VaList(args, int32(1), uintptr(0)))
}
