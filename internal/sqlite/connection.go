package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
)

// link is one connection. It is pinned and lives until replaced; its own BEGIN and COMMIT are prepared like the rest.
type link struct {
	db   *sql.DB
	conn *sql.Conn
	tx   *Tx // statements of conn
}

// close rolls back what is open.
func (l *link) close() error {
	var errs []error
	if l.tx != nil {
		errs = append(errs, l.tx.close())
	}
	if l.conn != nil {
		errs = append(errs, l.conn.Close())
	}
	if l.db != nil {
		errs = append(errs, l.db.Close())
	}
	*l = link{}
	return errors.Join(errs...)
}

// durable is what the writer's connection has beyond WAL mode, which the file itself keeps.
const durable = "&_synchronous=FULL&_foreign_keys=on&_dqs=0"

func (w *writer) connect(ctx context.Context) (l link, err error) {
	if err := w.o.fault("connect"); err != nil {
		return link{}, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.close())
		}
	}()
	l.db = openPool(dsn(w.path, "rw", "&_busy_timeout=5000&_journal_mode=WAL"+durable), 1)
	if l.conn, err = l.db.Conn(ctx); err != nil {
		return l, err
	}
	var mode string
	var synchronous, keys int
	err = l.conn.QueryRowContext(ctx, `SELECT (SELECT journal_mode FROM pragma_journal_mode), (SELECT synchronous FROM pragma_synchronous),
		(SELECT foreign_keys FROM pragma_foreign_keys)`).Scan(&mode, &synchronous, &keys)
	if err != nil {
		return l, err
	}
	if mode != "wal" || synchronous != 2 || keys != 1 { // a file system without shared memory refuses WAL without an error
		return l, fmt.Errorf("journal_mode %s, synchronous %d, foreign_keys %d instead of wal, 2, 1", mode, synchronous, keys)
	}
	// From here on begin waits by itself: SQLite's back-off sleeps up to 100 ms at a time, starves an outside writer beside
	// a busy node, and knows nothing of Close.
	if _, err = l.conn.ExecContext(ctx, "PRAGMA busy_timeout = 0"); err != nil {
		return l, err
	}
	l.tx = &Tx{conn: l.conn, stmts: map[string]*sql.Stmt{}, execs: map[string]driver.Stmt{}, before: w.o.BeforeStatement}
	return l, nil
}

// replace takes a fresh connection, and closes the old one only then: as long as this process has one, SQLite's index of
// the WAL lives on and lists no frame of a failed COMMIT. Were the last connection gone, the next would read the WAL
// anew and take those frames for good (TestFailedFsyncIsNotIn).
func (w *writer) replace() error {
	_ = w.control("ROLLBACK") // mostly there is nothing to roll back any more
	l, err := w.connect(context.Background())
	if err != nil {
		return fmt.Errorf("reopen: %w", err)
	}
	if err := w.link.close(); err != nil {
		w.log.Debug("closing a broken connection", "err", err)
	}
	w.link = l
	return nil
}
