// Package sqlite opens Postrider's database files and owns their one writer. It is the only importer of the driver.
//
// All writes of a process go through one goroutine that takes what is waiting, runs each unit on its own (in a savepoint
// where one failed), commits once (synchronous=FULL) and only then answers each: nothing is answered that a power cut could
// undo. Readers are read-only connections of bounded lifetime. Every schema opened here has the tables meta (id = 1, boot,
// clock_us, up_us, wall_us, steady_us, skip_us, commit_seq, writer), which the writer sets in every transaction, and
// writer (id, commit_seq, at_us).
//
// While a file is open here, nothing else in the process may open it: closing any other descriptor drops the POSIX locks
// that SQLite holds, and the next outside program may then delete the live WAL. On Linux the main file's locks belong to
// its descriptor and survive that (TestStrayCloseKeepsTheLocks); those of -shm never do.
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
)

// Options of Open; the zero value opens an existing file for reading and writing.
type Options struct {
	Create   bool // make the file when it is missing or empty
	ReadOnly bool // no writer: Write fails, and the file is not changed
	MaxGroup int  // units per commit; 0: 128
	Logger   *slog.Logger
	Metrics  prometheus.Registerer // nil: none
	// BusyTimeout is how long a unit waits for another process's transaction; 0: 5 s.
	BusyTimeout time.Duration
	// BeforeStatement runs before each statement of a unit; its error becomes the statement's. Fault tests only.
	BeforeStatement func(query string) error

	// Clocks, and what Disk says of a folder's file system, are for tests.
	Clocks Clocks
	Disk   func(dir string) (left, size float64, err error)

	fault func(point string) error // nil: none; points are named where they are called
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
	file     os.FileInfo // of the file that was opened
	read     *sql.DB
	stmts    sync.Map // query text → *sql.Stmt of read
	clock    *clock
	writer   *writer // nil when read-only
	wal      walSizeCache
	priority writePriority
	disk     func(dir string) (left, size float64, err error)
}

// Close lets the group in flight finish, fails queued writes with ErrClosed, and closes the file. The writer's connection
// closes last, because a read-only connection cannot checkpoint the WAL.
func (s *Store) Close() error {
	var errs []error
	s.stmts.Range(func(_, st any) bool { errs = append(errs, st.(*sql.Stmt).Close()); return true })
	err := errors.Join(append(errs, s.read.Close())...)
	if s.writer != nil {
		err = errors.Join(err, s.writer.close())
	}
	return err
}

// Path is the file's absolute path, symbolic links resolved: one file has one name, also for the locks named after it.
func (s *Store) Path() string { return s.path }

// Boot names the machine's present boot. Where it is unknown, no other process has the same.
func (s *Store) Boot() string { return s.clock.Boot }

// Reader is the pool of read-only connections. A query holds a snapshot until its rows are closed, and the WAL grows
// meanwhile: read soon, under a context with a deadline.
func (s *Store) Reader() *sql.DB { return s.read }

// Query is Reader's QueryContext for what is asked all the time: the statement is prepared once and kept, so query must
// come from a small fixed set.
func (s *Store) Query(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	st, err := s.prepared(ctx, query)
	if err != nil {
		return nil, err
	}
	return st.QueryContext(ctx, args...)
}

// Get scans the first row of a query, kept like Query's, into dest; sql.ErrNoRows when there is none.
func (s *Store) Get(ctx context.Context, query string, args []any, dest ...any) error {
	st, err := s.prepared(ctx, query)
	if err != nil {
		return err
	}
	return st.QueryRowContext(ctx, args...).Scan(dest...)
}

// Queries lists what Query and Get were asked, for tests of query plans.
func (s *Store) Queries() (all []string) {
	for query := range s.stmts.Range {
		all = append(all, query.(string))
	}
	return all
}

func (s *Store) prepared(ctx context.Context, query string) (*sql.Stmt, error) {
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
