// Package sqlite opens Postrider's database files and runs the single writer of each. No other package imports the SQLite
// driver.
//
// All writes of a process go through one goroutine, which uses group commit. It collects the queued write units, runs them
// in one transaction, commits with synchronous=FULL, and only then returns each unit's result. A power loss therefore
// cannot undo a write that was reported as successful. If a unit fails, the group is rerun with one savepoint per unit, so
// that the other units still commit. Reads use a pool of read-only connections with a limited lifetime.
//
// An app's own transactions are units too; see [Turn].
//
// Every schema must define two tables for the writer:
//
//	meta (id = 1, boot, clock_us, up_us, wall_us, steady_us, skip_us, commit_seq, writer)
//	writer (id, commit_seq, at_us)
//
// The writer updates meta in every transaction.
//
// While a Store has a file open, no other code in the process may open that file directly. Closing any other descriptor
// for it releases SQLite's POSIX locks, and another program may then delete the live WAL. On Linux, the locks on the main
// file are open file description locks and survive such a close (TestClosingAnotherDescriptorKeepsTheLocks). Open
// warns if they are not. The locks on the -shm file never survive it.
package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/retry"
)

// Options configures Open. The zero value opens an existing file for reading and writing.
type Options struct {
	Create   bool // create the database if the file is missing or empty
	ReadOnly bool // start no writer: Write fails, and the file is not modified
	MaxGroup int  // maximum number of units per commit; 0 means 128
	Logger   *slog.Logger
	Metrics  prometheus.Registerer // nil disables metrics
	// Spare keeps 1 MiB in a file next to the database, with which the store can open and commit on a full disk. It is for
	// the process that applies retention.
	Spare bool
	// BusyTimeout is how long a write waits for another process's transaction. Zero means 5 seconds.
	BusyTimeout time.Duration
	// BeforeStatement runs before each statement of a unit. If it returns an error, the statement fails with that error.
	// It is intended for fault injection in tests.
	BeforeStatement func(query string) error
	// BeforeRead does the same for each call of Store.Query and Store.Get.
	BeforeRead func(query string) error

	// Clocks and Disk let tests replace the system clocks and the free and total bytes reported for a directory.
	Clocks Clocks
	Disk   func(dir string) (left, size float64, err error)

	fault func(point string) error // optional fault injection hook; each call site names its point
}

func (o Options) withDefaults() Options {
	if o.MaxGroup == 0 {
		o.MaxGroup = 128
	}
	if o.BusyTimeout == 0 {
		o.BusyTimeout = 5 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Clocks = o.Clocks.withDefaults()
	if o.Disk == nil {
		o.Disk = statfs
	}
	if o.fault == nil {
		o.fault = func(string) error { return nil }
	}
	return o
}

// Store is one open database file.
type Store struct {
	path     string
	file     os.FileInfo // identity of the opened file, for Check
	read     *sql.DB
	appRead  *sql.DB
	turns    *sql.DB  // see turn_driver.go
	stmts    sync.Map // query text → *sql.Stmt prepared on the read pool
	clock    *clock
	writer   *writer // nil when read-only
	wal      walSizeCache
	priority writePriority
	changes  changes
	signals  signals
	disk     func(dir string) (left, size float64, err error)

	beforeRead func(query string) error // may be nil
}

// Close lets the group in flight finish, fails queued writes with ErrClosed, and closes the file. The writer's connection
// closes last, because a read-only connection cannot checkpoint the WAL.
func (s *Store) Close() error {
	var errs []error
	s.stmts.Range(func(_, st any) bool { errs = append(errs, st.(*sql.Stmt).Close()); return true })
	err := errors.Join(append(errs, s.closeReaders())...)
	if s.writer != nil {
		err = errors.Join(err, s.writer.close())
	}
	return err
}

// readCloseTimeout limits the wait for reads that are still open when a store closes.
const readCloseTimeout = 5 * time.Second

// closeReaders closes the pools and waits for their connections. sql.DB.Close does not wait for a connection whose
// transaction was canceled and is being rolled back in the background.
func (s *Store) closeReaders() error {
	err := errors.Join(s.read.Close(), s.appRead.Close(), s.turns.Close())
	ctx, cancel := context.WithTimeout(context.Background(), readCloseTimeout)
	defer cancel()
	for s.read.Stats().OpenConnections+s.appRead.Stats().OpenConnections > 0 && retry.Sleep(ctx, time.Millisecond) {
	}
	return err
}

// Path returns the file's absolute path with symbolic links resolved. Lock files are named after this path, so all links
// to a database share the same locks.
func (s *Store) Path() string { return s.path }

// Boot returns the machine's current boot ID. If the system provides none, Boot returns a random ID that no other process
// shares.
func (s *Store) Boot() string { return s.clock.Boot }

// Reader returns the pool of read-only connections. A query holds a snapshot until its rows are closed, and the WAL grows
// during that time. Read the rows promptly, and use a context with a deadline.
func (s *Store) Reader() *sql.DB { return s.read }

// Query runs a frequently used query on the read pool. The statement is prepared once and cached, so query must come from
// a small fixed set.
func (s *Store) Query(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	st, err := s.prepared(ctx, query)
	if err != nil {
		return nil, err
	}
	return st.QueryContext(ctx, args...)
}

// QueryContext is Query under the name that Querier requires.
func (s *Store) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	return s.Query(ctx, query, args...)
}

// Get scans the first row of a query into dest. It returns sql.ErrNoRows if there is no row. Like Query, it caches the
// statement.
func (s *Store) Get(ctx context.Context, query string, args []any, dest ...any) error {
	st, err := s.prepared(ctx, query)
	if err != nil {
		return err
	}
	return st.QueryRowContext(ctx, args...).Scan(dest...)
}

// Brief returns the context for one query of s that takes only a few index lookups. Watching ctx would start two
// goroutines, which costs more than such a query. So ctx applies only if it has already ended, or if the query may have
// to wait for a connection.
func Brief(ctx context.Context, s *Store) context.Context {
	if ctx.Err() != nil || s.read.Stats().InUse >= readConnections-1 {
		return ctx
	}
	return uncancelled(ctx)
}

// Queries returns the statements that Query and Get have cached, so that tests can check their query plans.
func (s *Store) Queries() (all []string) {
	for query := range s.stmts.Range {
		all = append(all, query.(string))
	}
	return all
}

func (s *Store) prepared(ctx context.Context, query string) (*sql.Stmt, error) {
	if s.beforeRead != nil {
		if err := s.beforeRead(query); err != nil {
			return nil, err
		}
	}
	if st, ok := s.stmts.Load(query); ok {
		return st.(*sql.Stmt), nil
	}
	st, err := s.read.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	if first, loaded := s.stmts.LoadOrStore(query, st); loaded {
		return first.(*sql.Stmt), st.Close()
	}
	return st, nil
}
