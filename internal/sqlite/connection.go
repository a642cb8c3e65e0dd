package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"path/filepath"

	"modernc.org/libc"
)

// connection is the writer's pinned connection. It stays open until it is replaced. BEGIN and COMMIT are prepared like any
// other statement.
type connection struct {
	db   *sql.DB
	conn *sql.Conn
	tx   *Tx // caches the statements prepared on conn

	walBuffer *walBuffer
	walTarget int64 // the limit that SQLite's automatic checkpoint is set for
}

// close closes the connection, which rolls back any open transaction.
func (l *connection) close() error {
	var errs []error
	if l.tx != nil {
		errs = append(errs, l.tx.close())
		l.tx.handle.tls.Close()
	}
	if l.conn != nil {
		errs = append(errs, l.conn.Close())
	}
	if l.db != nil {
		errs = append(errs, l.db.Close())
	}
	if l.walBuffer != nil {
		l.walBuffer.release()
	}
	*l = connection{}
	return errors.Join(errs...)
}

// durableParams are the writer's connection settings other than WAL mode, which is stored in the file.
const durableParams = "&_synchronous=FULL&_foreign_keys=on&_dqs=0"

func (w *writer) connect(ctx context.Context) (l connection, err error) {
	if err := w.o.fault("connect"); err != nil {
		return connection{}, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.close())
		}
	}()

	var buffered string
	l.walBuffer, buffered = newWALBuffer()
	l.db = openPool(dsn(w.path, "rw", "&_busy_timeout=5000&_journal_mode=WAL"+durableParams+appParams+clearPages+buffered), 1)
	if l.conn, err = l.db.Conn(ctx); err != nil {
		return l, err
	}

	var mode string
	var synchronous, keys int
	main := &l.walBuffer.main
	main.dir = filepath.Dir(w.path)
	err = l.conn.QueryRowContext(ctx, `SELECT (SELECT journal_mode FROM pragma_journal_mode), (SELECT synchronous FROM pragma_synchronous),
		(SELECT foreign_keys FROM pragma_foreign_keys), page_size, page_size * (SELECT page_count FROM pragma_page_count)
		FROM pragma_page_size`).Scan(&mode, &synchronous, &keys, &main.pageSize, &main.committed)
	if err != nil {
		return l, err
	}
	if mode != "wal" || synchronous != 2 || keys != 1 { // without shared memory support, SQLite silently stays out of WAL mode
		return l, fmt.Errorf("unexpected SQLite settings: journal_mode %s, synchronous %d, foreign_keys %d; want wal, 2, 1",
			mode, synchronous, keys)
	}

	// From here on, writer.begin does its own waiting. SQLite's busy handler sleeps for up to 100 ms at a time, which starves
	// another process that writes while a node is busy, and Close cannot interrupt it.
	if _, err = l.conn.ExecContext(ctx, "PRAGMA busy_timeout = 0"); err != nil {
		return l, err
	}
	if err = l.applyWALLimit(ctx, w.walLimit.Load()); err != nil {
		return l, err
	}

	l.tx = &Tx{conn: l.conn, stmts: map[string]*sql.Stmt{}, execs: map[string]driver.Stmt{}, beforeStatement: w.o.BeforeStatement}
	l.tx.notices = &w.notices
	l.tx.handle = &handle{db: l.walBuffer.db, tls: libc.NewTLS()}
	return l, nil
}

// reconnect opens a new connection before it closes the old one. While this process has a connection, SQLite keeps its WAL
// index, which lists no frame of a failed COMMIT. If the last connection closed, the next would rebuild the index from the
// WAL and accept those frames as committed (TestFailedFsyncIsNotCommitted).
func (w *writer) reconnect() error {
	_ = w.exec("ROLLBACK") // usually no transaction is open any more
	l, err := w.connect(context.Background())
	if err != nil {
		return fmt.Errorf("reopen: %w", err)
	}
	if err := w.connection.close(); err != nil {
		w.log.Debug("cannot close the broken connection", "err", err)
	}
	w.connection = l
	return nil
}
